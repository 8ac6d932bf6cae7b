"""What the long tests on Compose share: the lasting programs, the report, the loss of a zone, and verdicts."""

import asyncio
import inspect
import itertools
import time
from asyncio.subprocess import Process
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from workers.waiting import same

from . import zone
from .fleet import Fleet
from .monitor import SERVERS, Memory, query
from .project import LANGUAGES, Project

URL = "https://127.0.0.1:4437"
LEASE_SECONDS = 10
REST_SECONDS = (5, 15)
# An election, the leases of the lost gateway, and a sleep.
STALL_SECONDS_MAX = 30
# The rules that a lost zone triggers look back two minutes.
ALERT_SECONDS = 150


async def start_lasting_programs(project: Project, *names: str) -> dict[str, Process]:
    """Starts each program in each language. These get no faults, so they outlive their tokens, and a leak shows."""
    programs = {}
    for name, language in itertools.product(names, LANGUAGES):
        programs[f"{name} {language}"] = await project.start(language, name)
    return programs


class Deployment:
    """The servers and the lasting programs during a load of `seconds`, which begins with this object."""

    def __init__(self, project: Project, programs: dict[str, Process], seconds: int) -> None:
        self.began = time.time()
        self.memory = Memory({name: program.pid for name, program in programs.items()})
        self.zone_is_back = asyncio.Event()
        self._project = project
        self._programs = programs
        self._seconds = seconds
        self._lost: list[str] = []
        self._alerts: dict[str, float] = {}

    async def run(self, fleet: Fleet, progress: Callable[[], Awaitable[str]]) -> None:
        """Runs the workers with their faults, loses a zone, samples the memory, and prints the progress each minute."""
        await together(fleet.run(), self._lose_zone(), self.memory.watch(self._seconds), self._report(fleet, progress))

    async def _report(self, fleet: Fleet, progress: Callable[[], Awaitable[str]]) -> None:
        for second in itertools.count():
            if not fleet.is_needed:
                return
            for program in self._programs.values():
                self._project.check_alive(program)

            if second % 60 == 0:
                alerts = await query('ALERTS{alertstate="firing"}', "alertname")
                print(f"{time.time() - self.began:4.0f} s: {await progress()}", *alerts, flush=True)
            await asyncio.sleep(1)

    async def _lose_zone(self) -> None:
        """Also notes the alerts at the end of the load, or later if the rules need more time."""
        await asyncio.sleep(self._seconds / 3)
        self._lost = await zone.lose(self._seconds / 10)
        self.zone_is_back.set()

        await asyncio.sleep(max(ALERT_SECONDS, self.began + self._seconds - time.time()))
        self._alerts = await query("ALERTS", "alertname")

    def check_progress(self, endings: list[float]) -> None:
        """`endings` are the times at which workers have ended a run or a turn."""
        times = sorted(ending - self.began for ending in endings)
        # After the load, only the slowest are left.
        times = [moment for moment in times if moment < self._seconds]

        gaps = zip([0, *times], [*times, self._seconds], strict=True)
        stall, start = max((end - start, start) for start, end in gaps)
        print(f"the longest time in which no worker has ended anything: {stall:.1f} s, from {start:.0f} s")
        assert stall <= STALL_SECONDS_MAX, f"that is more than {STALL_SECONDS_MAX} s"

    async def check_restarts(self) -> None:
        restarts = await query(f"changes(process_start_time_seconds{SERVERS}[{self._range()}]) > 0")
        same("the restarts", restarts, dict.fromkeys(self._lost, 1))

    async def check_alerts(self) -> None:
        fired = await query(f'count_over_time(ALERTS{{alertstate="firing"}}[{self._range()}])', "alertname")
        print("alerts that have fired:", *sorted(fired))

        same("the alerts at the end of the load", list(self._alerts), [])
        same("the alerts at the end of the test", list(await query("ALERTS", "alertname")), [])

    def _range(self) -> str:
        return f"{time.time() - self.began:.0f}s"


async def judge(verdicts: dict[str, Callable[[], object]]) -> None:
    """Gives all verdicts, also after one has failed."""
    failed = []
    for name, check in verdicts.items():
        try:
            result = check()
            if inspect.isawaitable(result):
                await result
            print(f"ok   {name}")
        except AssertionError as error:
            print(f"FAIL {name}: {error}")
            failed.append(name)

    same("failed verdicts", failed, [])


async def together(*coroutines: Coroutine[Any, Any, Any]) -> list[Any]:
    """Unlike `gather`, ends the others after a failure, so that their errors do not bury the first one."""
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(coroutine) for coroutine in coroutines]
    return [task.result() for task in tasks]
