"""Measures what pending timers cost, how late readers get their events, and how a burst of timers delays a writer.
The server is one process with default settings. Fails if a timer is refused, early, lost or repeated.
"""

import argparse
import contextlib
import dataclasses
import functools
import http.client
import io
import itertools
import json
import random
import socket
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

from runs import LINES, SENDERS, Options, answers, memory_samples, name
from upkeep import JOB_SECONDS_MAX, WRITERS, require, steady_writer, wait_for_job

from common import JSON, TARGET, URSULA, WAIT_SECONDS, Client, Launcher, conclude, cpu_seconds, launch, metric, wait_for

# A gateway answers the requests of a connection in turn, so only many connections fill the batches of the log.
CONNECTIONS = 256
PIPELINE = 32
READERS = 50
# The readers do not reconnect, so a round must end within the lifetime of an event stream.
WATCHED_MAX = 4000
DAY_SECONDS = 86_400
# Longer than the interval of offloads.
SETTLE_SECONDS = 6
QUIET_SECONDS_MAX = 60
IDLE_POLL_SECONDS = 0.1
LINE = (
    '{"stream":"%s","data":"asleep","producer":{"id":"agent","epoch":0,"seq":0},'
    '"create":{"attributes":{"status":"running"}}}\n'
)
PUT = (
    "PUT /default/__ds/timers/%s?id=sleep&key=%s HTTP/1.1\r\n"
    "Host: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
)


@dataclasses.dataclass(frozen=True)
class Cost:
    mebibytes: float
    cores: float


def timer_at(moment: float) -> str:
    return json.dumps({"at": datetime.fromtimestamp(moment, UTC).isoformat(timespec="milliseconds"), "data": "awake"})


def create(gateway: str, runs: range) -> None:
    client = Client(gateway)
    body = "".join(LINE % name(run) for run in runs)

    def is_stored() -> bool:
        results = client.send("POST", "/default/__ds/append", body, {"Content-Type": "application/x-ndjson"}).body
        require(b'"status":4' not in results, f"a run was refused: {results[:500]!r}")
        return b'"error"' not in results

    wait_for("the creation of runs", is_stored)


def is_accepted(connection: io.BufferedIOBase) -> bool:
    """Reads a response. False means that its request must be repeated."""
    status = connection.readline()
    if status.startswith(b"HTTP/1.1 20"):
        while connection.readline().strip():
            pass
        return True
    body = connection.read(int(http.client.parse_headers(connection).get("Content-Length", 0)))
    require(status.startswith(b"HTTP/1.1 503"), f"a timer was refused: {status!r} {body.decode()}")
    return False


def put_timers(gateway: str, count: int, moment: float) -> None:
    """Sets or replaces the timers of the first runs, with a key as the libraries do."""
    host, port = gateway.split(":")
    body = timer_at(moment)

    def send(runs: list[int]) -> bool:
        """Leaves only the runs whose requests must be repeated."""
        shares = [runs[number::CONNECTIONS] for number in range(CONNECTIONS)]
        runs.clear()
        for connection, share in zip(connections, shares):
            connection.write("".join(PUT % (name(run), moment, gateway, len(body), body) for run in share).encode())
            connection.flush()
        for connection, share in zip(connections, shares):
            runs.extend(run for run in share if not is_accepted(connection))
        return not runs

    with contextlib.ExitStack() as stack:
        connections = []
        for _ in range(CONNECTIONS):
            link = stack.enter_context(socket.create_connection((host, int(port)), WAIT_SECONDS))
            connections.append(stack.enter_context(link.makefile("rwb")))
        runs = iter(range(count))
        while batch := list(itertools.islice(runs, CONNECTIONS * PIPELINE)):
            wait_for("the setting of timers", functools.partial(send, batch))


def watch_timers(gateway: str, stream: str, count: int) -> list[float]:
    """Sets one timer after the other, and returns how many milliseconds late a live reader gets each event."""
    chance = random.Random(stream)
    client = Client(gateway)
    client.send("PUT", f"/default/{stream}", headers=JSON)
    late_ms = []
    with contextlib.closing(Client(gateway).connection) as reader:
        reader.request("GET", f"/default/{stream}?offset=-1&live=sse")
        events = reader.getresponse()
        for _ in range(count):
            due = round(time.time() + chance.uniform(0.2, 0.8), 3)
            client.send("PUT", f"/default/__ds/timers/{stream}?id=sleep", timer_at(due), JSON)
            while b"awake" not in (line := events.readline()):
                require(line and time.time() < due + WAIT_SECONDS, f"the reader of {stream} got no event")
            late_ms.append((time.time() - due) * 1000)
    return late_ms


class Benchmark:
    def __init__(self, options: Options, launcher: Launcher) -> None:
        self.options = options
        self.began = time.monotonic()
        self.are_goals_met = True
        self.timers_per_second = 0.0
        self.server = launcher.single(f"--data-dir={launcher.folder}/data")
        self.create_steady_streams()

    @property
    def gateway(self) -> str:
        return self.server.address

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:4.0f} s  {text}", flush=True)

    def create_steady_streams(self) -> None:
        steady = [f"/default/steady/{writer}" for writer in range(WRITERS)]
        wait_for("the server", lambda: all(answers(self.gateway, "PUT", path, JSON) for path in steady))

    def is_burst_over(self) -> bool:
        return metric(self.server.node_operations, "ursula_node_pending_timers") <= self.options.timers - self.options.due

    def cores(self, seconds: float) -> float:
        before = cpu_seconds(self.server.pid)
        time.sleep(seconds)
        return (cpu_seconds(self.server.pid) - before) / seconds

    def idle_cost(self) -> Cost:
        """First waits for offloads and merges."""
        time.sleep(SETTLE_SECONDS)
        if not any(self.cores(1) < 0.05 for _ in range(QUIET_SECONDS_MAX)):
            self.say("the server does not become quiet, so its cost is unreliable")
            self.are_goals_met = False
        with memory_samples(self.server) as memory:
            cores = self.cores(self.options.seconds)
        return Cost(statistics.median(memory), cores)

    def idle_costs(self) -> dict[str, Cost]:
        loaded = self.idle_cost()
        self.server.stop()
        self.server.start()
        self.create_steady_streams()
        return {"after the requests": loaded, "after a restart": self.idle_cost()}

    def set_timers(self, count: int, moment: float) -> None:
        began = time.monotonic()
        put_timers(self.gateway, count, moment)
        self.timers_per_second = count / (time.monotonic() - began)
        self.say(f"set {count:,} timers, {self.timers_per_second:,.0f} a second")

    def cost(self) -> None:
        runs = range(self.options.timers)
        with ThreadPoolExecutor(SENDERS) as senders:
            list(senders.map(lambda first: create(self.gateway, runs[first : first + LINES]), runs[::LINES]))
        self.say(f"created {len(runs):,} runs")
        without = self.idle_costs()
        self.set_timers(len(runs), time.time() + DAY_SECONDS)
        for state, cost in self.idle_costs().items():
            mebibytes = cost.mebibytes - without[state].mebibytes
            cores = cost.cores - without[state].cores
            self.say(
                f"idle {state}: {cost.mebibytes:.0f} MiB and {cost.cores:.3f} cores; "
                f"against no timers {mebibytes:+.0f} MiB (goal 50) and {cores:+.3f} cores (goal 0.01)"
            )
            self.are_goals_met &= mebibytes <= 50 and cores <= 0.01
        require(metric(self.server.node_operations, "ursula_node_pending_timers") == len(runs), "the number of timers is wrong")

    def lateness(self, number: int) -> None:
        def watch(reader: int) -> list[float]:
            count = len(range(reader, self.options.watched, READERS))
            return watch_timers(self.gateway, f"watched/{number}/{reader}", count)

        with ThreadPoolExecutor(READERS) as readers:
            late_ms = sorted(itertools.chain.from_iterable(readers.map(watch, range(READERS))))
        require(late_ms[0] >= 0, f"a timer was {-late_ms[0]:.1f} ms early")
        p99 = late_ms[len(late_ms) * 99 // 100]
        self.say(
            f"lateness of {len(late_ms):,} timers at their readers: p50 {statistics.median(late_ms):.1f} ms, "
            f"p99 {p99:.1f} ms (goal 100), slowest {late_ms[-1]:.0f} ms"
        )
        self.are_goals_met &= p99 <= 100

    def prepare_burst(self, lead_seconds: float) -> float:
        """Returns the moment of a burst, `lead_seconds` before it. It leaves the requests twice their expected time."""
        begin = time.time() + 2 * self.options.due / self.timers_per_second + 2 * SETTLE_SECONDS
        moment = begin + lead_seconds
        self.set_timers(self.options.due, moment)
        require(time.time() < begin, "setting the timers took too long: the machine is too busy")
        time.sleep(max(begin - time.time(), 0))
        return moment

    def idle_burst(self) -> None:
        moment = self.prepare_burst(0)
        while not self.is_burst_over():
            require(time.time() < moment + JOB_SECONDS_MAX, "the timers do not fire")
            time.sleep(IDLE_POLL_SECONDS)
        self.say(f"{self.options.due:,} timers due at once on an idle server fired within {time.time() - moment:.2f} s")

    def burst(self, number: int) -> None:
        due = self.options.due
        moment = self.prepare_burst(self.options.seconds)
        with steady_writer(self.gateway) as usual:
            time.sleep(moment - time.time() - 0.1)
        with steady_writer(self.gateway) as during:
            wait_for_job("the timers", self.is_burst_over)
            took = time.time() - moment
        ratio = during.p99() / usual.p99()
        self.say(
            f"{due:,} timers due at once fired within {took:.1f} s; {len(during.failures)} of {len(during.waits_ms):,} "
            f"other appends failed; p99 {during.p99():.1f} ms, usually {usual.p99():.1f} ({ratio:.1f} times, goal 3); "
            f"slowest {max(during.waits_ms):.0f} ms"
        )
        self.are_goals_met &= ratio <= 3 and not during.failures and not usual.failures
        client = Client(self.gateway)
        for run in range(0, due, due // 200 + 1):
            events = json.loads(client.send("GET", f"/default/{name(run)}").body)
            require(events == ["asleep"] + ["awake"] * 2 * number, f"run {run} has the events {events}")

    def run(self) -> None:
        self.cost()
        for number in range(1, self.options.rounds + 1):
            self.lateness(number)
            self.idle_burst()
            self.burst(number)
        conclude(self.are_goals_met)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--timers", type=int, default=1_000_000, help="streams, each with a pending timer")
    parser.add_argument("--due", type=int, default=100_000, help="how many of them are due at once")
    parser.add_argument("--watched", type=int, default=1000, help="timers whose lateness is measured")
    parser.add_argument("--rounds", type=int, default=1, help="of the lateness and the burst")
    parser.add_argument("--seconds", type=int, default=10, help="for each idle cost, and for the usual p99")
    parser.add_argument("--directory", type=Path, default=TARGET, help="where the data is, until the end")
    parser.add_argument("--program", type=Path, default=URSULA)
    options = parser.parse_args()
    if min(options.due, options.watched, options.seconds) < 1 or options.due > options.timers:
        parser.error("sizes must be positive, and --due at most --timers")
    if options.watched > WATCHED_MAX:
        parser.error(f"--watched must be at most {WATCHED_MAX}: use more --rounds")

    with launch(options.program, options.directory) as launcher:
        Benchmark(options, launcher).run()


if __name__ == "__main__":
    main()
