"""Measures this server and its peers alternately, and prints the ratios. See ../README.md.

usage: just bench-peers [--rows memory,fsync] [--rounds 3] [--seconds 5]
       just bench-against REV [--rows ...]
"""

import argparse
import dataclasses
import json
import signal
import subprocess
import sys

import report
from contests import CONTESTS, LOADS, Aim, Contest
from servers import OURS, PEERS, ROOT, SERVERS, TARGET, VERSIONS, Running


def run(*command, **options):
    subprocess.run(command, cwd=options.pop("cwd", ROOT), check=True, **options)


def install(crate):
    known = PEERS / ".crates.toml"
    if not known.exists() or f'"{crate} {VERSIONS[crate]} ' not in known.read_text():
        target = TARGET / "peers-build"
        run("cargo", "install", crate, "--version", VERSIONS[crate], "--locked", "--root", PEERS, "--target-dir", target)


def build_plainly():
    """Builds without profile-guided optimisation, which takes half the time and needs no llvm-tools."""
    run("cargo", "build", "--quiet", "--release", "-p", "ursula")
    for name, server in SERVERS.items():
        if server.program == OURS:
            SERVERS[name] = dataclasses.replace(server, program=TARGET / "release" / "ursula")


def build_revision(revision):
    """Builds the server of another commit in a work tree below the target directory."""
    commit = report.git("rev-parse", "--short", f"{revision}^{{commit}}")
    tree, target = TARGET / "against" / commit, TARGET / "against" / "build"
    program = TARGET / "against" / f"ursula-{commit}"
    if not program.exists():
        run("git", "worktree", "add", "--force", "--detach", tree, commit)
        try:
            run("cargo", "build", "--release", "-p", "ursula", "--target-dir", target, cwd=tree)
            (target / "release" / "ursula").rename(program)
        finally:
            run("git", "worktree", "remove", "--force", tree)
    return commit, program


def against(contest, commit, program):
    """The same contest with the server of another commit as the only peer, and without aims."""
    peer = f"{contest.ours}@{commit}"
    SERVERS[peer] = dataclasses.replace(SERVERS[contest.ours], program=program)
    figures = dict.fromkeys((aim.load.split()[0], aim.figure) for aim in contest.aims)
    if ("append", "appends_per_s") in figures:
        figures["append", "server_cpu_us_per_append"] = None
    name = lambda load: f"half {peer}" if load == "half" else load
    return Contest(contest.ours, tuple(Aim(name(load), figure, (peer,)) for load, figure in figures))


def measure(server, loads, seconds, peaks):
    """Runs the loads on a newly started server, one after the other. A load that fails has no figures."""
    figures = {}
    with Running(SERVERS[server]) as running:
        for load in loads:
            kind, *peer = load.split()
            if peer and peer[0] not in peaks:
                continue
            half = round(peaks[peer[0]] / 2) if peer else None
            arguments = LOADS[kind].format(seconds=seconds, half=half).split()
            pids = ",".join(map(str, running.pids()))
            generator = [SERVERS["ours-memory"].program, "bench"]
            command = [*generator, *arguments, "--url", running.url, "--server-pid", pids, "--output", "json"]
            output = subprocess.run([*command, *SERVERS[server].arguments], stdout=subprocess.PIPE, text=True)
            if output.returncode or json.loads(output.stdout).get("errors"):
                print(f"  {server}: {load}: failed, so it has no figures: {output.stdout.strip()}", file=sys.stderr)
                continue
            figures[load] = json.loads(output.stdout)
            if load == "append":
                peaks[server] = figures[load]["appends_per_s"]
            shown = {name: figures[load].get(name) for name in ("appends_per_s", "read_mib_per_s", "p50_ms", "p99_ms")}
            print(f"  {server}: {load}: {json.dumps({name: value for name, value in shown.items() if value})}", file=sys.stderr)
    return figures


def main():
    names = [name for name in CONTESTS if name != "footprint"]
    parser = argparse.ArgumentParser(prog="bench-peers", description="Measures this server and its peers alternately.")
    parser.add_argument("--rows", default=",".join(names), help=f"of {', '.join(CONTESTS)}; by default all but the last")
    parser.add_argument("--rounds", type=int, default=3, help="measurements of each server")
    parser.add_argument("--seconds", type=int, default=5, help="duration of each load; with 2, all rows take 10 minutes")
    parser.add_argument("--against", metavar="REV", help="compare with the server of another commit instead of the peers")
    parser.add_argument("--plain", action="store_true", help="build our server without profile-guided optimisation, like the peers")
    parser.add_argument("--results", default=ROOT / "bench" / "results", help="directory for the results")
    options = parser.parse_args()
    chosen = {name: CONTESTS[name] for name in options.rows.split(",")}

    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    if options.against:
        build_plainly()
        revision = build_revision(options.against)
        chosen = {name: against(contest, *revision) for name, contest in chosen.items()}
    elif options.plain:
        build_plainly()
    else:
        run(ROOT / "deploy" / "build")
    for crate in {SERVERS[server].crate for contest in chosen.values() for server in contest.servers()} - {None}:
        install(crate)

    for name, contest in chosen.items():
        rounds = []
        for number in range(1, options.rounds + 1):
            print(f"{name}: round {number} of {options.rounds}", file=sys.stderr)
            peaks: dict[str, float] = {}
            rounds.append({server: measure(server, contest.loads(server), options.seconds, peaks) for server in contest.servers()})
        print(f"\n{name}\n\n{report.table(contest, rounds)}\n", flush=True)
        if not options.against:
            path = report.save(options.results, name, contest, options.seconds, rounds)
            print(f"saved in {path}", file=sys.stderr)


main()
