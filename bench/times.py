"""Measures reads by time: from memory, from the object store after compaction, and after a restore into another number of groups.
Compares each result with a full scan.
"""

import argparse
import bisect
import datetime
import json
import os
import random
import tempfile
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from server import JSON, LOG_BYTES, SEGMENT_BYTES, TARGET, Client, Server, conclude, evict, report, serve, ursula, wait_for

STREAM = "/v1/stream/events"
EVENTS = 100_000
READS = 100
# The server is restarted after this many reads from the object store, which empties its cache.
READS_PER_START = 10

# A time in milliseconds, and the first record at or after it.
Search = tuple[int, dict[str, Any]]


def write(client: Client, seconds: float) -> None:
    client.send("PUT", STREAM, headers=JSON)
    began = time.monotonic()
    for number in range(EVENTS):
        time.sleep(max(0, began + seconds * number / EVENTS - time.monotonic()))
        client.send("POST", STREAM, json.dumps({"number": number, "text": "x" * 73}), JSON)


def scan(client: Client) -> list[Search]:
    records = [json.loads(line) for line in client.send("GET", f"{STREAM}?format=records").body.splitlines()]
    times = [round(datetime.datetime.fromisoformat(record["time"]).timestamp() * 1000) for record in records]
    print(f"{len(records)} events over {(times[-1] - times[0]) / 60_000:.1f} minutes", flush=True)
    return [(at, records[bisect.bisect_left(times, at)]) for at in random.Random(1).sample(range(times[0], times[-1]), READS)]


def read(client: Client, search: Search) -> float:
    at, expected = search
    response = client.send("GET", f"{STREAM}?at={at}&limit=1&format=records")
    if json.loads(response.body) != expected:
        raise SystemExit(f"at={at}: {response.body!r}, but a full scan finds {expected}")
    return response.ms


def compact(server: Server) -> None:
    evict(server)
    wait_for("a compaction", lambda: server.node_metric("ursula_node_store_merged_total") > 0)
    print(f"compaction replaced {server.node_metric('ursula_node_store_merged_total'):g} objects", flush=True)


def read_from_store(name: str, start: Callable[[], AbstractContextManager[Server]], searches: list[Search]) -> bool:
    # A store on this machine would otherwise read from a disk that still writes its objects.
    os.sync()
    times_ms, gets = [], []
    for first in range(0, READS, READS_PER_START):
        with start() as server:
            client = Client(server.gateway)
            client.send("HEAD", STREAM)
            for search in searches[first : first + READS_PER_START]:
                before = server.node_metric("ursula_node_pack_gets_total")
                times_ms.append(read(client, search))
                gets.append(server.node_metric("ursula_node_pack_gets_total") - before)
    if not max(gets):
        raise SystemExit(f"{name}: no read came from the store")
    return report(f"{name}, up to {max(gets):g} GETs", times_ms, 200)


def run(folder: Path, minutes: float, store: str, store_flags: list[str]) -> bool:
    def start(name: str, groups: int) -> AbstractContextManager[Server]:
        sizes = ["--segment-bytes", str(SEGMENT_BYTES), "--log-retain-bytes", str(LOG_BYTES), "--groups", str(groups)]
        return serve(folder / name, "--store", f"{store}/{name}", *store_flags, *sizes)

    with start("old", 1) as server:
        client = Client(server.gateway)
        write(client, minutes * 60)
        searches = scan(client)
        passed = report("memory", [read(client, search) for search in searches], 20)
        compact(server)
    passed &= read_from_store("object store", lambda: start("old", 1), searches)
    with start("new", 3) as server:
        ursula("restore", "--from", f"{store}/old", "--store", f"{store}/new", "--address", server.node, *store_flags)
    return read_from_store("restored into 3 groups", lambda: start("new", 3), searches) and passed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="Other flags, such as --store-endpoint, go to the storage node.")
    parser.add_argument("--minutes", type=float, default=60, help="the events are spread over this time")
    parser.add_argument("--store", metavar="s3://BUCKET/PREFIX", required=True, help="an empty prefix")
    options, store_flags = parser.parse_known_args()
    with tempfile.TemporaryDirectory(prefix="times-", dir=TARGET) as folder:
        conclude(run(Path(folder), options.minutes, options.store, store_flags))


main()
