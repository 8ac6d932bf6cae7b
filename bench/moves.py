"""What an erasure and a move to more groups cost in a small store and in a large one, which answers in 25 ms. See README.md."""

import argparse
import contextlib
import dataclasses
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from history import MINIO, MINIO_VERSION, from_conda_forge
from stored import store

from common import BUCKET, ISOLATE, JSON, LOG_BYTES, SEGMENT_BYTES, STORE_VARIABLES, TARGET, URSULA, Client, Launcher, metric, wait_for

BINARY = {"Content-Type": "application/octet-stream"}
OLD_GROUPS = 2
NEW_GROUPS = 16
# Compaction leaves an object alone if it has more than half of `store_object_bytes`.
OBJECT_BYTES = 1 << 20
FILLER_BYTES = 530 << 10
CHATS = 1000
VISITS = 10
DELETED_EVERY = 100


@dataclasses.dataclass(frozen=True)
class Server:
    """The addresses of a cluster of one node."""

    launcher: Launcher
    gateway: str
    node: str
    node_operations: str


class Store:
    """A prefix in MinIO, and a cluster of one node that uses it."""

    def __init__(self, relay: store.Relay, folder: Path, name: str) -> None:
        self.url = f"s3://{BUCKET}/{name}"
        self.access = ["--store-endpoint", relay.url, "--store-path-style", "true"]
        self.data = folder / name
        self.objects = folder / "minio" / BUCKET / name

    @contextlib.contextmanager
    def serving(self, groups: int) -> Iterator[Server]:
        settings = {
            "groups": groups,
            "cores": 1,
            "segment-bytes": SEGMENT_BYTES,
            "log-retain-bytes": LOG_BYTES,
            "store-object-bytes": OBJECT_BYTES,
            "gc-grace-ms": 1000,
            "erase-deadline-ms": 20_000,
            "scrub-interval-ms": 0,
        }
        flags = [f"--{name}={value}" for name, value in settings.items()]

        self.data.mkdir()
        with Launcher(URSULA, self.data) as launcher:
            cluster = launcher.cluster("--store", self.url, *self.access, *flags, nodes=1)
            [node] = cluster.nodes
            yield Server(launcher, cluster.gateways[0].address, node.address, node.operations)
            cluster.stop()

        shutil.rmtree(self.objects)


def fill(server: Server, objects: int) -> None:
    """Each chat has ten visits, spread over the whole history. Then users delete one chat in a hundred."""
    client = Client(server.gateway)
    wait_for("a bucket", lambda: client.attempt("PUT", "/filler", headers={"Bucket-Ack": "offloaded"}).status < 300)

    def group_of(name: str) -> int:
        found = server.launcher.ursula("cluster", "find", name, "--bucket=filler", "--address", server.node, "--output=json")
        return json.loads(found)["group"]

    fillers = list({group_of(f"s{number}"): f"/filler/s{number}" for number in range(16)}.values())
    for filler in fillers:
        client.send("PUT", filler, headers=BINARY)

    # The reply to each append waits for its own pack.
    def write(filler: str) -> None:
        writer = Client(server.gateway)
        for _ in range(objects // VISITS // len(fillers)):
            writer.send("POST", filler, os.urandom(FILLER_BYTES), BINARY)

    for visit in range(VISITS):
        lines = (json.dumps({"stream": f"chats/{number}", "data": f"visit {visit}", "create": {}}) for number in range(CHATS))
        Client(server.gateway).send("POST", "/default/__ds/append", "\n".join(lines), {"Content-Type": "application/x-ndjson"})

        writers = [threading.Thread(target=write, args=(filler,)) for filler in fillers]
        for writer in writers:
            writer.start()
        for writer in writers:
            writer.join()

    for number in range(0, CHATS, DELETED_EVERY):
        Client(server.gateway).send("DELETE", f"/default/chats/{number}")


def erase(server: Server, relay: store.Relay, chat: str) -> dict[str, float]:
    # Compaction rewrites each pack once, which takes minutes in the large store.
    while not relay.is_idle_since(time.monotonic() - 6):
        time.sleep(1)
    relay.begin()

    client = Client(server.gateway)
    erasure = json.loads(client.send("POST", f"/default/__ds/erasures?stream={chat}").body)["id"]
    wait_for("the erasure", lambda: b'"done"' in client.send("GET", f"/default/__ds/erasures/{erasure}").body)

    megabytes = lambda requests: sum(request.sent_bytes + request.received_bytes for request in requests) / 1e6
    return {
        "erasure: requests": len(relay.requests) + len(relay.other_requests),
        "erasure: of these, listings": len(relay.other_requests),
        "erasure: MB": megabytes(relay.requests + relay.other_requests),
        "erasure: of these, listings (MB)": megabytes(relay.other_requests),
    }


def move(server: Server, relay: store.Relay, old: Store, new: Store) -> dict[str, float]:
    """The pause lasts from the beginning of `stop-writes` until the new cluster has acknowledged an append."""
    with new.serving(NEW_GROUPS) as target:
        command = [str(URSULA), "restore", "--ahead", "--from", old.url, "--store", new.url, "--address", target.node, *old.access]
        relay.begin()
        began = time.monotonic()

        copy = target.launcher.start("copy", command)
        copy.wait_for_output("caught up")
        figures = {"copy ahead: s": time.monotonic() - began, "copy ahead: requests": len(relay.requests)}

        # Each group has something for the last pass.
        for number in range(1, DELETED_EVERY):
            Client(server.gateway).send("POST", f"/default/chats/{CHATS - number}", '"the last visit"', JSON)

        relay.begin()
        stopped = time.monotonic()
        server.launcher.ursula("cluster", "stop-writes", "--address", server.node)
        if copy.child.wait():
            raise SystemExit("the copy has failed")

        append = lambda: Client(target.gateway).attempt("POST", f"/default/chats/{CHATS - 1}", '"moved"', JSON)
        wait_for("the new cluster", lambda: append().status == 204)
        figures["pause: s"] = time.monotonic() - stopped
        figures["pause: requests"] = len(relay.requests) + len(relay.other_requests)

    server.launcher.ursula("cluster", "resume-writes", "--address", server.node)
    return figures


def measure(options: argparse.Namespace) -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    os.environ.update(STORE_VARIABLES)
    folder = options.isolated
    columns: list[dict[str, float]] = []

    with Launcher(URSULA, folder) as launcher:
        minio = launcher.minio(options.minio or MINIO)
        for objects in options.objects:
            relay = store.Relay(minio)
            old = Store(relay, folder, f"old-{objects}")

            with old.serving(OLD_GROUPS) as server:
                fill(server, objects)
                stored = {"objects": metric(server.node_operations, "ursula_node_store_objects")}
                erasures = [erase(server, relay, f"chats/{1 + number}") for number in range(options.rounds)]
                moves = [move(server, relay, old, Store(relay, folder, f"new-{objects}-{number}")) for number in range(options.rounds)]

            print(erasures, moves, file=sys.stderr)
            columns.append(stored | medians(erasures) | medians(moves))

    print(f"| | {' | '.join(map(str, options.objects))} | ratio |\n|---|{'---|' * (len(columns) + 1)}")
    for figure, first in columns[0].items():
        values = " | ".join(f"{column[figure]:.1f}" for column in columns)
        print(f"| {figure} | {values} | {columns[-1][figure] / first:.2f} |")


def medians(rounds: list[dict[str, float]]) -> dict[str, float]:
    return {figure: statistics.median(figures[figure] for figures in rounds) for figure in rounds[0]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--objects", type=int, nargs="+", default=[1000, 10_000], help="the sizes of the stores")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--minio", type=Path, help="its program; installed from conda-forge by default")
    parser.add_argument("--directory", type=Path, default=TARGET, help="needs 1.1 MB for each object")
    parser.add_argument("--isolated", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()

    if options.isolated:
        measure(options)
        return
    if not options.minio:
        from_conda_forge("minio-server", MINIO_VERSION, MINIO)

    with tempfile.TemporaryDirectory(dir=options.directory) as folder:
        sys.exit(subprocess.run([*ISOLATE, sys.executable, *sys.argv, "--isolated", folder]).returncode)


if __name__ == "__main__":
    main()
