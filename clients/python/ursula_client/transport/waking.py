"""Notices that the process was asleep: stopped, frozen as a serverless function, or in a suspended machine.

A daemon thread looks at the clocks several times a second. A timer of the event loop would not do, because a blocked loop makes that
late, too. The monotonic clock stands still in a suspended machine, so the wall clock counts as well.
"""

from __future__ import annotations

import asyncio
import os
import threading
import weakref
from contextlib import suppress
from time import monotonic, process_time, sleep, time
from typing import Any, NamedTuple, Protocol

TICK_SECONDS = 0.25
# A longer time without a tick and without work is a sleep.
SLEEP_SECONDS = 2.0


class Sleeper(Protocol):
    loop: asyncio.AbstractEventLoop

    def wake(self) -> None:
        """Runs in `loop` after each sleep."""


class Tick(NamedTuple):
    monotonic: float
    wall: float
    cpu: float

    def age(self) -> float:
        return max(monotonic() - self.monotonic, time() - self.wall)


class Waking:
    def __init__(self) -> None:
        self._count = 0
        self.reset()

    def reset(self) -> None:
        """Forgets the thread and the sleepers, which belong to the parent process."""
        self._lock = threading.RLock()
        self._sleepers: weakref.WeakSet[Sleeper] = weakref.WeakSet()
        self._last: Tick | None = None
        """None until the thread runs."""

    def count(self) -> int:
        """How often the process has woken. Right after a sleep the caller may run before the thread, so it looks for itself."""
        if self._last and self._last.age() > SLEEP_SECONDS:
            self._tick()
        return self._count

    def watch(self, sleeper: Sleeper) -> None:
        """Wakes a sleeper after each later sleep, until it is garbage collected."""
        with self._lock:
            self.count()
            self._sleepers.add(sleeper)
            if self._last is None:
                # No thread can start at the end of the program.
                with suppress(RuntimeError):
                    threading.Thread(target=self._run, name="ursula_client waking", daemon=True).start()
                    self._tick()

    def _run(self) -> None:
        while True:
            sleep(TICK_SECONDS)
            self._tick()

    def _tick(self) -> None:
        with self._lock:
            # A long call that holds the GIL stops the ticks, too, but uses the processor.
            cpu = process_time()
            if self._last and self._last.age() - (cpu - self._last.cpu) > SLEEP_SECONDS:
                self._count += 1
                for sleeper in list(self._sleepers):
                    # It fails if the event loop is closed.
                    with suppress(RuntimeError):
                        sleeper.loop.call_soon_threadsafe(sleeper.wake)

            self._last = Tick(monotonic(), time(), cpu)


class Pause:
    """A wait that ends early when the process wakes."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self._ended: asyncio.Future[None] = self.loop.create_future()
        waking.watch(self)

    async def wait(self, seconds: float, *results: asyncio.Future[Any]) -> None:
        """Returns after that time, with the first of the results, or after a sleep."""
        await asyncio.wait([self._ended, *results], timeout=seconds, return_when=asyncio.FIRST_COMPLETED)

    def wake(self) -> None:
        self._ended.cancel()


waking = Waking()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=waking.reset)
