"""The runs of the guide on compose.yaml, with TLS, short-lived tokens, traces, expiry and the loss of a zone."""

import asyncio
import contextlib
import itertools
import json
import time
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from ursula_client import AsyncStream, AsyncUrsula, NotFoundError, UrsulaError
from workers.api import CLOCK_ALLOWANCE_SECONDS
from workers.waiting import same, until

from .backend import RUNS_BUCKET, TOKEN_SECONDS, TRACES_BUCKET, Backend
from .checker import Run, check_all
from .deployment import LEASE_SECONDS, REST_SECONDS, URL, Deployment, judge, start_lasting_programs, together
from .driver import PLANS, User
from .faults import check_coverage
from .fleet import Fleet
from .monitor import SAMPLE_SECONDS, query
from .project import LANGUAGES, Buttons, Project, Settings
from .traces import Recorder

# Less than the loss of the zone in a test of 30 minutes, so no run can wait for its return.
RUN_SECONDS_MAX = 150
# Reads renew a lifetime only once a second. A worker can read a run after the test has, when it wakes from a freeze.
EXPIRY_EARLY_SECONDS = 2
EXPIRY_LATE_SECONDS = 60
STREAMS = "sum by (instance) (ursula_node_streams)"
# The wake stream, and internal ones such as the state of the subscription.
STREAMS_LEFT_MAX = 10


@dataclass(frozen=True)
class Load:
    seconds: int
    runs_per_second: float
    lifetime_seconds: int
    seed: int


class Application:
    def __init__(self, project: Project, backend: Backend, settings: Settings, load: Load) -> None:
        assert settings.ca_file
        self._project = project
        self._backend = backend
        self._settings = settings
        self._load = load
        connect = partial(AsyncUrsula, URL, tls=settings.ca_file)
        self._reader = connect(bucket=RUNS_BUCKET, token=partial(backend.token, "follow"))
        self._operator = connect(bucket=RUNS_BUCKET, token=partial(backend.token, "operator"))
        self._traces = connect(bucket=TRACES_BUCKET, token=partial(backend.token, "operator"))
        self._forgetful_reader = connect(bucket=RUNS_BUCKET, token=backend.token("follow"))
        self._recorder = Recorder(URL, settings.ca_file, backend)
        self._fleet = Fleet(project, settings, load.seed, REST_SECONDS)
        self._runs: list[Run] = []
        self._lifetimes: list[float] = []

    async def run(self) -> None:
        for client in (self._operator, self._traces):
            await client.create_bucket(default_ttl=self._load.lifetime_seconds)
        self._programs = await start_lasting_programs(self._project, "worker", "press", "follow")
        fetches = self._backend.fetches
        await until("the programs to start", lambda: min(fetches["worker"], fetches["follow"]) >= len(LANGUAGES))
        self._deployment = Deployment(self._project, self._programs, self._load.seconds)
        await together(
            self._play_all(),
            self._deployment.run(self._fleet, self._progress),
            self._check_token_expires(),
        )

    async def judge(self) -> None:
        verdicts: dict[str, Callable[[], object]] = {
            "every run has ended rightly": self._check_runs,
            "runs have ended all the time": self._check_progress,
            "the readers of all runs have every event once and in order": self._check_followers,
            "the oldest workers still get work": self._check_workers,
            "runs and traces have expired, and no node keeps them": self._check_expiry,
            "only the lost zone has restarted": self._deployment.check_restarts,
            "memory is level": self._deployment.memory.check,
            "no alert remains": self._deployment.check_alerts,
        }
        await judge(verdicts)

    async def _play_all(self) -> None:
        buttons = [Buttons(self._project, self._programs[f"press {language}"]) for language in LANGUAGES]

        async def play(number: int, plan: str) -> None:
            await asyncio.sleep(number / self._load.runs_per_second)
            run = Run(f"runs/{number}-{plan}", plan)
            self._runs.append(run)
            # Faults seek busy workers, so they would use up all attempts of the last few runs.
            self._fleet.has_faults = number < count - 1
            # Each plan gets the buttons of both languages.
            language = number // len(PLANS) % len(buttons)
            await self._play(User(run, self._reader, buttons[language], self._settings))

        count = int(self._load.seconds * self._load.runs_per_second)
        await together(*map(play, range(count), itertools.cycle(PLANS)))
        self._fleet.is_needed = False

    async def _play(self, user: User) -> None:
        """The whole life of a run and of its trace."""
        run = user.run
        both = together(user.play(self._project), self._recorder.record(user))
        try:
            _, trace = await asyncio.wait_for(both, RUN_SECONDS_MAX)
        except TimeoutError:
            history = [f"{event.time} {event.data}" for event in run.events]
            raise AssertionError("\n".join([f"{run.name} has not ended", *history])) from None
        read_at = time.time()
        stored = [(event.next, event.data) async for event in user.stream.read()]
        same(f"the stored events of {run.name}", stored, [(event.next, event.data) for event in run.events])
        stream = self._traces.stream(trace.name)
        trace_read_at = await trace.check(stream)
        await together(self._until_expired(user.stream, read_at), self._until_expired(stream, trace_read_at))

    async def _until_expired(self, stream: AsyncStream, read_at: float) -> None:
        lifetime = self._load.lifetime_seconds
        earliest = lifetime - EXPIRY_EARLY_SECONDS
        await asyncio.sleep(read_at + earliest - 2 - time.time())
        with contextlib.suppress(NotFoundError):
            # HEAD does not renew the lifetime.
            while await stream.info():
                assert time.time() < read_at + lifetime + EXPIRY_LATE_SECONDS, f"{stream.name} does not expire"
                await asyncio.sleep(3)
        age = time.time() - read_at
        assert age >= earliest, f"{stream.name} is gone {age:.1f} s after its last read"
        self._lifetimes.append(age)

    async def _progress(self) -> str:
        ended = sum(bool(run.find("RUN_FINISHED")) for run in self._runs)
        streams = max((await query(STREAMS)).values())
        return f"{ended} of {len(self._runs)} runs have ended, {streams:.0f} streams exist, {len(self._lifetimes)} have expired"

    async def _check_token_expires(self) -> None:
        """Otherwise the programs would pass without renewing theirs."""
        await asyncio.sleep(TOKEN_SECONDS + CLOCK_ALLOWANCE_SECONDS + 2)
        try:
            await self._forgetful_reader.folders("runs/")
        except UrsulaError as error:
            same("the error of an old token", error.code, "token_expired")
        else:
            raise AssertionError("an old token is accepted")

    def _check_runs(self) -> None:
        counts = check_all(self._runs, self._project.folder, self._fleet.freezes, self._settings)
        counts.update(self._fleet.faults)
        counts.update({f"tokens for {program}": number for program, number in self._backend.fetches.items()})
        for name, number in sorted(counts.items()):
            print(f"{number:7} {name}")
        check_coverage(counts)

    def _check_progress(self) -> None:
        # A stop needs no worker.
        endings = [run.events[-1].time for run in self._runs if run.status != "stopped"]
        self._deployment.check_progress([ending.timestamp() for ending in endings if ending])

    def _check_followers(self) -> None:
        for language in LANGUAGES:
            followed = defaultdict(list)
            for line in (self._project.folder / f"followed-{language}.jsonl").read_text().splitlines():
                name, data = json.loads(line)
                followed[name].append(data)
            for run in self._runs:
                same(f"{run.name} in {language}", followed[run.name], [event.data for event in run.events])

    def _check_workers(self) -> None:
        effects = map(json.loads, (self._project.folder / "effects.jsonl").read_text().splitlines())
        last_third = self._deployment.began + self._load.seconds * 2 / 3
        pids = [effect["pid"] for effect in effects if effect["time"] > last_third]
        for language in LANGUAGES:
            count = pids.count(self._programs[f"worker {language}"].pid)
            print(f"the oldest worker in {language} has {count} of the {len(pids)} effects in the last third")
            assert count, "it has stopped working"

    async def _check_expiry(self) -> None:
        ages = f"{min(self._lifetimes):.0f} to {max(self._lifetimes):.0f} s"
        print(f"{len(self._lifetimes)} streams were gone {ages} after their last read")
        same("the streams beside the runs", [name async for name in self._operator.list()], ["wakes"])
        same("the lifetime of the wake stream", (await self._operator.stream("wakes").info()).ttl, None)
        same("the traces", [name async for name in self._traces.list()], [])
        # Prometheus must have scraped the nodes again.
        await asyncio.sleep(2 * SAMPLE_SECONDS)
        streams = await query(STREAMS)
        print("streams of the nodes:", *(f"{count:.0f}" for count in streams.values()))
        same("the nodes that answer", len(streams), 3)
        assert max(streams.values()) <= STREAMS_LEFT_MAX, "a node keeps expired streams"


async def test(folder: Path, ca_file: Path, key_file: Path, load: Load) -> None:
    backend = Backend(key_file, "runs")
    with backend.serve() as token_url:
        settings = Settings(URL, RUNS_BUCKET, token_url=token_url, ca_file=str(ca_file), lease_seconds=LEASE_SECONDS)
        async with Project(folder, URL) as project:
            project.replace_app(settings)
            application = Application(project, backend, settings, load)
            await application.run()
            await application.judge()
