"""Runs the client for asyncio on behalf of threads: one event loop in a thread of its own for the whole process."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import importlib
import os
import sys
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from concurrent.futures import Future, wait
from typing import Any, Generic, TypeVar

from . import generation
from .cancellation import LAST_ATTEMPT_SECONDS, wait_unless_cancelled
from .errors import UnavailableError, result_of

T = TypeVar("T")

# The thread would import these on first use. A child that is forked during an import waits for its lock forever.
for module in ("encodings.idna", "concurrent.futures.thread"):
    importlib.import_module(module)


class Call(Generic[T]):
    """A coroutine that can be cancelled without its future: Ctrl-C can hit a thread between scheduling it and getting the future."""

    def __init__(self, work: Coroutine[Any, Any, T]) -> None:
        self._work = work
        self._task: asyncio.Task[Any] | None = None
        self._is_cancelled = False

    async def run(self) -> T:
        self._task = asyncio.current_task()
        if self._is_cancelled:
            self.cancel()

        try:
            return await self._work
        finally:
            # The task keeps an exception, whose traceback has this object.
            self._task = None

    def cancel(self) -> None:
        """Must run in the event loop."""
        self._is_cancelled = True
        if self._task:
            self._task.cancel()


class Portal:
    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self.reset()

    def reset(self) -> None:
        """Forgets the event loop, which belongs to the parent process: closing it would disturb the original."""
        # The garbage collector can close a generator, which takes the lock, while the same thread has it.
        self._lock = threading.RLock()
        self._loop = None
        self._thread: threading.Thread | None = None
        self._tasks: set[asyncio.Task[object]] = set()
        self._collector: int | None = None
        """The thread in which the garbage collector runs."""
        self._has_deferred = False

    def note_collection(self, phase: str, _: object) -> None:
        self._collector = threading.get_ident() if phase == "start" else None

    def must_defer(self) -> bool:
        """The garbage collector runs the `finally` of a dropped generator in any thread, between any two statements.

        That thread may be the event loop's, or hold a lock that the event loop needs. So it must neither wait nor take a lock.
        """
        return (self._is_in_collector() or self._is_in_own_thread()) and not sys.is_finalizing()

    def can_wait(self) -> bool:
        """The thread of the event loop ends with the program."""
        return not sys.is_finalizing() and not self.must_defer()

    def call(self, work: Coroutine[Any, Any, T], is_live: bool = False) -> T:
        """Runs a coroutine, and returns its result. That of a live reader may never end, so AnyIO can cancel it."""
        if sys.is_finalizing() or self._is_in_own_thread():
            work.close()
            raise UnavailableError("the client cannot wait in its own thread, or after the end of the program", code="abandoned")
        loop, call = self._running(), Call(work)
        try:
            future = asyncio.run_coroutine_threadsafe(call.run(), loop)
            if is_live:
                wait_unless_cancelled(future)
            if self._is_in_collector() and wait([future], LAST_ATTEMPT_SECONDS).not_done:
                raise UnavailableError("the client cannot wait any longer in the garbage collector", code="abandoned", may_be_applied=True)
            return result_of(future)
        except BaseException:
            # After Ctrl-C, no thread waits for the result.
            loop.call_soon_threadsafe(call.cancel)
            raise

    def submit(self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Runs a coroutine in the background. To cancel the future cancels it."""
        return asyncio.run_coroutine_threadsafe(work, self._running())

    def finish(self, work: Coroutine[Any, Any, object]) -> None:
        """Runs the end of a block or of a generator, and waits for it where that is possible."""
        if self.can_wait():
            self.call(work)
        else:
            self._has_deferred = True
            self.start(work)

    def await_deferred(self) -> None:
        """Before the end of the program, lets the work that `finish` has not waited for reach its writers."""

        async def tasks_done() -> None:
            if self._tasks:
                await asyncio.wait(self._tasks, timeout=LAST_ATTEMPT_SECONDS)

        if self._has_deferred:
            self.call(tasks_done())

    def start(self, work: Coroutine[Any, Any, object]) -> None:
        """Runs a coroutine in the background."""
        if sys.is_finalizing():
            work.close()
            return
        loop = self._running()

        def begin() -> None:
            task = loop.create_task(work)
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

        loop.call_soon_threadsafe(begin)

    def iterate(
        self, batches: AsyncGenerator[list[T], None], convert: Callable[[T], T] | None = None, *, is_live: bool = False
    ) -> Generator[T, None, None]:
        """The elements of all batches. `convert` runs in the thread of the caller."""
        with contextlib.closing(self.batches(batches, is_live)) as arriving:
            for batch in arriving:
                yield from map(convert, batch) if convert else batch

    def batches(self, batches: AsyncGenerator[T, None], is_live: bool = False) -> Generator[T, None, None]:
        """What an asynchronous generator yields. It is closed in the background."""

        async def following() -> tuple[T] | None:
            async for batch in batches:
                return (batch,)
            return None

        async def end() -> None:
            # It is still running if Ctrl-C has interrupted it, and then ends on its own.
            with contextlib.suppress(RuntimeError):
                await batches.aclose()

        try:
            while found := self.call(following(), is_live):
                yield found[0]
        finally:
            self.start(end())

    def _is_in_collector(self) -> bool:
        return self._collector == threading.get_ident()

    def _is_in_own_thread(self) -> bool:
        return self._thread is not None and self._thread.ident == threading.get_ident()

    def _running(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                generation.resources.add(self._loop)
                self._thread = threading.Thread(target=self._loop.run_forever, name="ursula_client", daemon=True)
                self._thread.start()
            return self._loop


portal = Portal()
gc.callbacks.append(portal.note_collection)
if hasattr(os, "register_at_fork"):
    # The thread does not exist in a child process.
    os.register_at_fork(after_in_child=portal.reset)
