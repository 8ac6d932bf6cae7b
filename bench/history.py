"""What history costs in an S3 store that answers in 25 ms, and between zones. Prints a table. See README.md."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from stored import chats, links, runs
from stored.trial import Trial

from common import ISOLATE, ROOT, STORE_VARIABLES, TARGET, URSULA, Launcher

sys.path.insert(0, str(ROOT / "bench/peers"))
from install import from_conda_forge  # noqa: E402

TOOLS = ("ip", "setpriv", "ss", "unshare")
MINIO_VERSION = "2025.01.20.14.49.07"
MINIO = TARGET / "peers" / f"minio-{MINIO_VERSION}" / "bin/minio"
PARTS = {
    "chat": chats.measure,
    "appends": runs.measure_appends,
    "traces": runs.measure_traces,
    "scans": runs.measure_scans,
    "links": links.measure,
}


def main() -> None:
    options = parse_arguments()
    if options.isolated:
        measure(options)
        return
    if os.geteuid() != 0:
        raise SystemExit("run this as root: it creates a network namespace")
    if not options.minio:
        from_conda_forge("minio-server", MINIO_VERSION, MINIO)
    programs = [program.absolute() for program in (*options.programs, options.minio or MINIO)]
    if missing := [str(tool) for tool in (*TOOLS, *programs) if not shutil.which(tool)]:
        raise SystemExit(f"cannot find {', '.join(missing)}: see bench/README.md")

    # The data is also removed after SIGTERM.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    options.directory.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="history-", dir=options.directory.absolute()) as folder:
        variables = {"PATH": os.environ["PATH"], "HOME": folder, **STORE_VARIABLES}
        command = [*ISOLATE, sys.executable, "-B", *sys.argv, "--isolated", "--directory", folder]
        command += ["--programs", *map(str, programs[:-1]), "--minio", str(programs[-1])]
        sys.exit(subprocess.run(command, env=variables).returncode)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", nargs="+", type=Path, default=[URSULA], help="default: the release build")
    parser.add_argument("--parts", nargs="+", choices=list(PARTS), default=list(PARTS))
    parser.add_argument("--runs", type=int, default=1700, help="and a fifth as many traces; default: %(default)s")
    parser.add_argument("--messages", type=int, default=280, help="of the chat; default: %(default)s")
    parser.add_argument("--rounds", type=int, default=3, help="default: %(default)s")
    parser.add_argument("--minio", type=Path, help="default: install it from conda-forge")
    parser.add_argument("--directory", type=Path, default=TARGET, help="for temporary data")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if min(options.runs, options.messages, options.rounds) <= 0:
        parser.error("--runs, --messages and --rounds must be positive")
    return options


def measure(options: argparse.Namespace) -> None:
    if os.getpid() != 1 or subprocess.check_output(["ip", "link", "show", "up"]):
        raise SystemExit("--isolated needs new namespaces: leave it out")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with Launcher(folder=options.directory) as launcher:
        store = launcher.minio(options.minio)
        trial = Trial(options.programs, options.directory, store, options.runs, options.messages, options.rounds)
        try:
            for part in [name for name in PARTS if name in options.parts]:
                began = time.monotonic()
                PARTS[part](trial)
                print(f"the part `{part}` took {time.monotonic() - began:.0f} s", file=sys.stderr)
        finally:
            print(trial.table())


if __name__ == "__main__":
    main()
