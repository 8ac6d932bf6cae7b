"""How long live runs freeze under one fault, beside NATS and etcd. Prints Markdown tables. See README.md."""

import argparse
import itertools
import os
import pickle
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from faults import tables
from faults.plan import Fault, Result, Setup, Trial

from common import ISOLATE, ROOT, TARGET, URSULA

sys.path.insert(0, str(ROOT / "bench/peers"))
from install import from_debian, install  # noqa: E402
from servers import ETCD, ETCD_VERSION, NATS  # noqa: E402

TOOLS = ("cc", "haproxy", "ip", "mount", "nft", "setpriv", "unshare")
# A cluster needs the most CPU time while it starts.
STAGGER_SECONDS = 2


def main() -> None:
    options = parse_arguments()
    if os.geteuid() != 0:
        raise SystemExit("run this as root: it creates network namespaces")
    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        raise SystemExit(f"install {', '.join(missing)}: see bench/README.md")
    trials = plan(options)
    if not trials:
        raise SystemExit("none of these setups meets one of these faults: see bench/README.md")

    with ThreadPoolExecutor(options.jobs) as pool:
        delays = [STAGGER_SECONDS * number if number < options.jobs else 0 for number in range(len(trials))]
        outcomes = list(pool.map(run, trials, delays))
    results: tables.Results = {}
    for trial, result in zip(trials, outcomes):
        if result:
            results.setdefault((trial.fault, trial.setup), []).append(result)
    print(tables.freezes(results), tables.details(results), sep="\n", end="")
    if failures := outcomes.count(None):
        raise SystemExit(f"{failures} of {len(trials)} trials have FAILED, and are missing from the tables")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, default=URSULA, help="our server; default: the release build")
    parser.add_argument("--faults", nargs="+", type=Fault, choices=list(Fault), default=list(Fault))
    parser.add_argument("--setups", nargs="+", type=Setup, choices=list(Setup), default=list(Setup))
    parser.add_argument("--rounds", type=int, default=3, help="default: %(default)s")
    parser.add_argument("--jobs", type=int, default=5, help="trials at the same time; default: %(default)s")
    parser.add_argument("--seconds", type=float, default=16, help="wait for frozen readers; default: %(default)s")
    parser.add_argument("--rate", type=float, default=10, help="tokens a second for each run; default: %(default)s")
    options = parser.parse_args()
    if min(options.rounds, options.jobs, options.seconds, options.rate) <= 0:
        parser.error("--rounds, --jobs, --seconds and --rate must be positive")
    return options


def plan(options: argparse.Namespace) -> list[Trial]:
    trials = []
    for number, fault, setup in itertools.product(range(options.rounds), options.faults, options.setups):
        if setup.meets(fault):
            folder = TARGET.resolve() / "freezes" / f"{fault}-{setup}-{number + 1}"
            phase = (number + 0.5) / options.rounds
            program = provide(setup, options.program)
            trials.append(Trial(fault, setup, program, folder, phase, options.seconds, options.rate))
    return trials


def provide(setup: Setup, ours: Path) -> Path:
    """The program of a setup. Installs a peer if it is missing."""
    if setup == Setup.NATS:
        install("nats-server")
        return NATS
    if setup == Setup.ETCD:
        from_debian("etcd-server", ETCD_VERSION, ETCD)
        return ETCD
    if not ours.is_file():
        raise SystemExit(f"{ours} does not exist: run `just measure freezes`, or name a build with --program")
    return ours.resolve()


def run(trial: Trial, delay_seconds: float) -> Result | None:
    """Runs a trial in its own namespaces, and reports it on standard error."""
    time.sleep(delay_seconds)
    trial.folder.mkdir(parents=True, exist_ok=True)
    log = trial.folder / "trial.log"
    command = [*ISOLATE, sys.executable, "-B", "-m", "faults.trial"]
    variables = {"PATH": os.environ["PATH"], "PYTHONPATH": f"{ROOT / 'bench'}:{ROOT / 'clients/python'}"}
    with log.open("w") as errors:
        done = subprocess.run(command, input=pickle.dumps(trial), env=variables, stdout=subprocess.PIPE, stderr=errors)
    if done.returncode:
        reason = log.read_text().strip().rpartition("\n")[2]
        print(f"{trial.folder.name}: FAILED: {reason}; see {log}", file=sys.stderr)
        return None
    result: Result = pickle.loads(done.stdout)
    plain = f", EventSource {result.event_source}" if result.event_source else ""
    led = f", the node led {result.runs_led} runs" if result.runs_led else ""
    print(f"{trial.folder.name}: {result.freeze}{plain}{led}, own stall {result.stall_ms:.0f} ms", file=sys.stderr)
    return result


if __name__ == "__main__":
    main()
