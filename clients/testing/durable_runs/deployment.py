"""What the long tests on Compose share: the loss of a zone, the verdicts on the servers, and how verdicts are given."""

import asyncio
import inspect
import time
from collections.abc import Callable, Coroutine
from typing import Any

from workers.waiting import same

from . import zone
from .monitor import SERVERS, query

URL = "https://127.0.0.1:4437"
LEASE_SECONDS = 10
REST_SECONDS = (5, 15)
# An election, the leases of the lost gateway, and a sleep.
STALL_SECONDS_MAX = 30
# The rules that a lost zone triggers look back two minutes.
ALERT_SECONDS = 150


class Deployment:
    """The servers during a load of `seconds`, which begins with this object."""

    def __init__(self, seconds: int) -> None:
        self.began = time.time()
        self.zone_is_back = asyncio.Event()
        self._seconds = seconds
        self._lost: list[str] = []
        self._alerts: dict[str, float] = {}

    async def lose_zone(self) -> None:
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
