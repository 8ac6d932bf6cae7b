"""Results: ratios with their spread, and a file with all figures and their provenance."""

import dataclasses
import datetime
import json
import os
import platform
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from contests import LOADS, Aim, Contest
from servers import LIBRARIES, ROOT, SERVERS, TARGET, VERSIONS

# The figures of one round, by server, load and name. Failed loads are missing.
Round = dict[str, dict[str, dict[str, float]]]


@dataclasses.dataclass(frozen=True)
class Ratio:
    """Our figure divided by that of the best peer: the median and the extremes of the rounds."""

    median: float
    lowest: float
    highest: float
    peer: str
    # The median figure of each server that passed the load in all rounds.
    figures: dict[str, float]

    def of(self, server):
        return self.figures[server]


def passed(aim: Aim, ours: str, rounds: list[Round]) -> dict[str, list[float]]:
    """The figure of each round by server. A server that failed the load in any round does not count."""
    figure = lambda figures, server: figures.get(server, {}).get(aim.load, {}).get(aim.figure, 0)
    values = {server: [figure(figures, server) for figures in rounds] for server in (ours, *aim.peers)}
    return {server: found for server, found in values.items() if all(found)}


def compare(aim: Aim, ours: str, rounds: list[Round]) -> Ratio | None:
    """Takes one ratio for each round, so that both sides were measured within the same minutes."""
    values = passed(aim, ours, rounds)
    peers = [peer for peer in aim.peers if peer in values]
    if ours not in values or not peers:
        return None
    ratios = [own / aim.best([values[peer][number] for peer in peers]) for number, own in enumerate(values[ours])]
    medians = {server: statistics.median(found) for server, found in values.items()}
    _, peer = aim.best([(medians[peer], peer) for peer in peers])
    return Ratio(statistics.median(ratios), min(ratios), max(ratios), peer, medians)


def shown(ratio: float) -> str:
    return f"{ratio:.{2 if ratio >= 0.01 else 3}f}"


def row(aim: Aim, ours: str, rounds: list[Round]) -> str:
    failed = [server for server in (ours, *aim.peers) if server not in passed(aim, ours, rounds)]
    note = f" ({', '.join(failed)} failed)" if failed else ""
    ratio = compare(aim, ours, rounds)
    if not ratio:
        return f"| {aim.load} | {aim.figure} | | | | | | {aim} | unavailable{note} |"
    return (
        f"| {aim.load} | {aim.figure} | {ratio.of(ours):,.7g} | {ratio.of(ratio.peer):,.7g} | {ratio.peer} "
        f"| **{shown(ratio.median)}** | {shown(ratio.lowest)} to {shown(ratio.highest)} | {aim} | {aim.verdict(ratio.median)}{note} |"
    )


def table(contest: Contest, rounds: list[Round]) -> str:
    head = ["| load | figure | ours | peer | | ratio | spread | aim | |", "|---|---|---|---|---|---|---|---|---|"]
    return "\n".join([*head, *(row(aim, contest.ours, rounds) for aim in contest.aims)])


def git(*arguments):
    return subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True, check=True).stdout.strip()


def sync_ms() -> float:
    """The median time to overwrite 4 KiB and sync them, on the disk that the servers use."""
    times = []
    with tempfile.TemporaryFile(dir=TARGET, buffering=0) as file:
        for _ in range(200):
            began = time.perf_counter()
            os.pwrite(file.fileno(), os.urandom(4096), 0)
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - began)

    return round(1000 * statistics.median(times), 3)


def provenance():
    cpu = next(line.split(":")[1].strip() for line in open("/proc/cpuinfo") if line.startswith("model name"))
    changes = git("status", "--porcelain", "--untracked-files=no", "--", ":!bench/results.json")
    return {
        "time": datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds"),
        "commit": git("rev-parse", "--short", "HEAD") + ("+" if changes else ""),
        "cpu": cpu,
        "cores": os.cpu_count(),
        "memory_gib": round(os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30),
        "kernel": platform.release(),
        "sync_ms": sync_ms(),
        "peers": VERSIONS,
        "libraries": LIBRARIES,
    }


def record(path: Path, name: str, result: dict[str, object]) -> None:
    """Adds a result to the file of results, or replaces the earlier one of this name."""
    path.parent.mkdir(parents=True, exist_ok=True)
    known = json.loads(path.read_text()) if path.exists() else {}
    known[name] = {**provenance(), **result}
    path.write_text(json.dumps(known, indent=1) + "\n")


def save(path: Path, name, contest, seconds, rounds, build):
    recorded = ("promise", "commands", "files", "environment", "arguments")
    servers = {name: {key: getattr(SERVERS[name], key) for key in recorded} for name in contest.servers()}
    loads = {aim.load: LOADS[aim.load] for aim in contest.aims}
    record(path, name, {"build": build, "servers": servers, "loads": loads, "seconds": seconds, "rounds": rounds})
