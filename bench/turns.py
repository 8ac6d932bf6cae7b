"""Shows what an append costs in a cluster of three nodes and a gateway: CPU time by process and thread, syncs, entries and frames.

Each measurement has a new cluster with default settings, which the variables URSULA_NODE_* and URSULA_GATEWAY_* can change.
"""

import argparse
import collections
import contextlib
import dataclasses
import itertools
import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import probes
from server import ROOT, TARGET, URSULA, metric, running, ursula

sys.path.insert(0, str(ROOT / "bench/peers"))
from install import install  # noqa: E402
from servers import SERVERS, Running, free_ports  # noqa: E402

LOADS = {
    "plain": "append --streams 500 --connections 64 --bytes 256",
    "lone": "append --streams 500 --connections 1 --bytes 256",
    "lines": "append --streams 1000 --lines 250 --connections 4",
    "readers": "sse --streams 250 --readers 250 --rate 2500",
}
COUNTS = {
    "ops": "ursula_node_batch_ops_sum",
    "entries": "ursula_node_batch_ops_count",
    "turns": "ursula_node_log_sync_seconds_count",
    "frames to nodes": "ursula_node_frame_ops_count",
    "frames between nodes": "ursula_node_peer_frame_messages_count",
}
# Figures of the load generator. Of two with one name, the later one counts.
REPORTED = {
    "appends_per_s": "ops a second",
    "messages_per_s": "ops a second",
    "p50_ms": "median, ms",
    "p99_ms": "p99, ms",
    "server_cpu_us_per_append": "µs in all",
    "server_cpu_us_per_event": "µs in all",
}
NATS = "nats"
# Leaders follow the load within this time.
WARMUP_SECONDS = 3
# A new node fills the spare files of its log in the background.
FILLING_SECONDS = 2

Figures = dict[str, float]


@dataclasses.dataclass(frozen=True)
class Cluster:
    # Flags of the load generator.
    flags: list[str]
    pids: dict[str, int]
    # Operations addresses of the nodes; none for NATS.
    operations: list[str]


@contextlib.contextmanager
def our_cluster(program: Path, parent: str) -> Iterator[Cluster]:
    folder = Path(tempfile.mkdtemp(dir=parent))
    ports = itertools.count(free_ports(8))
    address = lambda: f"127.0.0.1:{next(ports)}"
    nodes = {f"node {number}": (address(), address()) for number in (1, 2, 3)}

    with contextlib.ExitStack() as stack:

        def start(name: str, listen: str, operations: str, *arguments: str) -> int:
            command = [str(program), *arguments, "--listen", listen, "--operations-listen", operations]
            child = stack.enter_context(running(command, folder / f"{name}.log"))
            child.wait_until_ready(operations, "/ready" if name == "gateway" else "/health")
            return child.process.pid

        pids, members = {}, []
        for number, (name, (listen, operations)) in enumerate(nodes.items(), 1):
            pids[name] = start(name, listen, operations, "storage-node", "--node-id", str(number), "--data-dir", f"{folder}/{number}")
            members += ["--node", f"{number}={listen}"]
        ursula("cluster", "init", *members, program=program)

        gateway = address()
        pids["gateway"] = start("gateway", gateway, address(), "gateway", "--node", nodes["node 1"][0])
        time.sleep(FILLING_SECONDS)
        yield Cluster(["--url", f"http://{gateway}"], pids, [operations for _, operations in nodes.values()])


@contextlib.contextmanager
def nats_cluster(parent: str) -> Iterator[Cluster]:
    with Running(SERVERS["nats-3"], parent) as nats:
        pids = {f"node {number}": pid for number, pid in enumerate(nats.pids(), 1)}
        yield Cluster(["--url", nats.url, *nats.server.arguments], pids, [])


def thread_times(pid: int) -> collections.Counter[str]:
    """The CPU time of each thread in µs."""
    times: collections.Counter[str] = collections.Counter()
    for task in Path(f"/proc/{pid}/task").iterdir():
        # A thread may end at any time.
        with contextlib.suppress(OSError):
            times[task.name] = int((task / "schedstat").read_text().split()[0]) // 1000
    return times


def observe(cluster: Cluster, seconds: float, calls: Callable[[], collections.Counter[str]]) -> Figures:
    """What our cluster uses for an op within this time."""
    counts = lambda: {name: sum(metric(node, of) for node in cluster.operations) for name, of in COUNTS.items()}
    times = lambda: {name: thread_times(pid) for name, pid in cluster.pids.items()}

    counts_before, times_before, calls_before = counts(), times(), calls()
    time.sleep(seconds)
    counts_after, times_after, calls_after = counts(), times(), calls()

    threads = {name: times_after[name] - times_before[name] for name in cluster.pids}
    nodes = [used for name, used in threads.items() if name != "gateway"]
    used = {
        **{f"µs of {name}": used.total() for name, used in threads.items()},
        "µs of the busiest node": max(used.total() for used in nodes),
        "µs of the busiest thread of a node": max(max(used.values()) for used in nodes),
        "µs of the busiest thread of the gateway": max(threads["gateway"].values()),
        **{name: counts_after[name] - counts_before[name] for name in COUNTS},
        **(calls_after - calls_before),
    }

    ops = used.pop("ops")
    return {name: amount / ops for name, amount in used.items()}


def measure(cluster: Cluster, generator: Path, load: str, options: argparse.Namespace) -> Figures:
    command = [str(generator), "bench", *LOADS[load].split(), *cluster.flags, "--output", "json"]
    command += ["--warmup", f"{WARMUP_SECONDS}s", "--duration", f"{options.seconds + 1}s"]
    command += ["--server-pid", ",".join(map(str, cluster.pids.values()))]

    details: Figures = {}
    probed = cluster.pids.values() if options.calls and cluster.operations else []
    with probes.counting(probed) as calls, subprocess.Popen(command, stdout=subprocess.PIPE) as child:
        if cluster.operations:
            time.sleep(WARMUP_SECONDS + 0.5)
            details = observe(cluster, options.seconds, calls)
        output = child.communicate()[0]

    report = json.loads(output or "{}")
    if child.returncode or report.get("errors"):
        raise SystemExit(f"the load `{load}` has failed: {report}")

    figures = {name: report[key] for key, name in REPORTED.items() if key in report}
    if "messages_per_s" in report:
        # The generator calls a shared request one append.
        figures["µs in all"] *= report["appends_per_s"] / report["messages_per_s"]
    return figures | details


def print_table(load: str, columns: dict[str, list[Figures]]) -> None:
    print(f"\n| `{load}`, for an op | {' | '.join(columns)} |\n{'|---' * (len(columns) + 1)}|")
    for name in dict.fromkeys(name for rounds in columns.values() for name in rounds[0]):
        medians = [statistics.median(row[name] for row in rounds) if name in rounds[0] else None for rounds in columns.values()]
        cells = ["" if median is None else f"{float(f'{median:.3g}'):,g}" for median in medians]
        print(f"| {name} | {' | '.join(cells)} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", nargs="+", type=Path, default=[URSULA], help="builds of `ursula`; the first generates all loads")
    parser.add_argument("--loads", nargs="+", choices=list(LOADS), default=list(LOADS))
    parser.add_argument("--nats", action="store_true", help="also measure three servers of NATS")
    parser.add_argument("--calls", action="store_true", help="count polls and allocations, which needs root and slows the servers")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=3)
    options = parser.parse_args()

    servers = {str(program): program for program in options.programs} | ({NATS: Path()} if options.nats else {})
    if options.nats:
        install("nats-server")

    results: dict[str, dict[str, list[Figures]]] = {load: {name: [] for name in servers} for load in options.loads}
    # Deleting files between the measurements would stall the syncs of the next one.
    with tempfile.TemporaryDirectory(prefix="turns-", dir=TARGET) as folder:
        for number in range(options.rounds):
            for load in options.loads:
                for name in list(servers)[:: -1 if number % 2 else 1]:
                    with nats_cluster(folder) if name == NATS else our_cluster(servers[name], folder) as cluster:
                        results[load][name].append(measure(cluster, options.programs[0], load, options))

    for load, columns in results.items():
        print_table(load, columns)


if __name__ == "__main__":
    main()
