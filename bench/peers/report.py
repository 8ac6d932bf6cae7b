"""Results: ratios with their spread, and a file with all figures and their provenance."""

import datetime
import json
import os
import platform
import statistics
import subprocess
from pathlib import Path

from contests import LOADS, Aim, Contest
from servers import ROOT, SERVERS, VERSIONS

# The figures of one round, by server, load and name. Failed loads are missing.
Round = dict[str, dict[str, dict[str, float]]]


def row(aim: Aim, ours: str, rounds: list[Round]) -> str:
    """Takes one ratio for each round, so that both sides were measured within the same minutes. A server that failed the load
    in any round does not count."""
    values = {server: [figures[server].get(aim.load, {}).get(aim.figure, 0) for figures in rounds] for server in (ours, *aim.peers)}
    failed = [server for server, found in values.items() if not all(found)]
    peers = [peer for peer in aim.peers if peer not in failed]
    note = f" ({', '.join(failed)} failed)" if failed else ""
    if ours in failed or not peers:
        return f"| {aim.load} | {aim.figure} | | | | | | {aim} | unavailable{note} |"
    ratios = [own / aim.best([values[peer][number] for peer in peers]) for number, own in enumerate(values[ours])]
    ratio = statistics.median(ratios)
    best, peer = aim.best([(statistics.median(values[peer]), peer) for peer in peers])
    return (
        f"| {aim.load} | {aim.figure} | {statistics.median(values[ours]):,.6g} | {best:,.6g} | {peer} "
        f"| **{ratio:.2f}** | {min(ratios):.2f} to {max(ratios):.2f} | {aim} | {aim.verdict(ratio)}{note} |"
    )


def table(contest: Contest, rounds: list[Round]) -> str:
    head = ["| load | figure | ours | peer | | ratio | spread | aim | |", "|---|---|---|---|---|---|---|---|---|"]
    return "\n".join([*head, *(row(aim, contest.ours, rounds) for aim in contest.aims)])


def git(*arguments):
    return subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True, check=True).stdout.strip()


def provenance():
    cpu = next(line.split(":")[1].strip() for line in open("/proc/cpuinfo") if line.startswith("model name"))
    return {
        "time": datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds"),
        "commit": git("rev-parse", "--short", "HEAD") + ("+" if git("status", "--porcelain", "--untracked-files=no") else ""),
        "cpu": cpu,
        "cores": os.cpu_count(),
        "memory_gib": round(os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30),
        "kernel": platform.release(),
        "peers": VERSIONS,
    }


def save(folder, name, contest, seconds, rounds):
    """Writes one file per day; a repeated contest replaces its earlier result."""
    path = Path(folder, f"{datetime.datetime.now(datetime.UTC).date()}.json")
    path.parent.mkdir(parents=True, exist_ok=True)
    known = json.loads(path.read_text()) if path.exists() else {}
    servers = {name: {"promise": SERVERS[name].promise, "commands": SERVERS[name].commands} for name in contest.servers()}
    loads = {kind: LOADS[kind] for kind in {aim.load.split()[0] for aim in contest.aims}}
    build = SERVERS[contest.ours].program.parent.name
    known[name] = {**provenance(), "build": build, "servers": servers, "loads": loads, "seconds": seconds, "rounds": rounds}
    path.write_text(json.dumps(known, indent=1) + "\n")
    return path
