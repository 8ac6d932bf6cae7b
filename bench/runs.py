"""Measures what finished runs cost: memory, the rate of new runs, pauses, lists, a fold, a restart and a purge for one process,
and the replacement of a node for three. Fails if a response is wrong.
"""

import argparse
import contextlib
import json
import os
import re
import statistics
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from common import JSON, TARGET, URSULA, Client, Launcher, Process, cpu_seconds, launch, metric, wait_for

USERS = 50_000
LINES = 500
SENDERS = 4
PROFILE_SECONDS = 10
# The first search for a new fold, and one more round.
FOLD_SECONDS = 40
IDLE_SECONDS = 20
# An erasure is done a quarter of this after its purge.
ERASE_DEADLINE_MS = 4000
PURGE_SECONDS_MAX = 3600
LEADER = 4
EVENTS = '[{"role":"user","text":"Where is my parcel?"},{"role":"assistant","text":"It arrives on Monday."}]'
LINE = (
    '{"stream":"%s","close":true,"data":' + EVENTS + ',"producer":{"id":"agent","epoch":0,"seq":0},'
    '"create":{"attributes":{"framework":"langgraph","status":"done","title":"Where is my parcel?","user":"u%d"}}}\n'
)

Options = argparse.Namespace


def name(run: int) -> str:
    """Names arrive in no order, like UUIDs."""
    return f"run/{(run + 1) * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128:032x}"


def add_runs(address: str, first: int, end: int) -> None:
    """Each run has four attributes and one append of a producer, and is closed."""

    def send(sender: int) -> None:
        client = Client(address)
        for start in range(first + sender * LINES, end, SENDERS * LINES):
            runs = list(range(start, min(start + LINES, end)))
            while runs:
                body = "".join(LINE % (name(run), run % USERS) for run in runs)
                lines = client.send("POST", "/default/__ds/append", body, {"Content-Type": "application/x-ndjson"}).body.splitlines()
                statuses = {result["line"]: result["status"] for result in map(json.loads, lines)}
                if any(300 <= status < 500 for status in statuses.values()):
                    raise SystemExit(f"a run was refused: {lines[0].decode()}")
                runs = [run for line, run in enumerate(runs, 1) if statuses.get(line, 500) >= 500]

    with ThreadPoolExecutor(SENDERS) as senders:
        list(senders.map(send, range(SENDERS)))


@contextlib.contextmanager
def steadily(address: str, method: str) -> Iterator[list[tuple[int, float]]]:
    """Sends a request to 16 streams in turn, 100 times a second. Yields the status and the milliseconds of each."""
    client, done = Client(address), threading.Event()
    results: list[tuple[int, float]] = []

    def send() -> None:
        while not done.wait(0.01):
            response = client.attempt(method, f"/default/steady/{len(results) % 16}", "1" if method == "POST" else "", JSON)
            results.append((response.status, response.ms))

    for number in range(16):
        client.send("PUT", f"/default/steady/{number}", headers=JSON)
    sender = threading.Thread(target=send)
    sender.start()
    try:
        yield results
    finally:
        done.set()
        sender.join()


def latencies(results: list[tuple[int, float]]) -> str:
    waits = sorted(ms for _, ms in results)
    return f"p99 {waits[len(waits) * 99 // 100]:.0f} ms, slowest {waits[-1]:.0f} ms"


def mebibytes(process: Process, field: str = "VmRSS") -> int:
    return int(re.findall(rf"{field}:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())[0]) >> 10


@contextlib.contextmanager
def memory_samples(process: Process) -> Iterator[list[int]]:
    """Memory rises and falls with each flush, so one sample says little."""
    samples, done = [mebibytes(process)], threading.Event()

    def sample() -> None:
        while not done.wait(0.1):
            samples.append(mebibytes(process))

    with ThreadPoolExecutor(1) as sampler:
        sampler.submit(sample)
        try:
            yield samples
        finally:
            done.set()


def answers(address: str, method: str, path: str, headers: dict[str, str] | None = None) -> bool:
    try:
        return Client(address).attempt(method, path, headers=headers).status < 300
    except OSError:
        return False


def has_level(address: str) -> bool:
    """Attributes need a feature level, which a new cluster gets soon."""
    return answers(address, "PUT", "/default/first", {"Stream-Attributes": "{}"})


def grow(options: Options, gateway: str, node: Process, operations: str) -> None:
    """Adds runs up to each count, and prints a line for each."""
    for have, count in zip([0, *options.runs], options.runs):
        began, cpu = time.monotonic(), cpu_seconds(node.pid)
        with steadily(gateway, "POST") as appends, steadily(gateway, "HEAD") as reads, memory_samples(node) as memory:
            add_runs(gateway, have, count)
        took = time.monotonic() - began
        used = cpu_seconds(node.pid) - cpu
        print(
            f"{count:>11,} runs: {(count - have) / took:,.0f} a second, {used / (count - have) * 1e6:.0f} µs each;",
            f"median {statistics.median(memory):.0f} MiB, at most {mebibytes(node, 'VmHWM')};",
            f"{metric(operations, 'ursula_node_table_bytes') / count:.0f} bytes of tables each;",
            f"other appends: {latencies(appends)}; reads: {latencies(reads)}",
            flush=True,
        )
        if options.profile:
            profile(options.profile / f"runs-{count}.perf", gateway, node, count)


def profile(file: Path, gateway: str, node: Process, count: int) -> None:
    """Records the node while it gets further runs, with numbers that no later step has."""
    with subprocess.Popen(["perf", "record", "-q", "-o", file, "-p", str(node.pid), "sleep", str(PROFILE_SECONDS)]) as perf:
        first = 100 * count * USERS
        while perf.poll() is None:
            add_runs(gateway, first + 1, first + USERS // 2)
            first += USERS


def check_runs(gateway: str, count: int) -> float:
    """Reads old runs, and lists those of some users. Returns the median milliseconds of a list."""
    client, times = Client(gateway), []
    for run in range(0, count, max(count // 100, 1)):
        if client.send("GET", f"/default/{name(run)}").body.decode() != EVENTS:
            raise SystemExit(f"run {run} has other events")
    for user in range(USERS - 5, USERS):
        began, after = time.perf_counter(), ""
        names: set[str] = set()
        while True:
            page = json.loads(client.send("GET", f"/default?list&order=recent&limit=1000&where=/user=u{user}{after}").body)
            names |= {stream["name"] for stream in page["streams"]}
            if "next" not in page:
                break
            after = f"&after={page['next']}"
        times.append((time.perf_counter() - began) * 1000)
        if names != set(map(name, range(user, count, USERS))):
            raise SystemExit(f"the list of user {user} has {len(names)} runs")
    return statistics.median(times)


def one_process(options: Options, launcher: Launcher) -> None:
    data = launcher.folder / "data"
    server = launcher.single(f"--data-dir={data}", f"--store={options.store}", env={"URSULA_DEV_NODE": f"{{groups={options.groups}}}"})
    wait_for("the feature level", lambda: has_level(server.address))

    grow(options, server.address, server, server.node_operations)
    print(f"the runs of one user: {check_runs(server.address, options.runs[-1]):.0f} ms", flush=True)

    server.kill()
    began = time.monotonic()
    server.restart({"URSULA_DEV_NODE": f"{{groups={options.groups},erase_deadline_ms={ERASE_DEADLINE_MS}}}"})
    gateway = server.address
    wait_for("the restart", lambda: all(answers(gateway, "GET", f"/default/{name(run)}") for run in range(64)))
    print(f"restart after kill -9: {time.monotonic() - began:.1f} s, {mebibytes(server)} MiB", flush=True)

    Client(gateway).send("PUT", "/default/__ds/folds/n?prefix=run/", "count")
    time.sleep(FOLD_SECONDS)
    before = cpu_seconds(server.pid)
    time.sleep(IDLE_SECONDS)
    print(f"idle with a fold: {(cpu_seconds(server.pid) - before) / IDLE_SECONDS:.3f} cores", flush=True)

    purge(gateway, server)
    if options.store == "local":
        server.stop()
        verify(launcher, data / "store")


def purge(gateway: str, server: Process) -> None:
    began, client = time.monotonic(), Client(gateway)
    erasure = json.loads(client.send("POST", f"/default/__ds/erasures?stream={name(0)}").body)["id"]
    while json.loads(client.send("GET", f"/default/__ds/erasures/{erasure}").body)["status"] != "done":
        if time.monotonic() > began + PURGE_SECONDS_MAX:
            raise SystemExit("the purge does not end")
        time.sleep(0.5)
    print(f"a purge: {time.monotonic() - began:.0f} s, at most {mebibytes(server, 'VmHWM')} MiB", flush=True)


def verify(launcher: Launcher, store: Path) -> None:
    began = time.monotonic()
    command = launcher.start("verify", [launcher.program, "backup", "verify", "--from", store.resolve().as_uri()]).child
    _, status, usage = os.wait4(command.pid, 0)
    command.returncode = os.waitstatus_to_exitcode(status)
    if command.returncode:
        raise SystemExit("the store is damaged")
    print(f"backup verify: {time.monotonic() - began:.0f} s, at most {usage.ru_maxrss >> 10} MiB", flush=True)


def by_group(operations: str, series: str) -> dict[int, int]:
    text = Client(operations).send("GET", "/metrics").body.decode()
    return {int(group): int(float(value)) for group, value in re.findall(rf'^{series}{{group="(\d+)"}} (\S+)$', text, re.M)}


def three_nodes(options: Options, launcher: Launcher) -> None:
    groups = f"--groups={options.groups}"
    cluster = launcher.cluster(groups)
    first, _, lost = cluster.nodes
    gateway = cluster.gateways[0].address
    wait_for("the feature level", lambda: has_level(gateway))

    grow(options, gateway, first, first.operations)
    led = {group for group, role in by_group(lost.operations, "ursula_node_raft_role").items() if role == LEADER}
    terms = by_group(first.operations, "ursula_node_raft_term")

    with steadily(gateway, "POST") as results:
        lost.kill()
        began = time.monotonic()
        new = launcher.node(4, groups)
        launcher.ursula("cluster", "replace-node", "3", f"--node=4={new.address}", "--address", first.address, "--timeout", "3600")
        took = time.monotonic() - began

    # The new node gets its share of the leaders by a transfer, which takes one term.
    given = {group for group, role in by_group(new.operations, "ursula_node_raft_role").items() if role == LEADER}
    later = by_group(first.operations, "ursula_node_raft_term")
    elected = [group for group, term in terms.items() if group not in led and later[group] > term + (group in given)]
    print(
        f"a node is replaced in {took:.0f} s, with at most {mebibytes(new, 'VmHWM')} MiB;",
        f"{sum(status >= 300 for status, _ in results)} of {len(results)} appends failed,",
        f"the slowest took {max(ms for _, ms in results):.0f} ms; elections in groups that it did not lead: {elected or 'none'}",
        flush=True,
    )
    print(f"the runs of one user: {check_runs(gateway, options.runs[-1]):.0f} ms", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, nargs="+", default=[200_000, 1_000_000, 3_000_000], help="ascending counts")
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1)
    parser.add_argument("--groups", type=int, default=8)
    parser.add_argument("--store", choices=["local", "none"], default="local", help="of one process; three take URSULA_NODE_STORE")
    parser.add_argument("--profile", type=Path, help="folder for a profile at each count; needs perf")
    parser.add_argument("--program", type=Path, default=URSULA)
    options = parser.parse_args()

    measure = one_process if options.nodes == 1 else three_nodes
    with launch(options.program, TARGET) as launcher:
        measure(options, launcher)


if __name__ == "__main__":
    main()
