"""Measures what an operator waits for among thousands of tenants on three storage nodes. Fails if an answer is wrong."""

import argparse
import contextlib
import itertools
import json
import os
import signal
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from subscriptions import SUBSCRIPTION, Chats

from common import JSON, URSULA, Client, Cluster, Launcher, conclude, wait_for

PARTS = ["top", "backlog"]
# The appends of all quiet tenants together, and those of the hot one.
QUIET_PER_SECOND = 100
HOT_PER_SECOND = 20
STALL_SECONDS = 2.5
SMALL_BUCKET_STREAMS = 1000
USAGE_REQUESTS = 200


@contextlib.contextmanager
def appending(address: str, buckets: list[str], per_second: int) -> Iterator[None]:
    """Appends to the buckets in turn."""
    client, has_ended = Client(address), threading.Event()

    def append() -> None:
        for bucket in itertools.cycle(buckets):
            if has_ended.wait(1 / per_second):
                return
            client.attempt("POST", f"/{bucket}/chat", "1", JSON)

    thread = threading.Thread(target=append)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def top(launcher: Launcher, cluster: Cluster, *flags: str) -> Any:
    return json.loads(launcher.ursula("top", "--json", f"--url={cluster.gateways[0].url}", *flags))


def count_series(address: str) -> int:
    lines = Client(address).send("GET", "/metrics").body.splitlines()
    return sum(bool(line) and not line.startswith(b"#") for line in lines)


def stall_a_read(cluster: Cluster, bucket: str) -> None:
    def send_to_nodes(number: signal.Signals) -> None:
        for node in cluster.nodes:
            os.kill(node.pid, number)

    send_to_nodes(signal.SIGSTOP)
    threading.Timer(STALL_SECONDS, send_to_nodes, [signal.SIGCONT]).start()
    Client(cluster.gateways[1].address).send("GET", f"/{bucket}/chat")


def measure_top(launcher: Launcher, tenants: int) -> bool:
    cluster = launcher.cluster(gateways=2)
    first, second = cluster.gateways
    buckets = [f"tenant-{number}" for number in range(tenants)]
    hot = buckets[tenants // 2]

    client = Client(first.address)
    for bucket in buckets:
        client.send("PUT", f"/{bucket}")
        client.send("PUT", f"/{bucket}/chat", "1", JSON)

    with appending(first.address, buckets, QUIET_PER_SECOND), appending(second.address, [hot], HOT_PER_SECOND):
        began = time.monotonic()
        wait_for("the hot tenant", lambda: [row["bucket"] for row in top(launcher, cluster, "--limit=1")["buckets"]] == [hot])
        seconds = time.monotonic() - began

        # The sizes of buckets appear with the second scrape.
        for _ in range(2):
            time.sleep(1)
            series = max(count_series(member.operations) for member in cluster.nodes + cluster.gateways)
    print(f"{tenants:,} tenants: the hot one is named after {seconds:.1f} s, and a process has up to {series:,} series", flush=True)

    stall_a_read(cluster, buckets[0])
    slow = wait_for("the slow read", lambda: [row for row in top(launcher, cluster)["slow"] if row["operation"] == "read"])
    print(f"a read while all nodes are stopped for {STALL_SECONDS} s: {slow[0]['phases_ms']}", flush=True)
    return seconds <= 10 and series < 3000 and slow[0]["phases_ms"].get("nodes", 0) > slow[0]["took_ms"] / 2


def usage_ms(client: Client, streams: int) -> float:
    responses = [client.send("GET", "/default?usage=true") for _ in range(USAGE_REQUESTS)]

    # The subscription and its wake stream count, too.
    told = json.loads(responses[-1].body)["usage"]["streams"]
    if told != streams + 2:
        raise SystemExit(f"the bucket tells {told} streams instead of {streams + 2}")

    # The server is still busy with the appends.
    return min(response.ms for response in responses)


def measure_backlog(launcher: Launcher, streams: int) -> bool:
    chats = Chats(launcher.cluster(nodes=1))
    chats.subscribe()
    chats.append(range(SMALL_BUCKET_STREAMS))
    small_ms = usage_ms(chats.client, SMALL_BUCKET_STREAMS)

    chats.append(range(SMALL_BUCKET_STREAMS, streams))
    began = time.monotonic()

    def close_estimate() -> int | None:
        subscription = json.loads(chats.client.send("GET", f"{SUBSCRIPTION}?pending_only=true").body)
        # The first count can take longer than a response waits for it.
        if "backlog" not in subscription:
            return None

        told: int = subscription["backlog"]["streams"]
        return told if abs(told - streams) <= streams / 20 else None

    told = wait_for("the backlog", close_estimate)
    seconds = time.monotonic() - began
    print(f"a backlog of {streams:,} streams: {told:,} are reported {seconds:.1f} s after the last append", flush=True)

    large_ms = usage_ms(chats.client, streams)
    print(f"the usage of {streams:,} streams takes {large_ms / small_ms:.2f} times as long as that of {SMALL_BUCKET_STREAMS:,}")
    return seconds <= 10


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", default=PARTS, help=f"some of {', '.join(PARTS)}")
    parser.add_argument("--program", type=Path, default=URSULA)
    parser.add_argument("--tenants", type=int, default=3000)
    parser.add_argument("--backlog", type=int, default=200_000, help="streams with a job each")
    options = parser.parse_args()
    if not set(options.parts) <= set(PARTS):
        parser.error(f"the parts are {', '.join(PARTS)}")

    goals = []
    if "top" in options.parts:
        with Launcher(options.program) as launcher:
            goals.append(measure_top(launcher, options.tenants))
    if "backlog" in options.parts:
        with Launcher(options.program) as launcher:
            goals.append(measure_backlog(launcher, options.backlog))
    conclude(all(goals))


if __name__ == "__main__":
    main()
