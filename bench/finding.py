"""Measures how the last events and the latest streams depend on the size of the data, how fast filters scan, and what a search does to
appends. Each figure is the median of interleaved rounds. Fails if a response is wrong.
"""

import argparse
import contextlib
import json
import random
import re
import statistics
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

from server import JSON, TARGET, URSULA, Client, Server, conclude, evict, serve_alone, server_seconds, ursula, wait_for

COUNT = 20
EVENTS_PER_APPEND = 1000
READS_PER_ROUND = 200
APPEND_SECONDS = 4
# What a scan can exceed its budget by: the page that it has begun, and the time for that and for the response.
PAGE_BYTES = 4 << 20
LATE_MS = 500
LAST_GOAL_MS = 2
LIST_GOAL_MS = 20
SCAN_GOAL_MB = 300
RATIO_GOAL = 2
# None of these matches. The second one has no text whose absence could spare the parsing.
FILTERS = ["where=/type=approval", "where=/ms>5000", "contains=timeout", "contains=timeout&ignore-case=true"]
WORDS = ["the", "time", "out", "of", "a", "model", "calls", "Tool", "with", "result", "größer", '"quoted"', "line\n", "token", "to"]

Options = argparse.Namespace
# Takes the measurements of one round, and returns its figures.
Round = Callable[[], Sequence[float]]


def interleave(rounds: int, contenders: Sequence[Round]) -> list[list[float]]:
    """The median of each figure of each contender. Their order changes with each round."""
    results: list[list[Sequence[float]]] = [[] for _ in contenders]
    for number in range(rounds):
        for measure, found in list(zip(contenders, results))[:: -1 if number % 2 else 1]:
            found.append(measure())
    return [[statistics.median(figure) for figure in zip(*found)] for found in results]


def compare(name: str, sizes: list[int], small_ms: float, large_ms: float, goal_ms: float | None = None) -> bool:
    """Prints a line. Returns whether it meets its goals."""
    ratio = large_ms / small_ms
    passed = ratio <= RATIO_GOAL and (goal_ms is None or large_ms <= goal_ms)
    figures = f"{sizes[0]:,}: {small_ms:.2f} ms, {sizes[1]:,}: {large_ms:.2f} ms, ratio {ratio:.2f}"
    print(f"{name:<36} {figures}{f', goal {goal_ms:g} ms' if goal_ms else ''}{'' if passed else ', MISSED'}", flush=True)
    return passed


def median_ms(request: Callable[[], float]) -> list[float]:
    return [statistics.median(request() for _ in range(READS_PER_ROUND))]


# The last events


def event(number: int) -> bytes:
    return b'{"number":%d,"type":"token","text":"bear"}' % number


def write_events(server: Server, counts: list[int]) -> None:
    client = Client(server.gateway)
    for count in counts:
        client.send("PUT", f"/default/events/{count}", headers=JSON)
        for first in range(0, count, EVENTS_PER_APPEND):
            numbers = range(first, min(first + EVENTS_PER_APPEND, count))
            client.send("POST", f"/default/events/{count}", b"[%s]" % b",".join(map(event, numbers)), JSON)


def read_last(client: Client, count: int) -> float:
    response = client.send("GET", f"/default/events/{count}?last={COUNT}")
    if response.body != b"[%s]" % b",".join(map(event, range(count - COUNT, count))):
        raise SystemExit(f"these are not the last {COUNT} of {count} events: {response.body[:200]!r}")
    return response.ms


def last_from_memory(options: Options) -> bool:
    with serve_alone(options.program) as server:
        write_events(server, options.events)
        client = Client(server.gateway)
        small, large = interleave(options.rounds, [partial(median_ms, partial(read_last, client, count)) for count in options.events])
    return compare(f"last={COUNT}, memory", options.events, small[0], large[0], LAST_GOAL_MS)


def last_from_store(options: Options) -> bool:
    def read_after_start(count: int) -> list[float]:
        with start() as server:
            client = Client(server.gateway)
            # Waits for the leader, and reads no content.
            client.send("HEAD", f"/default/events/{count}")
            gets = partial(server.node_metric, "ursula_node_pack_gets_total")
            before = gets()
            figures = [read_last(client, count), *median_ms(partial(read_last, client, count))]
            # The node updates this metric at intervals.
            wait_for(f"the last of {count} events to come from the store", lambda: gets() > before)
            return [*figures, gets() - before]

    with tempfile.TemporaryDirectory(prefix="finding-", dir=TARGET) as folder:
        start = partial(serve_alone, options.program, "--data-dir", folder, "--store", "local")
        with start() as server:
            write_events(server, options.events)
            evict(server)
        small, large = interleave(options.rounds, [partial(read_after_start, count) for count in options.events])
    passed = compare(f"last={COUNT}, store, first: {small[2]:g} and {large[2]:g} GETs", options.events, small[0], large[0])
    return compare(f"last={COUNT}, store, later", options.events, small[1], large[1]) and passed


# The latest streams


def create_streams(program: Path, server: Server, count: int) -> set[str]:
    """Returns the latest streams: those that come first by name, because they get an append at the end."""
    load = ["--streams", str(count), "--connections", "128", "--settle", "0s"]
    ursula("bench", "create", "--url", f"http://{server.gateway}", *load, program=program)
    client = Client(server.gateway)
    names = {stream["name"] for stream in json.loads(client.send("GET", f"/default?list&limit={COUNT}").body)["streams"]}
    # Times have milliseconds.
    time.sleep(0.01)
    for name in names:
        client.send("POST", f"/default/{name}", b"1", {"Content-Type": "application/octet-stream"})
    return names


def list_latest(client: Client, expected: set[str]) -> float:
    response = client.send("GET", f"/default?list&order=recent&limit={COUNT}")
    if {stream["name"] for stream in json.loads(response.body)["streams"] if stream.get("bytes")} != expected:
        raise SystemExit(f"these are not the latest streams: {response.body[:500]!r}")
    return response.ms


def lists(options: Options) -> bool:
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(serve_alone(options.program)) for _ in options.streams]
        latest = [create_streams(options.program, server, count) for server, count in zip(servers, options.streams)]
        requests = [partial(list_latest, Client(server.gateway), names) for server, names in zip(servers, latest)]
        small, large = interleave(options.rounds, [partial(median_ms, request) for request in requests])
    return compare(f"list&order=recent&limit={COUNT}", options.streams, small[0], large[0], LIST_GOAL_MS)


# Filters and searches


class Scans:
    """A stream with events of about 200 bytes, in which nothing matches."""

    def __init__(self, options: Options, server: Server) -> None:
        self.options, self.gateway = options, server.gateway
        settings = dict(re.findall(r"^(scan_\w+) = (\d+)$", ursula("dev", "--print-config", program=options.program), re.M))
        self.budget_bytes, self.budget_ms = int(settings["scan_bytes_max"]), int(settings["scan_timeout_ms"])
        self.search_requests: list[int] = []
        self.slowest_ms = 0.0
        choose, client = random.Random(1), Client(server.gateway)
        events: list[dict[str, Any]] = [
            {"type": choose.choice(["token", "tool_call"]), "text": " ".join(choose.choices(WORDS, k=30)), "ms": choose.randrange(1000)}
            for _ in range(EVENTS_PER_APPEND)
        ]
        body = json.dumps(events, ensure_ascii=False, separators=(",", ":")).encode()
        client.send("PUT", "/default/scan", headers=JSON)
        self.bytes = 0
        while self.bytes < options.scan_mb * 1e6:
            self.bytes = position(client.send("POST", "/default/scan", body, JSON).headers["Stream-Next-Offset"])

    def pages(self, target: str, parameter: str, header: str) -> list[str]:
        """Sends a request, and those that continue it. Returns the value of the header in each response."""
        client, values, following = Client(self.gateway), list[str](), ""
        while True:
            response = client.send("GET", target + following)
            if response.body not in (b"", b"[]"):
                raise SystemExit(f"{target} has a match: {response.body[:200]!r}")
            self.slowest_ms = max(self.slowest_ms, response.ms)
            values.append(response.headers.get(header, ""))
            if response.headers["Stream-Has-More"] == "false":
                return values
            if not values[-1] or values[-1] in values[:-1]:
                raise SystemExit(f"{target} does not say where to continue")
            following = f"&{parameter}={quote(values[-1], safe='')}"

    def read(self, filter: str) -> list[float]:
        """Returns MB for each second, and for each CPU second."""
        began, cpu = time.perf_counter(), server_seconds()
        offsets = self.pages(f"/default/scan?{quote(filter, safe='=&/')}", "offset", "Stream-Next-Offset")
        seconds, cpu = time.perf_counter() - began, server_seconds() - cpu
        if position(offsets[-1]) != self.bytes:
            raise SystemExit(f"{filter} has ended at {offsets[-1]}, before the tail")
        if cpu == 0:
            raise SystemExit("the scan is too short to measure its CPU time: raise --scan-mb")
        return [self.bytes / 1e6 / seconds, self.bytes / 1e6 / cpu]

    def append(self, is_beside_search: bool) -> list[float]:
        """Returns the p50 and p99 latency."""
        load = [
            "--rate",
            str(self.options.rate),
            "--streams",
            "50",
            "--warmup",
            "1s",
            "--duration",
            f"{APPEND_SECONDS}s",
            "--output",
            "json",
        ]
        with ThreadPoolExecutor() as pool:
            appends = pool.submit(ursula, "bench", "append", "--url", f"http://{self.gateway}", *load, program=self.options.program)
            while is_beside_search and not appends.done():
                self.search_requests.append(len(self.pages("/default?prefix=scan&contains=timeout", "after", "Stream-Next-Page")))
        result = json.loads(appends.result())
        if result["errors"]:
            raise SystemExit(f"appends failed: {result}")
        return [result["p50_ms"], result["p99_ms"]]


def position(offset: str) -> int:
    return int(offset.partition("_")[2])


def scans(options: Options) -> bool:
    passed = True
    with serve_alone(options.program, "--hot-bytes", str(options.scan_mb * 1_200_000 + (256 << 20))) as server:
        stream = Scans(options, server)
        for filter, (wall, cpu) in zip(FILTERS, interleave(options.rounds, [partial(stream.read, filter) for filter in FILTERS])):
            missed = "" if cpu >= SCAN_GOAL_MB else ", MISSED"
            print(f"{filter:<36} {wall:.0f} MB/s, {cpu:.0f} MB for each CPU second, goal {SCAN_GOAL_MB}{missed}", flush=True)
            passed &= not missed
        alone, beside = interleave(options.rounds, [partial(stream.append, False), partial(stream.append, True)])
    for name, without, with_search in zip(("p50", "p99"), alone, beside):
        print(f"{f'appends, {name}':<36} alone: {without:.2f} ms, beside a search: {with_search:.2f} ms, ratio {with_search / without:.2f}")
    requests = min(stream.search_requests)
    is_within = stream.bytes / requests <= stream.budget_bytes + PAGE_BYTES and stream.slowest_ms <= stream.budget_ms + LATE_MS
    figures = f"{requests} requests of {stream.bytes / requests / 1e6:.1f} MB, slowest scan {stream.slowest_ms:.0f} ms"
    budget = f"budget {stream.budget_bytes / 1e6:.1f} MB and {stream.budget_ms} ms{'' if is_within else ', MISSED'}"
    print(f"{f'search through {options.scan_mb} MB':<36} {figures}, {budget}", flush=True)
    return passed and is_within


PARTS = {"last": last_from_memory, "store": last_from_store, "lists": lists, "scans": scans}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, default=URSULA, help="the program `ursula` to measure")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--events", type=int, nargs=2, default=[10_000, 10_000_000], metavar=("SMALL", "LARGE"))
    parser.add_argument("--streams", type=int, nargs=2, default=[10_000, 1_000_000], metavar=("SMALL", "LARGE"))
    parser.add_argument("--scan-mb", type=int, default=1000, help="the size of the stream that filters and searches scan")
    parser.add_argument("--rate", type=int, default=1000, help="appends for each second beside the search")
    options = parser.parse_args()
    if not all(COUNT <= small < large for small, large in (options.events, options.streams)):
        parser.error(f"--events and --streams take a size of at least {COUNT}, and a larger one")
    if options.rounds < 3 or min(options.scan_mb, options.rate) < 1:
        parser.error("--rounds must be at least 3, and --scan-mb and --rate at least 1")
    TARGET.mkdir(exist_ok=True)
    passed = [PARTS[part](options) for part in options.parts]
    conclude(all(passed))


if __name__ == "__main__":
    main()
