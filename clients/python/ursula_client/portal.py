"""Runs the client for asyncio on behalf of threads: one event loop in a thread of its own for the whole process."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import os
import threading
from collections.abc import AsyncGenerator, Coroutine, Generator, Iterator
from typing import Any, TypeVar

from . import generation
from .session import log

T = TypeVar("T")

# How long the end of the program waits for messages that are not stored yet.
EXIT_SECONDS = 60.0


class Portal:
    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self.reset()

    def reset(self) -> None:
        """Forgets the event loop, which belongs to the parent process: closing it would disturb the original."""
        generation.abandoned.append(self._loop)
        self._lock = threading.Lock()
        self._loop = None
        self._tasks: set[asyncio.Task[None]] = set()

    def call(self, work: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine, and returns its result."""
        future = asyncio.run_coroutine_threadsafe(work, self._running())
        try:
            return future.result()
        except BaseException:
            # After Ctrl-C, no thread waits for the result.
            future.cancel()
            raise

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Runs a coroutine in the background."""
        loop = self._running()

        def begin() -> None:
            task = loop.create_task(work)
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

        loop.call_soon_threadsafe(begin)

    def iterate(self, batches: AsyncGenerator[list[T], None]) -> Iterator[T]:
        """The elements of all batches."""
        for batch in self.batches(batches):
            yield from batch

    def batches(self, batches: AsyncGenerator[T, None], wait_for_end: bool = False) -> Generator[T, None, None]:
        """What an asynchronous generator yields. It is closed in the background, unless `wait_for_end`."""

        async def following() -> tuple[T] | None:
            async for batch in batches:
                return (batch,)
            return None

        async def end() -> None:
            # It is still running if Ctrl-C has interrupted it, and then ends on its own.
            with contextlib.suppress(RuntimeError):
                await batches.aclose()

        try:
            while found := self.call(following()):
                yield found[0]
        finally:
            if wait_for_end:
                self.call(end())
            else:
                self.start(end())

    def _running(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                threading.Thread(target=self._loop.run_forever, name="ursula_client", daemon=True).start()
            return self._loop

    def finish(self) -> None:
        """Waits for what is still being sent, because the thread ends with the program."""
        if self._loop is None:
            return

        async def wait() -> int:
            if not self._tasks:
                return 0
            _, left = await asyncio.wait(set(self._tasks), timeout=EXIT_SECONDS)
            return len(left)

        if self.call(wait()):
            log.error("the program ends before all messages are stored")


portal = Portal()
atexit.register(portal.finish)
if hasattr(os, "register_at_fork"):
    # The thread does not exist in a child process.
    os.register_at_fork(after_in_child=portal.reset)
