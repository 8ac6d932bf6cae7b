"""Compares the CPU time of appends with that of another build.

Both builds run at the same time with the same load, so a machine whose speed varies slows both alike. Single servers share one
processor. That shows differences of one percent, which runs in turn cannot.
"""

import argparse
import contextlib
import dataclasses
import json
import os
import re
import statistics
import subprocess
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import turns
from server import ANY_PORT, TARGET, URSULA, wait_for


@dataclasses.dataclass(frozen=True)
class Dev:
    """A running `ursula dev`."""

    pid: int
    url: str


@contextlib.contextmanager
def dev(program: Path, flags: str) -> Iterator[Dev]:
    """Runs a server on the first processor. {dir} in the flags is an empty directory."""
    with tempfile.TemporaryDirectory(prefix="costs-", dir=TARGET) as name, open(log := Path(name, "log"), "w") as output:
        listen = [word for flag in ("listen", "operations-listen", "node-operations-listen") for word in (f"--{flag}", ANY_PORT)]
        command = ["taskset", "-c", "0", str(program), "dev", *listen, *flags.format(dir=name).split()]
        with subprocess.Popen(command, stdout=output, stderr=output) as child:
            try:
                banner = lambda: re.search(r"streams on (\S+).*http://\S+/metrics \(storage", log.read_text(), re.S)
                wait_for(str(program), lambda: banner() or child.poll() is not None)
                if not (found := banner()):
                    raise SystemExit(log.read_text())
                yield Dev(child.pid, found[1])
            finally:
                child.kill()


def append(servers: list[Dev], load: str) -> list[dict[str, Any]]:
    """Puts the same load on all servers at once, from the last processor."""
    generator = ["taskset", "-c", str((os.cpu_count() or 1) - 1), str(URSULA), "bench", "append", *load.split(), "--output", "json"]
    commands = [[*generator, "--url", server.url, "--server-pid", str(server.pid)] for server in servers]
    children = [subprocess.Popen(command, stdout=subprocess.PIPE) for command in commands]
    results = [json.loads(child.communicate()[0]) for child in children]
    if any(result["errors"] for result in results):
        raise SystemExit(f"appends failed: {results}")
    return results


def compare_cpu(programs: list[Path], name: str, flags: str, rounds: int) -> None:
    ratios = []
    for number in range(rounds):
        # The order of the starts changes with each round.
        order = -1 if number % 2 else 1
        with contextlib.ExitStack() as stack:
            servers = [stack.enter_context(dev(program, flags)) for program in programs[::order]]
            ours, other = append(servers, "--streams 500 --connections 64 --bytes 256 --warmup 1s --duration 5s")[::order]
        ratios.append(ours["server_cpu_us_per_append"] / other["server_cpu_us_per_append"])
    print_ratios(name, ratios)


def compare_clusters(programs: list[Path], rounds: int) -> None:
    options = argparse.Namespace(seconds=5, calls=False)
    cost = lambda cluster: turns.measure(cluster, URSULA, "plain", options)["µs in all"]

    ratios = []
    for number in range(rounds):
        order = -1 if number % 2 else 1
        with tempfile.TemporaryDirectory(prefix="costs-", dir=TARGET) as folder, contextlib.ExitStack() as stack:
            clusters = [stack.enter_context(turns.our_cluster(program, folder)) for program in programs[::order]]
            threads = stack.enter_context(ThreadPoolExecutor(len(clusters)))
            ours, other = threads.map(cost, clusters[::order])
        ratios.append(ours / other)
    print_ratios("three nodes", ratios)


def print_ratios(name: str, ratios: list[float]) -> None:
    print(f"CPU for each append, {name}: {statistics.median(ratios):.3f} ({min(ratios):.3f} to {max(ratios):.3f})", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("other", type=Path, help="the program `ursula` of the other build")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    programs = [URSULA, options.other]
    compare_cpu(programs, "in memory", "", options.rounds)
    compare_cpu(programs, "synced", "--data-dir {dir}/data --store none", options.rounds)
    compare_clusters(programs, options.rounds)


if __name__ == "__main__":
    main()
