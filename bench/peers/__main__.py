"""Measures this server and its peers alternately, and prints the ratios. See ../README.md.

usage: just bench-peers [--rows in-memory,synced] [--rounds 3] [--seconds 5] [--program PATH]
       just bench-peers --summary RESULTS [--chart SVG] [--rows ...]
       just bench-against REV [--rows ...]
"""

import argparse
import dataclasses
import json
import signal
import subprocess
import sys
from pathlib import Path

import chart
import report
import summary
from contests import CONTESTS, LOADS, Aim, Contest
from install import backend, install
from servers import LIBRARIES, OURS, ROOT, SERVERS, TARGET, scratch, start


def run(*command, **options):
    subprocess.run(command, cwd=options.pop("cwd", ROOT), check=True, **options)


def use_program(program):
    for name, server in SERVERS.items():
        if server.program == OURS:
            SERVERS[name] = dataclasses.replace(server, program=program)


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
    figures = dict.fromkeys((aim.load, aim.figure) for aim in contest.aims)
    if ("append", "appends_per_s") in figures:
        figures["append", "server_cpu_us_per_append"] = None
    return Contest(contest.ours, tuple(Aim(load, figure, (peer,)) for load, figure in figures))


def measure(server, loads, seconds, generator, folder):
    """Runs the loads on a newly started server, one after the other. A load that fails has no figures."""
    figures = {}
    with start(SERVERS[server], folder) as running:
        for load in loads:
            arguments = LOADS[load].format(seconds=seconds).split()
            pids = ",".join(map(str, running.pids()))
            program = [*backend(arguments[0]), *arguments[1:]] if arguments[0] in LIBRARIES else [*generator, *arguments]
            command = [*program, "--url", running.url, "--server-pid", pids, "--output", "json"]
            output = subprocess.run([*command, *SERVERS[server].arguments], stdout=subprocess.PIPE, text=True)
            if output.returncode or any(map(json.loads(output.stdout).get, ("errors", "append_errors"))):
                print(f"  {server}: {load}: failed, so it has no figures: {output.stdout.strip()}", file=sys.stderr)
                continue
            figures[load] = json.loads(output.stdout)
            names = ("appends_per_s", "tokens_per_s", "mb_per_s", "p50_ms", "p99_ms")
            shown = {name: figures[load].get(name) for name in names}
            print(f"  {server}: {load}: {json.dumps({name: value for name, value in shown.items() if value})}", file=sys.stderr)
    return figures


def measure_rounds(name, contest, options, generator):
    rounds = []
    count = 1 if contest.has_one_round else options.rounds
    with scratch() as folder:
        for number in range(1, count + 1):
            print(f"{name}: round {number} of {count}", file=sys.stderr)
            # The order alternates, so that a machine that gets faster or slower favours no server.
            order = contest.servers() if number % 2 else contest.servers()[::-1]
            rounds.append({server: measure(server, contest.loads(server), options.seconds, generator, folder) for server in order})
    return rounds


def parse_options():
    parser = argparse.ArgumentParser(prog="bench-peers", description="Measures this server and its peers alternately.")
    parser.add_argument("--rows", type=lambda text: text.split(","), help=f"of {', '.join(CONTESTS)}; by default all")
    parser.add_argument("--rounds", type=int, default=3, help="measurements of each server")
    parser.add_argument("--seconds", type=int, default=5, help="duration of each load; with 2, all rows take 15 minutes")
    parser.add_argument("--against", metavar="REV", help="compare with the server of another commit instead of the peers")
    parser.add_argument("--results", type=Path, default=ROOT / "bench" / "results.json", help="the file of results")
    parser.add_argument("--program", type=Path, metavar="PATH", help="measure this build of our server, and do not build one")
    parser.add_argument("--generator", type=Path, metavar="PATH", help="an ursula-bench to use instead of `ursula bench`")
    parser.add_argument("--summary", type=Path, metavar="RESULTS", help="measure nothing, and print this results file as tables")
    parser.add_argument("--chart", type=Path, metavar="SVG", help="with --summary, also write a bar chart of the ratios")
    options = parser.parse_args()
    if unknown := [name for name in options.rows or () if name not in CONTESTS]:
        parser.error(f"unknown rows: {', '.join(unknown)}")
    if options.chart and not options.summary:
        parser.error("--chart needs --summary")
    for path in (options.program, options.generator, options.summary):
        if path and not path.is_file():
            parser.error(f"{path} is not a file")
    return options


def main():
    options = parse_options()
    if options.summary:
        rows = summary.rows(options.summary, options.rows)
        print(summary.tables(rows))
        if options.chart:
            options.chart.write_text(chart.svg(rows), encoding="utf-8")
        return
    chosen = {name: CONTESTS[name] for name in options.rows or CONTESTS}

    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    if options.program:
        use_program(options.program.resolve())
    else:
        run("cargo", "build", "--quiet", "--release", "-p", "ursula")
    if options.against:
        revision = build_revision(options.against)
        chosen = {name: against(contest, *revision) for name, contest in chosen.items()}
    for package in {SERVERS[server].package for contest in chosen.values() for server in contest.servers()} - {None}:
        install(package)
    for language in {LOADS[aim.load].split()[0] for contest in chosen.values() for aim in contest.aims} & LIBRARIES.keys():
        backend(language)
    program = SERVERS["ours-memory"].program
    generator = [options.generator.resolve()] if options.generator else [program, "bench"]
    build = f"{program.parent.name}/{program.name}" if options.program else program.parent.name

    for name, contest in chosen.items():
        rounds = measure_rounds(name, contest, options, generator)
        print(f"\n{name}\n\n{report.table(contest, rounds)}\n", flush=True)
        if not options.against:
            report.save(options.results, name, contest, options.seconds, rounds, build)
            print(f"saved in {options.results}", file=sys.stderr)


main()
