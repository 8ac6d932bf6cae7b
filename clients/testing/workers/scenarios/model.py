"""Random appends, failures, redeploys and faults, compared with a model of safety and progress.

Odd seeds have events that always fail, and allow no repetition. Even seeds have lost leases and a crash instead.
A seed fixes the random choices, but not the timing of the processes.
"""

import functools
import os
import random
from collections import defaultdict, deque
from dataclasses import dataclass

from ..program import Call, Worker
from ..waiting import same, until
from ..world import LONG_LEASE_MS, SCENARIOS, SHORT_LEASE_MS, Scenario, World

STEPS = 60
STREAMS = 7
SLOTS = (2, 3)
ATTEMPTS_MAX = 4


@dataclass
class Job:
    number: int
    failures_planned: int
    failures: int = 0
    finished_by: Worker | None = None
    may_repeat: bool = False

    def data(self) -> dict[str, object]:
        return {"n": self.number, "type": "job"}


class Model:
    def __init__(self, world: World, seed: int) -> None:
        self.world = world
        self.random = random.Random(seed)
        self.has_losses = seed % 2 == 0
        self.jobs: list[Job] = []
        self.history: dict[str, list[Job]] = defaultdict(list)
        self.pending: dict[str, deque[Job]] = defaultdict(deque)
        self.running: dict[str, Call] = {}
        self.slots: dict[Worker, int] = {}

    async def run(self) -> None:
        await self.world.subscribe(SHORT_LEASE_MS if self.has_losses else LONG_LEASE_MS, ATTEMPTS_MAX)
        for slots in SLOTS:
            await self.deploy(slots)
        upsets = [self.redeploy, self.crash, self.revoke] if self.has_losses else [self.redeploy, self.redeploy]
        plan = dict(zip(self.random.sample(range(5, STEPS), len(upsets)), upsets))
        for step in range(STEPS):
            if step in plan:
                await plan[step]()
            for action in self.random.choices([self.append, self.answer_any, self.disturb], [6, 16, 1], k=3):
                await action()
            await self.settle()
        while self.running:
            await self.answer_any()
            await self.settle()
        await self.world.drained(*(job.data() for job in self.jobs if job.failures_planned == ATTEMPTS_MAX))
        for worker in self.slots:
            await worker.stop()

    def check_start(self, call: Call) -> None:
        """Safety: a stream has one handler at a time, which gets its oldest unfinished job."""
        same("the type of an event", call.data["type"], "job")
        assert call.stream not in self.running, f"{call.stream} has two handlers"
        job = self.jobs[call.data["n"]]
        if job.finished_by:
            assert job.may_repeat, f"job {job.number} is handled twice"
            job.may_repeat = False
            job.finished_by = call.worker
            call.succeed()
            return
        same(f"the next job of {call.stream}", job.number, self.pending[call.stream][0].number)
        if not self.has_losses:
            same(f"the attempt of job {job.number}", call.attempt, job.failures + 1)
        self.running[call.stream] = call
        assert len(self.calls_of(call.worker)) <= self.slots[call.worker], "a worker exceeds its concurrency"

    async def settle(self) -> None:
        """Progress: each stream with a job gets a handler, unless all slots are taken."""
        expected = min(sum(self.slots.values()), sum(map(bool, self.pending.values())))

        def is_settled() -> bool:
            for worker in self.slots:
                worker.check_alive()
            return len(self.running) == expected

        await until(f"{expected} handlers: a job waits beside a free slot", is_settled)

    def calls_of(self, worker: Worker) -> list[Call]:
        return [call for call in self.running.values() if call.worker is worker]

    async def append(self) -> None:
        stream = f"jobs/{self.random.randrange(STREAMS)}"
        events: list[object] = []
        for _ in range(self.random.randint(1, 3)):
            if self.random.random() < 0.25:
                events.append({"type": "note"})
                continue
            [failures] = self.random.choices([0, 1, ATTEMPTS_MAX], [12, 3, 0 if self.has_losses else 1])
            job = Job(len(self.jobs), failures)
            self.jobs.append(job)
            self.history[stream].append(job)
            self.pending[stream].append(job)
            events.append(job.data())
        await self.world.append(stream, *events)

    async def answer_any(self) -> None:
        if self.running:
            self.answer(self.running[self.random.choice(sorted(self.running))])

    def answer(self, call: Call) -> None:
        del self.running[call.stream]
        job = self.pending[call.stream][0]
        succeeds = job.failures == job.failures_planned
        if succeeds:
            call.succeed()
        else:
            job.failures += 1
            if job.failures == 1 and self.random.random() < 0.5:
                call.fail()
            else:
                call.retry(self.random.choice([0, 20]))
        if succeeds or job.failures == ATTEMPTS_MAX:
            job.finished_by = call.worker
            self.pending[call.stream].popleft()

    async def disturb(self) -> None:
        """Fails one request. The response of a claim always arrives, because its loss would be that of a lease."""
        path = self.random.choice(["/claim$", "/renew$", "/wait$", r"/jobs/\d"])
        faults = ["drop-before"] if path == "/claim$" else ["drop-before", "drop-after", "duplicate"]
        self.world.relay.inject(self.random.choice(faults), path)

    async def deploy(self, slots: int) -> None:
        worker = await self.world.worker(self.check_start, concurrency=slots, retry=True, where={"type": "job"})
        self.slots[worker] = slots

    async def redeploy(self) -> None:
        worker = self.random.choice(list(self.slots))
        await worker.ask_to_stop()
        for call in self.calls_of(worker):
            self.answer(call)
        await worker.ended()
        await self.deploy(self.slots.pop(worker))

    async def crash(self) -> None:
        worker = self.random.choice(list(self.slots))
        await worker.kill()
        for call in self.calls_of(worker):
            del self.running[call.stream]
        allow_repeats(self.jobs, worker)
        await self.deploy(self.slots.pop(worker))

    async def revoke(self) -> None:
        while not self.running:
            await self.append()
            await self.settle()
        call = self.running.pop(self.random.choice(sorted(self.running)))
        allow_repeats(self.history[call.stream], call.worker)
        await self.world.revoke(call.stream)
        await call.lost()
        call.succeed()


def allow_repeats(jobs: list[Job], worker: Worker) -> None:
    for job in jobs:
        if job.finished_by is worker:
            job.may_repeat = True


async def run_seed(seed: int, world: World) -> None:
    await Model(world, seed).run()


def seeds() -> list[int]:
    if only := os.environ.get("URSULA_SEED"):
        return [int(only)]
    return list(range(1, int(os.environ.get("URSULA_SEEDS", "2")) + 1))


SCENARIOS.extend(Scenario(f"model.seed_{seed}", functools.partial(run_seed, seed)) for seed in seeds())
