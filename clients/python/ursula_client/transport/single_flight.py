"""Lets concurrent callers share one run of a coroutine."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

R = TypeVar("R")


class SingleFlight(Generic[R]):
    def __init__(self) -> None:
        self._task: asyncio.Task[R] | None = None

    async def run(self, work: Callable[[], Coroutine[Any, Any, R]]) -> R:
        """The result of the run that is in flight in this event loop, or of a new one. A cancelled caller does not end the run."""
        return await asyncio.shield(self.start(work))

    def start(self, work: Callable[[], Coroutine[Any, Any, R]]) -> asyncio.Task[R]:
        """The same without waiting."""
        task, loop = self._task, asyncio.get_running_loop()
        if task is None or task.done() or task.get_loop() is not loop:
            task = self._task = loop.create_task(work())
        return task
