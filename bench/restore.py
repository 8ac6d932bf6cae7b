"""Measures the CPU time of a restore of finished runs into a cluster of one node, for each of some programs.

The first program writes the backup, so name the oldest first. Fails if a restored run has other events.
"""

import argparse
import json
import os
import resource
import subprocess
import tempfile
import time
from functools import partial
from pathlib import Path

import server
from server import TARGET, URSULA, Client, serve, serve_alone, wait_for
from subscriptions import object_store

LINES = 1000
USERS = 5000
EVENT = {"text": "It arrives on Monday."}
# The node writes and merges tables after the command has ended.
REST_SECONDS = 3


def name(run: int) -> str:
    """Names arrive in no order, like UUIDs."""
    return f"run/{(run + 1) * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128:032x}"


def line(run: int) -> str:
    attributes = {"framework": "langgraph", "status": "done", "title": "Where is my parcel?", "user": f"u{run % USERS}"}
    producer = {"id": "agent", "epoch": 0, "seq": 0}
    create = {"attributes": attributes}
    return json.dumps({"stream": name(run), "data": EVENT, "close": True, "producer": producer, "create": create})


def write_backup(program: Path, folder: Path, store: Path, runs: int) -> None:
    with serve_alone(program, "--data-dir", str(folder), "--store", store.as_uri()) as old:
        client = Client(old.gateway)
        headers = {"Content-Type": "application/x-ndjson"}

        def is_stored(body: str) -> bool:
            return b'"error"' not in client.send("POST", "/default/__ds/append", body, headers).body

        for first in range(0, runs, LINES):
            body = "\n".join(map(line, range(first, min(first + LINES, runs))))
            wait_for("runs", partial(is_stored, body))


def ended_seconds() -> float:
    """The CPU time of the children that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def node_seconds() -> float:
    for child in Path(f"/proc/self/task/{os.getpid()}/children").read_text().split():
        if "storage-node" in Path(f"/proc/{child}/cmdline").read_text():
            fields = Path(f"/proc/{child}/stat").read_text().rpartition(")")[2].split()
            return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    raise SystemExit("the node has ended")


def measure(program: Path, folder: Path, store: Path, runs: int, store_flags: list[str]) -> None:
    # `serve` runs this program.
    server.URSULA = program
    flags = ["--store", f"s3://bench/{folder.name}", *store_flags]
    with serve(folder, "--groups", "4", *flags) as new:
        began = time.monotonic()
        command_before = ended_seconds()
        node_before = node_seconds()
        restore = [str(program), "restore", "--from", store.as_uri(), "--address", new.node, *flags]
        subprocess.run(restore, stdout=subprocess.DEVNULL, check=True)
        took = time.monotonic() - began
        time.sleep(REST_SECONDS)
        command = (ended_seconds() - command_before) / runs * 1e6
        node = (node_seconds() - node_before) / runs * 1e6
        client = Client(new.gateway)
        for run in range(0, runs, max(runs // 20, 1)):
            if json.loads(client.send("GET", f"/default/{name(run)}").body) != [EVENT]:
                raise SystemExit(f"run {run} has other events")
    print(f"{program}: {took:.1f} s; a run costs {command:.0f} µs in the command, {node:.0f} in the node", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, nargs="*", default=[URSULA])
    parser.add_argument("--runs", type=int, default=200_000)
    parser.add_argument("--backup", type=Path, help="folder that keeps the backup for later calls with the same --runs")
    parser.add_argument("--moto", type=Path, default=TARGET / "python/bin/moto_server", help="the S3 server")
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("--runs must be at least 1")
    with tempfile.TemporaryDirectory() as temporary, object_store(Path(temporary), options.moto) as store_flags:
        folder = Path(temporary)
        store = (options.backup or folder / "backup").resolve()
        if not store.exists():
            write_backup(options.programs[0], folder / "old", store, options.runs)
        for number, program in enumerate(options.programs):
            measure(program, folder / f"new-{number}", store, options.runs, store_flags)


if __name__ == "__main__":
    main()
