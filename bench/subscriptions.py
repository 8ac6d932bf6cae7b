"""Measures one subscription on a storage node and a gateway. Fails if a message is lost or repeated."""

import argparse
import contextlib
import json
import os
import random
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from server import JSON, ROOT, TARGET, WAIT_SECONDS, Client, Server, conclude, serve, ursula, wait_for

sys.path.insert(0, str(ROOT / "clients/python"))
from ursula_client import Event, Ursula  # noqa: E402

SUBSCRIPTION = "/default/__ds/subscriptions/runs"
PARTS = 10
GROWTH_MAX = 1.5
MEMORY_GROWTH_MIB_MAX = 100
REQUESTS_MAX = 6
FEW_CHATS = 1000
LINES_MAX = 1000
CLAIMS_MAX = 256


def process_folder(tier: str) -> Path:
    """The folder in /proc of the child that runs this tier."""
    children = Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()
    folders = [Path("/proc", child) for child in children]
    return next(folder for folder in folders if tier in (folder / "cmdline").read_text().split("\0"))


def server_seconds() -> float:
    """The CPU time of the storage node and the gateway, without that of an object store."""
    ticks = 0
    for tier in ("storage-node", "gateway"):
        fields = (process_folder(tier) / "stat").read_text().rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def gateway_mib(field: str) -> float:
    status = (process_folder("gateway") / "status").read_text()
    return int(status.partition(f"{field}:")[2].split()[0]) / 1024


class Runs:
    """Creates streams with one message each, closes them, and waits for the worker."""

    def __init__(self, address: str, at_once: int) -> None:
        self.client, self.at_once = Client(address), at_once
        self.client.send("PUT", "/default/wakes", headers=JSON)
        self.client.send("PUT", SUBSCRIPTION, json.dumps({"type": "pull-wake", "pattern": "run/*", "wake_stream": "wakes"}))
        self.seen: set[int] = set()
        self.repeated = 0
        self.handled = threading.Semaphore(0)
        worker = Ursula(f"http://{address}").subscription("runs")
        threading.Thread(target=worker.work, args=[self.handle], daemon=True).start()

    def handle(self, event: Event) -> None:
        if event.data in self.seen:
            self.repeated += 1
        else:
            self.seen.add(event.data)
            self.handled.release()

    def run(self, numbers: range) -> float:
        """Returns the CPU time for each message, in milliseconds."""
        before = server_seconds()
        for first in range(0, len(numbers), self.at_once):
            batch = numbers[first : first + self.at_once]
            for number in batch:
                self.client.send("PUT", f"/default/run/{number}", str(number), {**JSON, "Stream-Closed": "true"})
            if not all(self.handled.acquire(timeout=WAIT_SECONDS) for _ in batch):
                raise SystemExit(f"the worker did not get all messages up to {batch[-1]}")
        return (server_seconds() - before) * 1000 / len(numbers)


class Chats:
    """Appends to open streams, and works with plain requests, which cost the client little."""

    def __init__(self, server: Server) -> None:
        self.client = Client(server.gateway)
        # The message of each stream with work, and the offset after it.
        self.pending: dict[str, tuple[int, str]] = {}

    def subscribe(self) -> None:
        settings = {"type": "pull-wake", "pattern": "chat/*", "wake_stream": "wakes", "leases": "stream"}
        self.client.send("PUT", "/default/wakes", headers=JSON)
        self.client.send("PUT", SUBSCRIPTION, json.dumps({**settings, "lease_ttl_ms": 600_000}))

    def append(self, numbers: range | list[int]) -> None:
        """Appends a message to each of these chats, and creates the missing ones."""
        for first in range(0, len(numbers), LINES_MAX):
            message = random.getrandbits(48)
            names = [f"chat/{number}" for number in numbers[first : first + LINES_MAX]]
            lines = "\n".join(f'{{"stream":"{name}","data":{message},"create":{{}}}}' for name in names)
            response = self.client.send("POST", "/default/__ds/append", lines, {"Content-Type": "application/x-ndjson"})
            for name, line in zip(names, response.body.splitlines(), strict=True):
                result = json.loads(line)
                if "error" in result:
                    raise SystemExit(f"{name}: {result}")
                self.pending[name] = (message, result["next_offset"])

    def claim(self) -> list[Any] | None:
        """Returns None if the server is not ready to answer."""
        body = json.dumps({"worker": "bench", "pending_only": True, "max_streams": CLAIMS_MAX})
        response = self.client.attempt("POST", f"{SUBSCRIPTION}/claim", body)
        answer = json.loads(response.body)
        if response.status == 200:
            return [answer, *answer.get("further", [])]
        if response.status == 503:
            print(f"a claim is retried: {answer}", flush=True)
            time.sleep(1)
            return None
        if answer["error"]["code"] != "NO_PENDING_WORK":
            raise SystemExit(f"claim: {answer}")
        return []

    def handle(self, claim: Any, reads: bool) -> dict[str, Any]:
        """Checks that a claim has just the pending message of its stream. Returns the end of its lease."""
        [link] = claim["streams"]
        message, tail = self.pending.pop(link["path"], (None, None))
        if link["tail_offset"] != tail:
            raise SystemExit(f"a claim has {link}, but the pending message ends at {tail}")
        if reads:
            found = json.loads(self.client.send("GET", f"/default/{link['path']}?offset={link['acked_offset']}").body)
            if found != [message]:
                raise SystemExit(f"a claim has {link} with {found}, but only {message} is pending")
        lease = {name: claim[name] for name in ("token", "wake_id", "generation")}
        return {**lease, "acks": [{"stream": link["path"], "offset": tail}], "done": True}

    def drain(self, reads: bool = True) -> None:
        progress = time.monotonic()
        while self.pending:
            if claims := self.claim():
                body = json.dumps({"leases": [self.handle(claim, reads) for claim in claims]})
                for result in json.loads(self.client.send("POST", f"{SUBSCRIPTION}/renew", body).body)["leases"]:
                    if "error" in result:
                        raise SystemExit(f"renew: {result}")
                progress = time.monotonic()
            elif time.monotonic() - progress > WAIT_SECONDS:
                raise SystemExit(f"{len(self.pending)} messages did not arrive, such as that of {min(self.pending)}")
            else:
                self.client.attempt("POST", f"{SUBSCRIPTION}/wait", "{}")

    def is_idle(self) -> bool:
        """Whether the server knows that no stream has work. Fails if it offers a message again."""
        description = json.loads(self.client.attempt("GET", f"{SUBSCRIPTION}?pending_only=true").body)
        claims = self.claim()
        if claims:
            raise SystemExit(f"a processed chat has work: {claims[0]['streams']}")
        return claims is not None and not description.get("has_backlog") and description.get("status") == "active"

    def fill(self, numbers: range) -> None:
        """Creates processed chats."""
        began = time.monotonic()
        for first in range(0, len(numbers), LINES_MAX):
            part = numbers[first : first + LINES_MAX]
            self.append(part)
            self.drain(reads=False)
            if part.stop % 50_000 == 0 or part.stop == numbers.stop:
                print(f"{part.stop} chats after {time.monotonic() - began:.0f} s", flush=True)

    def converse(self, label: str, chats: int, arguments: argparse.Namespace) -> float:
        """Sends messages to random chats. Returns the CPU time for each, in milliseconds."""
        began = time.monotonic()
        before = server_seconds()
        for first in range(0, arguments.messages, arguments.at_once):
            self.append(random.sample(range(chats), min(arguments.at_once, arguments.messages - first)))
            self.drain()
        cost = (server_seconds() - before) * 1000 / arguments.messages
        wait_for("an idle subscription", self.is_idle)
        print(f"{label}: {arguments.messages} messages handled once in {time.monotonic() - began:.1f} s")
        report_costs(cost)
        return cost

    def rest(self, seconds: float) -> None:
        """Lets the chats become idle, and the server finish what their creation has caused."""
        self.client.connection.close()
        time.sleep(seconds)


def report_costs(cpu_ms: float) -> None:
    memory = f"{gateway_mib('VmRSS'):.0f} MiB, at most {gateway_mib('VmHWM'):.0f}"
    print(f"  {cpu_ms:.3f} ms of CPU for each; the gateway has {memory}", flush=True)


@contextlib.contextmanager
def object_store(folder: Path, program: Path) -> Iterator[list[str]]:
    """Runs moto with the bucket `bench`, and yields the flags for it. The store of a cluster cannot be a directory."""
    if not program.exists():
        raise SystemExit(f"{program} is missing: run .ci/scripts, which installs it, or pass --moto")
    os.environ.update(AWS_ACCESS_KEY_ID="bench", AWS_SECRET_ACCESS_KEY="bench", AWS_EC2_METADATA_DISABLED="true")
    log = folder / "moto.log"
    command = [str(program), "--host", "127.0.0.1", "--port", "0"]
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as child:
        try:
            addresses = lambda: re.findall(r"Running on http://([\d.:]+)", log.read_text())
            wait_for("moto", addresses)
            address = addresses()[0]
            Client(address).send("PUT", "/bench")
            yield ["--store-endpoint", f"http://{address}", "--store-region", "us-east-1", "--store-path-style", "true"]
        finally:
            child.terminate()


def compare_sizes(server: Server, arguments: argparse.Namespace) -> bool:
    """Returns whether many chats meet the goals for CPU time and memory."""
    chats = Chats(server)
    chats.subscribe()
    costs = []
    memory = []
    for numbers in (range(FEW_CHATS), range(FEW_CHATS, arguments.streams)):
        chats.fill(numbers)
        chats.rest(arguments.rest)
        costs.append(chats.converse(f"{numbers.stop} chats", numbers.stop, arguments))
        memory.append(gateway_mib("VmRSS"))
    growth = costs[1] / max(costs[0], 1e-9)
    more_mib = memory[1] - memory[0]
    print(f"{growth:.2f} times the CPU, goal {GROWTH_MAX}; {more_mib:.0f} MiB more, goal {MEMORY_GROWTH_MIB_MAX}")
    return growth <= GROWTH_MAX and more_mib <= MEMORY_GROWTH_MIB_MAX


def measure_chats(folder: Path, arguments: argparse.Namespace) -> int:
    with object_store(folder, arguments.moto) as flags:
        start = lambda name: serve(folder / name, "--store", f"s3://bench/{name}", *flags)
        with start("old") as server:
            are_goals_met = compare_sizes(server, arguments)
        with start("old") as server:
            Chats(server).converse("after a restart", arguments.streams, arguments)
            # Returns when the store has every acknowledgement.
            ursula("cluster", "stop-writes", "--address", server.node)
        with start("new") as server:
            ursula("restore", "--from", "s3://bench/old", "--store", "s3://bench/new", "--address", server.node, *flags)
            Chats(server).converse("after a restore", arguments.streams, arguments)
    conclude(are_goals_met)
    return 0


def measure_backlog(folder: Path, arguments: argparse.Namespace) -> int:
    with serve(folder / "node") as server:
        chats = Chats(server)
        chats.subscribe()
        chats.append(range(arguments.streams))
        began = time.monotonic()
        before = server_seconds()
        chats.drain()
        seconds = time.monotonic() - began
        cost = (server_seconds() - before) * 1000 / arguments.streams
        wait_for("an idle subscription", chats.is_idle)
        print(f"{arguments.streams} jobs handled once in {seconds:.1f} s: {arguments.streams / seconds:.0f} a second")
        report_costs(cost)
    return 0


@contextlib.contextmanager
def counting_proxy(server: Server) -> Iterator[str]:
    """Yields the address of a proxy for the gateway."""
    command = [sys.executable, str(ROOT / "clients/testing/faulty_proxy.py"), "--server", f"http://{server.gateway}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as child:
        try:
            assert child.stdout
            yield child.stdout.readline().strip().removeprefix("http://")
        finally:
            child.terminate()


def measure_requests(folder: Path, arguments: argparse.Namespace) -> int:
    handled: list[Event] = []
    stop = threading.Event()
    with serve(folder / "node") as server, counting_proxy(server) as proxy, contextlib.ExitStack() as workers:
        chats = Chats(server)
        chats.subscribe()
        for _ in range(arguments.workers):
            subscription = Ursula(f"http://{proxy}").subscription("runs")
            thread = threading.Thread(target=subscription.work, args=[handled.append], kwargs={"stop": stop})
            thread.start()
            workers.callback(thread.join)
            workers.callback(stop.set)
        control = Client(proxy)
        log = lambda: json.loads(control.send("GET", "/_faults").body)
        waits = lambda: sum(each["path"].endswith("/wait") and "status" not in each for each in log()["requests"])
        wait_for("idle workers", lambda: waits() >= arguments.workers)
        before = log()["counts"]["requests"]
        for number in range(arguments.streams):
            chats.append([number])
            wait_for("a job", lambda: len(handled) >= len(chats.pending))
            chats.rest(0.05)
        requests = (log()["counts"]["requests"] - before) / arguments.streams
    print(f"{requests:.2f} requests for each job with {arguments.workers} idle workers, goal {REQUESTS_MAX}")
    if [event.stream for event in handled] != list(chats.pending):
        raise SystemExit("a job was lost or repeated")
    conclude(requests <= REQUESTS_MAX)
    return 0


def measure_runs(folder: Path, arguments: argparse.Namespace) -> int:
    with serve(folder / "node") as server:
        runs, costs = Runs(server.gateway, arguments.at_once), []
        for part in range(PARTS):
            numbers = range(arguments.streams * part // PARTS, arguments.streams * (part + 1) // PARTS)
            costs.append(runs.run(numbers))
            print(f"streams {numbers.start:>7} to {numbers.stop:>7}: {costs[-1]:.3f} ms of CPU for each message", flush=True)
        status = json.loads(runs.client.send("GET", SUBSCRIPTION).body)["status"]
    growth = costs[-1] / max(costs[0], 1e-9)
    print(f"beginning {costs[0]:.3f} ms, end {costs[-1]:.3f} ms: {growth:.2f} times, goal {GROWTH_MAX}{': MISSED' * (growth > GROWTH_MAX)}")
    print(f"{runs.repeated} messages repeated, status {status}")
    return int(runs.repeated > 0 or status != "active")


# Each load with its default and its least number of streams.
LOADS = {
    "runs": (measure_runs, 200_000, PARTS),
    "chats": (measure_chats, 1_000_000, FEW_CHATS),
    "backlog": (measure_backlog, 200_000, 1),
    "requests": (measure_requests, 200, 1),
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("load", nargs="?", choices=LOADS, default="runs", help="see bench/README.md")
    parser.add_argument("--streams", type=int)
    parser.add_argument("--at-once", type=int, default=8, help="runs, chats: streams that wait for the worker at a time")
    parser.add_argument("--messages", type=int, default=5000, help="chats: messages in each measurement")
    parser.add_argument("--rest", type=float, default=30, help="chats: seconds between the last new chat and a measurement")
    parser.add_argument("--moto", type=Path, default=TARGET / "python/bin/moto_server", help="chats: the S3 server")
    parser.add_argument("--workers", type=int, default=16, help="requests: idle workers")
    arguments = parser.parse_args()
    measure, streams_default, streams_min = LOADS[arguments.load]
    if arguments.streams is None:
        arguments.streams = streams_default
    if arguments.streams < streams_min:
        parser.error(f"--streams must be at least {streams_min}")
    if min(arguments.at_once, arguments.messages, arguments.workers) < 1 or arguments.rest < 0:
        parser.error("--at-once, --messages and --workers must be at least 1, and --rest at least 0")
    if arguments.load == "chats" and arguments.at_once > FEW_CHATS:
        parser.error(f"--at-once must be at most {FEW_CHATS}")
    with tempfile.TemporaryDirectory() as folder:
        return measure(Path(folder), arguments)


if __name__ == "__main__":
    sys.exit(main())
