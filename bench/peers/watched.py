"""Measures agent runs with live readers on our server and its peers in turn, and prints a table. See ../README.md."""

import argparse
import dataclasses
import json
import math
import os
import signal
import statistics
import subprocess
import sys
import time
from pathlib import Path

from install import install
from servers import SERVERS, TARGET, VERSIONS, scratch, start
from summary import rounded

GENERATOR = Path(__file__).with_name("watched-load.mjs")
CLUSTERS = {
    "ours-cluster-8": "Ursula, 3 nodes and a gateway, synced",
    "nats-3": f"NATS {VERSIONS['nats-server']}, 3 servers, not synced",
}
SINGLE_SERVERS = {
    "ours-fsync": "Ursula, one process, synced",
    "redis-fsync": f"Redis {VERSIONS['redis-server']}, one process, synced",
    "nats-fsync": f"NATS {VERSIONS['nats-server']}, one process, synced",
}
TITLES = CLUSTERS | SINGLE_SERVERS


@dataclasses.dataclass(frozen=True)
class Row:
    server: str
    runs: int
    readers: int


@dataclasses.dataclass(frozen=True)
class Figures:
    """CPU times are for one token. A server that falls behind has infinite delays."""

    server_cpu_us: float
    generator_cpu_us: float
    p50_ms: float = math.inf
    p99_ms: float = math.inf


def rows(runs: int) -> list[Row]:
    return [
        *(Row(server, runs, runs) for server in CLUSTERS),
        *(Row(server, runs, 1) for server in CLUSTERS),
        *(Row(server, runs, runs) for server in SINGLE_SERVERS),
        *(Row(server, 2 * runs, 1) for server in SINGLE_SERVERS),
    ]


def written_bytes(pid: int) -> int:
    words = Path(f"/proc/{pid}/io").read_text().split()
    return int(words[words.index("write_bytes:") + 1])


def wait_for_idle_disk(pids: list[int]) -> None:
    """A new node fills spare log segments in the background, which would count as the cost of tokens."""
    for _ in range(100):
        before = sum(map(written_bytes, pids))
        os.sync()
        time.sleep(0.2)
        if sum(map(written_bytes, pids)) - before < 1 << 18:
            return
    raise SystemExit("the server keeps writing without a load")


def measure(row: Row, program: Path, seconds: int, folder: str) -> Figures:
    server = SERVERS[row.server]
    if not server.package:
        server = dataclasses.replace(server, program=program)
    with start(server, folder) as running:
        wait_for_idle_disk(running.pids())
        load = {"url": running.url, "pids": running.pids(), "runs": row.runs, "readers": row.readers}
        command = ["node", str(GENERATOR), json.dumps({**load, "seconds": seconds})]
        done = subprocess.run(command, stdout=subprocess.PIPE)
    if done.returncode:
        raise SystemExit(f"{row} has failed")
    return Figures(**json.loads(done.stdout))


def delay(rounds_ms: list[float]) -> str:
    median = statistics.median(rounds_ms)
    return "falls behind" if math.isinf(median) else f"{rounded(median)} ms"


def table(results: dict[Row, list[Figures]]) -> str:
    lines = ["| runs | readers | server | median | p99 | server CPU for a token |", "|---|---|---|---|---|---|"]
    for row, rounds in results.items():
        p50 = delay([figures.p50_ms for figures in rounds])
        p99 = delay([figures.p99_ms for figures in rounds])
        cpu = statistics.median(figures.server_cpu_us for figures in rounds)
        lines.append(f"| {row.runs} | {row.readers} | {TITLES[row.server]} | {p50} | {p99} | {rounded(cpu)} µs |")
    return "\n".join(lines)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, default=TARGET / "release/ursula", help="the build of our server")
    parser.add_argument("--servers", nargs="+", choices=TITLES, default=list(TITLES), help="measure only these")
    parser.add_argument("--runs", type=int, default=250, help="the last rows have twice as many")
    parser.add_argument("--rounds", type=int, default=3, help="measurements for each row")
    parser.add_argument("--seconds", type=int, default=2, help="duration of a measurement, after 1 s of warm-up")
    options = parser.parse_args()
    if not options.program.is_file():
        parser.error(f"{options.program} is not a file")
    if not 5 <= options.runs <= 2500:
        parser.error("--runs must be from 5 to 2500")
    if min(options.rounds, options.seconds) < 1:
        parser.error("--rounds and --seconds must be at least 1")
    return options


def main() -> None:
    options = parse_options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    for server in options.servers:
        if package := SERVERS[server].package:
            install(package)
    order = [row for row in rows(options.runs) if row.server in options.servers]
    results: dict[Row, list[Figures]] = {row: [] for row in order}
    with scratch() as folder:
        for number in range(1, options.rounds + 1):
            for row in order:
                figures = measure(row, options.program.resolve(), options.seconds, folder)
                results[row].append(figures)
                print(f"round {number}: {row}: {figures}", file=sys.stderr)
            # A machine that gets faster or slower must favour no server.
            order.reverse()
        print(table(results), flush=True)


if __name__ == "__main__":
    main()
