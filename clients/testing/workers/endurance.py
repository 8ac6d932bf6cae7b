"""Workers of all libraries run on three nodes, with short tokens, redeploys, and a failing dependency.

Passes if every event is handled once and in order, and none becomes a dead letter.
"""

import argparse
import asyncio
import random
import sys
import time
from collections import Counter
from pathlib import Path

sys.path[0] = str(Path(__file__).resolve().parents[1])
from launcher import Launcher  # noqa: E402

from workers.api import cluster_with_tokens  # noqa: E402
from workers.program import COMMANDS, Call, Worker  # noqa: E402
from workers.waiting import same, until  # noqa: E402
from workers.world import World  # noqa: E402

STREAMS = 40
EVENTS_PER_SECOND = 4
TOKEN_SECONDS = 30
LEASE_MS = 30_000
# Some jobs outlast both the token of their claim and the lease time.
LONG_JOB_SECONDS = 35
LONG_JOB_SHARE = 0.01
# More than the longest default pause.
DRAIN_SECONDS = 600


class Endurance:
    def __init__(self, world: World, gateways: list[str], options: argparse.Namespace) -> None:
        self.world = world
        self.gateways = gateways
        self.options = options
        self.random = random.Random(options.seed)
        self.began = time.monotonic()
        self.appended: Counter[str] = Counter()
        self.handled: Counter[str] = Counter()
        self.by_library: Counter[str] = Counter()
        self.failures = 0
        self.running: set[str] = set()
        self.current: list[Worker] = []

    def elapsed(self) -> float:
        return time.monotonic() - self.began

    async def run(self) -> None:
        self.world.issue_short_tokens(TOKEN_SECONDS)
        await self.world.subscribe(LEASE_MS, max_attempts=None)
        await asyncio.gather(self.append(), self.redeploy())
        await until("all events to be handled", self.is_finished, DRAIN_SECONDS)
        await self.world.drained()
        for worker in self.world.workers:
            await worker.ask_to_stop()
            await worker.ended()
        self.report()
        same("libraries that have worked", set(self.by_library), set(COMMANDS))
        assert self.failures, "no job has met the outage"

    def is_finished(self) -> bool:
        self.check_workers()
        return self.handled == self.appended

    def check_workers(self) -> None:
        for worker in self.current:
            worker.check_alive()

    async def append(self) -> None:
        while self.elapsed() < self.options.seconds:
            self.check_workers()
            stream = f"jobs/{self.random.randrange(STREAMS)}"
            await self.world.append(stream, self.appended[stream])
            self.appended[stream] += 1
            await asyncio.sleep(self.random.expovariate(EVENTS_PER_SECOND))

    async def redeploy(self) -> None:
        while self.elapsed() < self.options.seconds:
            previous = self.current
            self.current = []
            for number, library in enumerate(COMMANDS):
                gateway = self.gateways[number % len(self.gateways)]
                self.current.append(await self.world.worker(self.begin, gateway, library, concurrency=4, retry=True))
            for worker in previous:
                await worker.ask_to_stop()
            await asyncio.sleep(min(self.options.redeploy, self.options.seconds - self.elapsed()))
            self.report()
            same("dead letters", await self.world.read("dead"), [])

    def begin(self, call: Call) -> None:
        assert call.stream not in self.running, f"{call.stream} has two handlers"
        same(f"the next event of {call.stream}", call.data, self.handled[call.stream])
        if 0 <= self.elapsed() - self.options.seconds / 4 < self.options.outage:
            self.failures += 1
            call.fail()
            return
        self.running.add(call.stream)
        is_long = self.random.random() < LONG_JOB_SHARE
        asyncio.get_running_loop().call_later(LONG_JOB_SECONDS if is_long else self.random.random(), self.finish, call)

    def finish(self, call: Call) -> None:
        self.running.remove(call.stream)
        self.handled[call.stream] += 1
        self.by_library[call.worker.library] += 1
        call.succeed()

    def report(self) -> None:
        workers = self.world.workers
        tokens = sum(worker.token_calls for worker in workers)
        print(f"{self.elapsed():4.0f} s: {self.handled.total()} of {self.appended.total()} events", dict(self.by_library))
        print(f"        {self.failures} failed attempts, {len(workers)} workers, {tokens} tokens", flush=True)


async def run(launcher: Launcher, options: argparse.Namespace) -> None:
    gateways = cluster_with_tokens(launcher)

    async with World(gateways[0], "endurance", "", "stream", launcher.folder / "token") as world:
        try:
            await Endurance(world, gateways, options).run()
        except Exception:
            print(*world.trace, sep="\n")
            raise


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=600, help="how long events are appended")
    parser.add_argument("--redeploy", type=float, default=60, help="seconds between redeploys")
    parser.add_argument("--outage", type=float, default=120, help="seconds in which all jobs fail, after a quarter of the run")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    if min(options.seconds, options.redeploy, options.outage) < 1:
        parser.error("each time is at least one second")
    began = time.monotonic()
    with Launcher() as launcher:
        asyncio.run(run(launcher, options))
    print(f"Ran 1 test in {time.monotonic() - began:.0f}s\nOK")


if __name__ == "__main__":
    main()
