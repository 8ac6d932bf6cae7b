"""Measures how the upkeep of a big bucket delays a writer in another bucket, and what lists cost among many runs.
The server is one process with default settings. Fails if an outcome is wrong.
"""

import argparse
import contextlib
import dataclasses
import http.client
import itertools
import json
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from runs import EVENTS, Options, answers

from common import JSON, TARGET, URSULA, Client, Launcher, conclude, cpu_seconds, launch, metric, wait_for

SMALL = 10_000
# Each batch of `SMALL` runs has users of its own, so that a user has 20 runs at every size.
USERS_PER_BATCH = 500
LINES = 500
SENDERS = 4
DELETERS = 32
WRITERS = 16
APPENDS_PER_SECOND = 200
USUAL_SECONDS = 8
SETTLE_SECONDS = 4
LIST_SECONDS = 1.5
# Gauges are this late at most.
GAUGE_SECONDS = 1.5
JOB_SECONDS_MAX = 1800
LINE = (
    '{"stream":"%s","close":true,"data":' + EVENTS + ',"producer":{"id":"agent","epoch":0,"seq":0},'
    '"create":{%s"attributes":{"app":"app%d","status":"done","title":"Where is my parcel?","user":"u%d"}}}\n'
)
LISTS = {
    "the latest 20": "limit=20",
    "a user by prefix": "prefix=user/{user}/",
    "a user by prefix and status": "prefix=user/{user}/&where=/status=done",
    "a user by attribute": "where=/user=u{user}",
}


def user_of(run: int) -> int:
    """Users and names arrive in no order."""
    return (run // SMALL * USERS_PER_BATCH + run % USERS_PER_BATCH) * 0x9E3779B1 % 2**32


def name(run: int) -> str:
    return f"user/{user_of(run)}/{(run + 1) * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128:032x}"


def require(is_right: object, problem: str) -> None:
    if not is_right:
        raise SystemExit(problem)


def wait_for_job(what: str, is_done: Callable[[], bool]) -> None:
    """Asks seldom, because a scrape costs the server time."""
    deadline = time.monotonic() + JOB_SECONDS_MAX
    while not is_done():
        require(time.monotonic() < deadline, f"waited in vain for {what}")
        time.sleep(0.5)


def create(client: Client, runs: range, lifetime: str = "") -> None:
    """One request, which producers make safe to repeat. Results are parsed only if one is an error."""
    body = "".join([LINE % (name(run), lifetime, run % 3, user_of(run)) for run in runs])

    def is_stored() -> bool:
        results = client.send("POST", "/big/__ds/append", body, {"Content-Type": "application/x-ndjson"}).body
        if b'"error"' not in results:
            return results.count(b'"line"') == len(runs)
        for result in map(json.loads, results.splitlines()):
            require(not 300 <= result["status"] < 500, f"a run was refused: {result}")
        return False

    wait_for("the creation of runs", is_stored)


@contextlib.contextmanager
def in_background(work: Callable[[int, threading.Event], None], threads: int) -> Iterator[None]:
    """Each thread gets its number, and the event that ends it."""
    done = threading.Event()
    with ThreadPoolExecutor(threads) as pool:
        results = pool.map(work, range(threads), itertools.repeat(done))
        try:
            yield
        finally:
            done.set()
        list(results)


@dataclasses.dataclass
class Appends:
    waits_ms: list[float] = dataclasses.field(default_factory=list)
    failures: list[str] = dataclasses.field(default_factory=list)

    def p99(self) -> float:
        return sorted(self.waits_ms)[len(self.waits_ms) * 99 // 100]


@contextlib.contextmanager
def steady_writer(gateway: str) -> Iterator[Appends]:
    """A wait counts from when the append was due, so a stall delays all appends of its time, and not just one."""
    appends = Appends()

    def write(writer: int, done: threading.Event) -> None:
        client = Client(gateway)
        due = time.monotonic() + writer / APPENDS_PER_SECOND
        while not done.wait(due - time.monotonic()):
            try:
                response = client.attempt("POST", f"/default/steady/{writer}", '{"delta":"token"}', JSON)
                if response.status >= 300:
                    appends.failures.append(response.body.decode())
            except (OSError, http.client.HTTPException) as error:
                appends.failures.append(repr(error))
                client = Client(gateway)
            appends.waits_ms.append((time.monotonic() - due) * 1000)
            due += WRITERS / APPENDS_PER_SECOND
        # Appends that are overdue at the end have waited at least until now.
        while due < time.monotonic():
            appends.waits_ms.append((time.monotonic() - due) * 1000)
            due += WRITERS / APPENDS_PER_SECOND

    with in_background(write, WRITERS):
        yield appends


class Benchmark:
    def __init__(self, options: Options, launcher: Launcher) -> None:
        self.options = options
        self.launcher = launcher
        self.server = launcher.single(f"--data-dir={launcher.folder}/data")
        self.gateway = self.server.address
        self.began = time.monotonic()
        # The runs that never expire have the numbers below this one.
        self.created = 0
        self.are_goals_met = True

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:4.0f} s  {text}", flush=True)

    def distrust(self, reason: str) -> None:
        self.say(f"this figure is unreliable, and meets no goal: {reason}")
        self.are_goals_met = False

    def gauge(self, name: str) -> int:
        return int(metric(self.server.node_operations, f"ursula_node_{name}"))

    def get(self, path: str) -> Any:
        return json.loads(Client(self.gateway).send("GET", path).body)

    def configure(self, headers: dict[str, str]) -> None:
        def is_accepted() -> bool:
            response = Client(self.gateway).attempt("PATCH", "/big", headers=headers)
            require(not 300 <= response.status < 500, response.body.decode())
            if response.status >= 500:
                self.say(f"the change is repeated after {response.body.decode()}")
            return response.status < 300

        wait_for_job("the setting", is_accepted)
        time.sleep(GAUGE_SECONDS)
        wait_for_job("the upkeep", lambda: self.gauge("upkeep_jobs") == 0)

    def check_sample(self, runs: range, status: int) -> None:
        client = Client(self.gateway)
        for run in runs[:: len(runs) // 200 + 1]:
            response = client.attempt("GET", f"/big/{name(run)}")
            require(response.status == status, f"run {run} has the status {response.status}, not {status}")
            require(status != 200 or response.body.decode() == EVENTS, f"run {run} has other events")

    def fill(self, runs: range, lifetime: str = "", deadline: float = float("inf")) -> range:
        """Returns the runs that were created until the deadline."""
        began = time.monotonic()
        starts = iter(range(0, len(runs), LINES))

        def send(_: int) -> None:
            client = Client(self.gateway)
            while time.time() < deadline and (first := next(starts, None)) is not None:
                create(client, runs[first : first + LINES], lifetime)

        with ThreadPoolExecutor(SENDERS) as senders:
            list(senders.map(send, range(SENDERS)))
        created = runs[: next(starts, len(runs))]
        if created:
            self.say(f"created {len(created):,} runs, {len(created) / (time.monotonic() - began):,.0f} a second")
        return created

    def grow_to(self, count: int, deadline: float = float("inf")) -> None:
        self.created += len(self.fill(range(self.created, count), deadline=deadline))

    @contextlib.contextmanager
    def job(self, title: str) -> Iterator[int]:
        """Compares the writer during the block with the writer just before. Yields the number of all streams."""
        time.sleep(SETTLE_SECONDS)
        streams = self.gauge("streams")
        with steady_writer(self.gateway) as usual:
            time.sleep(USUAL_SECONDS)
        began = time.monotonic()
        with steady_writer(self.gateway) as during:
            yield streams
        ratio = during.p99() / usual.p99()
        self.say(
            f"{title} among {streams:,} streams: {time.monotonic() - began:.0f} s; "
            f"{len(during.failures)} of {len(during.waits_ms):,} appends failed; p99 {during.p99():.1f} ms, "
            f"usually {usual.p99():.1f} ({ratio:.1f} times, goal 3); slowest {max(during.waits_ms):.0f} ms"
        )
        if usual.p99() > 1000 * WRITERS / APPENDS_PER_SECOND:
            self.distrust("the writer fell behind even before the job")
        for failure in set(usual.failures + during.failures):
            self.say(f"an append failed with {failure}")
        self.are_goals_met &= ratio <= 3 and not during.failures

    def list_costs(self, state: str) -> dict[str, float]:
        """Milliseconds of the server's CPU for each list, without what the server uses anyway."""
        before = cpu_seconds(self.server.pid)
        time.sleep(LIST_SECONDS)
        other_cores = (cpu_seconds(self.server.pid) - before) / LIST_SECONDS
        client = Client(self.gateway)
        costs = {}
        for title, query in LISTS.items():
            before = cpu_seconds(self.server.pid)
            began = time.monotonic()
            count = 0
            while time.monotonic() < began + LIST_SECONDS:
                self.list_once(client, query, count % USERS_PER_BATCH)
                count += 1
            own_seconds = cpu_seconds(self.server.pid) - before - other_cores * (time.monotonic() - began)
            costs[f"{title}, {state}"] = own_seconds / count * 1000
        figures = ", ".join(f"{ms:.2f}" for ms in costs.values())
        self.say(f"lists among {self.created:,} runs, {state}, beside {other_cores:.2f} cores: {figures} ms of CPU")
        if other_cores > 0.25 or min(costs.values()) <= 0:
            self.distrust("other work of the server hides the cost of lists")
        return costs

    def list_once(self, client: Client, query: str, run: int) -> None:
        is_of_user = "{user}" in query
        path = f"/big?list&order=recent&{query.format(user=user_of(run))}"
        names: set[str] = set()
        after = ""
        while is_of_user or len(names) < 20:
            page = json.loads(client.send("GET", path + after).body)
            names |= {stream["name"] for stream in page["streams"]}
            if "next" not in page:
                break
            after = f"&after={page['next']}"
        require(len(names) >= 20, f"{path} lacks runs")
        require(not is_of_user or names == set(map(name, range(run, SMALL, USERS_PER_BATCH))), f"{path} has other runs")

    def lists(self) -> dict[str, float]:
        def create_steadily(_: int, done: threading.Event) -> None:
            """500 runs a second."""
            client = Client(self.gateway)
            due = time.monotonic()
            while not done.wait(due - time.monotonic()):
                create(client, range(self.created, self.created + 25))
                self.created += 25
                due += 0.05

        self.wait_for_quiet()
        idle = self.list_costs("idle")
        with in_background(create_steadily, 1):
            return idle | self.list_costs("while runs are created")

    def wait_for_quiet(self) -> None:
        """Offloads and merges follow a fill. Waits for them, but at most half a minute."""
        for _ in range(30):
            before = cpu_seconds(self.server.pid)
            time.sleep(1)
            if cpu_seconds(self.server.pid) - before < 0.1:
                return

    def expiry(self, seconds_to_fill: float) -> None:
        """The moment is fixed before these runs exist. Other runs are created in the time that is left."""
        moment = int(time.time() + 1.6 * seconds_to_fill + 3 * SETTLE_SECONDS + USUAL_SECONDS)
        lifetime = f'"expires_at":"{datetime.fromtimestamp(moment, UTC).isoformat()}",'
        begin = moment - SETTLE_SECONDS - USUAL_SECONDS
        deadline = begin - SETTLE_SECONDS
        first = 10 * self.options.runs
        expiring = self.fill(range(first, first + self.options.runs // 3), lifetime, deadline)
        self.grow_to(self.options.runs, deadline)
        time.sleep(max(begin - time.time(), 0))
        with self.job(f"the expiry of {len(expiring):,} runs") as streams:
            wait_for_job("the expiry", lambda: self.gauge("streams") <= streams - len(expiring))
        require(self.gauge("streams") == streams - len(expiring), "other streams have expired, too")
        self.check_sample(expiring, 404)

    def quota(self) -> None:
        with self.job("a first quota"):
            self.configure({"Bucket-Max-Streams": str(2 * self.created), "Bucket-Max-Bytes": str(1 << 40)})
            # Every group has counted when it accepts new runs.
            create(Client(self.gateway), range(self.created, self.created + 64))
            self.created += 64
        self.configure({"Bucket-Max-Streams": str(self.created)})
        response = Client(self.gateway).attempt("PUT", "/big/beyond")
        require(response.status == 429, f"a stream beyond the quota got the status {response.status}")
        self.configure({"Bucket-Max-Streams": "none", "Bucket-Max-Bytes": "none"})

    def keep_deleted(self) -> None:
        deleted = range(1, self.options.runs, 30)

        def delete(deleter: int) -> None:
            client = Client(self.gateway)
            for run in deleted[deleter::DELETERS]:
                client.send("DELETE", f"/big/{name(run)}")

        with ThreadPoolExecutor(DELETERS) as deleters:
            list(deleters.map(delete, range(DELETERS)))
        with self.job(f"a change of Bucket-Keep-Deleted with {len(deleted):,} kept"):
            self.configure({"Bucket-Keep-Deleted": "172800"})
        require(self.gauge("kept_streams") == len(deleted), "the number of kept streams is wrong")
        for run in deleted[:: len(deleted) // 50 + 1]:
            (kept,) = self.get(f"/big/__ds/deleted?prefix={name(run)}")["streams"]
            kept_for = datetime.fromisoformat(kept["kept_until"][:19]) - datetime.fromisoformat(kept["deleted_at"][:19])
            require(kept_for.days == 2, f"run {run} is kept for {kept_for}")

    def erasure(self) -> None:
        erased = range(0, self.created, 3)
        command = [self.options.program, "stream", "erase", "--where", "/app=app0"]
        command += ["--url", self.server.url, "--bucket", "big"]
        with self.job(f"the erasure of {len(erased):,} runs") as streams:
            first = self.launcher.start("erasure", command).child
            threshold = streams - len(erased) // 10
            wait_for_job("the erasure", lambda: first.poll() is not None or self.gauge("streams") <= threshold)
            first.send_signal(signal.SIGINT)
            require(first.wait() in (0, 130), f"the erasure has failed with {first.returncode}")
            self.say("the erasure is interrupted" if first.returncode else "the erasure ended before its interruption")
            second = subprocess.run(command, capture_output=True, text=True, timeout=JOB_SECONDS_MAX)
            require(second.returncode == 0, second.stderr)
        wait_for("the right number of streams", lambda: self.gauge("streams") == streams - len(erased))
        self.check_sample(erased, 404)
        self.check_sample(range(2, self.created, 3), 200)

    def run(self) -> None:
        wait_for("the bucket", lambda: answers(self.gateway, "PUT", "/big", {"Bucket-Keep-Deleted": "86400"}))
        for writer in range(WRITERS):
            Client(self.gateway).send("PUT", f"/default/steady/{writer}", headers=JSON)

        self.grow_to(SMALL)
        small = self.lists()
        self.grow_to(self.options.runs // 3)
        began = time.monotonic()
        self.grow_to(self.created + self.options.runs // 3)
        self.expiry(time.monotonic() - began)
        self.grow_to(self.options.runs)
        for title, ms in self.lists().items():
            self.say(f"{title}: {ms:.2f} ms of CPU, {small[title]:.2f} among {SMALL:,} runs (goal: at most twice)")
            self.are_goals_met &= ms <= 2 * small[title]
        self.quota()
        self.keep_deleted()
        self.erasure()
        conclude(self.are_goals_met)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=3_000_000)
    parser.add_argument("--directory", type=Path, default=TARGET, help="where the data is, until the end")
    parser.add_argument("--program", type=Path, default=URSULA)
    options = parser.parse_args()
    if options.runs < SMALL:
        parser.error(f"--runs must be at least {SMALL}")

    with launch(options.program, options.directory) as launcher:
        Benchmark(options, launcher).run()


if __name__ == "__main__":
    main()
