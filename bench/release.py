"""Runs the benchmarks of a release with the release build, and keeps their output in results.json."""

import argparse
import shlex
import subprocess
import sys

from common import ROOT, TARGET

sys.path.insert(0, str(ROOT / "bench/peers"))
from report import record  # noqa: E402

PROGRAM = TARGET / "release/ursula"
RESULTS = ROOT / "bench/results.json"
# The command of each part. `peers` keeps the figures of its rounds by itself.
PARTS = {
    "watched": "peers/watched.py --program {program}",
    "peers": "peers --program {program} --seconds 2",
    "freezes": "freezes.py",
    "workers": "subscriptions.py",
    "timers": "timers.py",
    "history": "history.py",
    "moves": "moves.py",
    "comparing": "comparing.py",
    "langgraph": "checkpointers.py",
    "runs": "runs.py --runs 1000000 3000000",
    "upkeep": "upkeep.py --runs 1000000",
}
# `just test-frameworks` installs LangGraph there.
INTERPRETERS = {"langgraph": str(TARGET / "frameworks/bin/python")}


def measure(part: str) -> None:
    script, *flags = shlex.split(PARTS[part].format(program=shlex.quote(str(PROGRAM))))
    command = [INTERPRETERS.get(part, sys.executable), "-B", f"bench/{script}", *flags]
    print(f"\n== {part}", flush=True)
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)
    print(done.stdout, end="", flush=True)
    if done.returncode:
        raise SystemExit(f"the part `{part}` has failed")
    if part != "peers":
        lines = done.stdout.replace(f"{ROOT}/", "").splitlines()
        record(RESULTS, part, {"build": "release", "command": PARTS[part], "output": lines})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--parts", nargs="+", choices=list(PARTS), default=list(PARTS))
    options = parser.parse_args()
    if not PROGRAM.is_file():
        parser.error(f"{PROGRAM} is missing: run `cargo build --release`")
    for part in options.parts:
        measure(part)


if __name__ == "__main__":
    main()
