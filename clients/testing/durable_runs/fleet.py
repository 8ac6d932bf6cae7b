"""Runs the workers of the guide in both languages, and kills, freezes and redeploys them."""

import asyncio
import itertools
import os
import random
import re
import signal
import time
from asyncio.subprocess import Process
from collections import Counter

from .checker import Freeze
from .project import LANGUAGES, Project, Settings

FAULTS = ("kill", "freeze", "redeploy")
WORKERS_PER_LANGUAGE = 2
# How long a worker goes on after its first effect, and how long it is left alone after a fault.
WORK_SECONDS = (0, 0.8)
REST_SECONDS = (2, 6)


class Fleet:
    def __init__(
        self, project: Project, settings: Settings, seed: int, rest: tuple[int, int] = REST_SECONDS, kinds: tuple[str, ...] = FAULTS
    ) -> None:
        self.freezes: list[Freeze] = []
        self.faults: Counter[str] = Counter()
        self.has_faults = True
        self.is_needed = True
        self._project = project
        self._settings = settings
        self._seed = seed
        self._rest_seconds = rest
        self._kinds = kinds

    async def run(self) -> None:
        places = enumerate(LANGUAGES * WORKERS_PER_LANGUAGE)
        await asyncio.gather(*(self._keep_worker(number, language) for number, language in places))

    async def _keep_worker(self, number: int, language: str) -> None:
        chance = random.Random(f"{self._seed} {number}")
        faults = itertools.islice(itertools.cycle(self._kinds), number, None)
        worker = await self._project.start(language, "worker")
        while await self._until_effect(worker):
            await asyncio.sleep(chance.uniform(*WORK_SECONDS))
            if not self.has_faults:
                continue
            self._project.check_alive(worker)
            fault = next(faults)
            worker = await self._inject(fault, worker, language)
            self.faults[f"{fault} {language}"] += 1
            await asyncio.sleep(chance.uniform(*self._rest_seconds))
        # A worker that still streams the tokens of a stopped run would never end.
        worker.terminate()
        await self._project.output(worker)

    async def _until_effect(self, worker: Process) -> bool:
        """Faults should hit busy workers. Returns False at the end of the test."""
        with (self._project.folder / "effects.jsonl").open() as log:
            log.seek(0, os.SEEK_END)
            while self.is_needed:
                self._project.check_alive(worker)
                if re.search(rf'"pid": ?{worker.pid},', log.read()):
                    return True
                await asyncio.sleep(0.05)
        return False

    async def _inject(self, fault: str, worker: Process, language: str) -> Process:
        """Returns the worker that has this place afterwards."""
        if fault == "freeze":
            start = time.time()
            worker.send_signal(signal.SIGSTOP)
            await asyncio.sleep(2 * self._settings.lease_seconds)
            worker.send_signal(signal.SIGCONT)
            self.freezes.append(Freeze(worker.pid, start, time.time()))
            return worker
        if fault == "kill":
            worker.kill()
            return await self._project.start(language, "worker")
        worker.terminate()
        successor = await self._project.start(language, "worker")
        await self._project.output(worker)
        return successor
