"""Runs the handlers of a worker in threads, the first of which is the caller's. The worker itself is in the portal."""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import closing, suppress
from contextvars import copy_context
from queue import SimpleQueue
from typing import Any

from ..transport.portal import portal
from .job import Outcome, Source
from .options import Options, UnusableFunctionError, discard
from .worker import Worker


def work(source: Source, options: Options) -> None:
    slots = [Slot() for _ in range(options.concurrency)]
    worker = Worker(source, options, ThreadRunner(slots))
    has_ended = threading.Event()

    async def run() -> None:
        try:
            await worker.run()
        except Exception as error:
            worker.fail(error)
        finally:
            has_ended.set()
            for slot in slots:
                slot.calls.put(None)

    async def interrupt(slot: Slot, error: BaseException) -> None:
        worker.fail(error)
        if slot.current:
            slot.current.finish(Outcome(error=asyncio.CancelledError()))

    def serve_aside(slot: Slot) -> None:
        try:
            slot.serve()
        except BaseException as error:
            portal.call(interrupt(slot, error))

    threads: list[threading.Thread] = []
    try:
        for slot in slots[1:]:
            # After a second Ctrl-C, a handler that hangs does not keep the program alive.
            thread = threading.Thread(target=copy_context().run, args=(serve_aside, slot), daemon=True)
            thread.start()
            threads.append(thread)
    except BaseException:
        for slot in slots:
            slot.calls.put(None)
        raise
    try:
        portal.start(run())
        slots[0].serve()
    except BaseException as error:
        portal.call(interrupt(slots[0], error))
        raise
    finally:
        has_ended.wait()
        for thread in threads:
            thread.join()
    if worker.error is not None:
        raise worker.error


class ThreadRunner:
    has_threads = True

    def __init__(self, slots: list[Slot]) -> None:
        self._idle = slots[::-1]

    async def call(self, function: Callable[[], object]) -> Outcome:
        call = Call(function)
        slot = self._idle.pop()
        slot.current = call
        slot.calls.put(call)
        while not call.outcome.done():
            try:
                await asyncio.shield(call.outcome)
            except asyncio.CancelledError:
                call.cancellation.cancel()
        slot.current = None
        self._idle.append(slot)
        return call.outcome.result()


class Call:
    """A function on its way to a thread."""

    def __init__(self, function: Callable[[], object]) -> None:
        self.function = function
        self.outcome: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
        self.cancellation: Future[None] = Future()

    def finish(self, outcome: Outcome) -> None:
        """Must run in the portal."""
        if not self.outcome.done():
            self.outcome.set_result(outcome)


class Slot:
    """One thread, with one call at most."""

    def __init__(self) -> None:
        self.calls: SimpleQueue[Call | None] = SimpleQueue()
        self.current: Call | None = None
        """Kept by the portal, because Ctrl-C can hit the thread right after it has taken the call."""

    def serve(self) -> None:
        with closing(HandlerLoop()) as loop:
            while call := self.calls.get():
                try:
                    # What a handler sets in its context must reach neither another stream nor the caller.
                    outcome = Outcome(copy_context().run(loop.result_of, call))
                except (Exception, asyncio.CancelledError) as error:
                    outcome = Outcome(error=error)
                call.outcome.get_loop().call_soon_threadsafe(call.finish, outcome)


class HandlerLoop:
    """Runs the `async` handlers of a thread. They share one event loop, so they can share connections and locks."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None

    def result_of(self, call: Call) -> object:
        result = call.function()
        return self.complete(result, call.cancellation) if inspect.isawaitable(result) else result

    def complete(self, result: Awaitable[Any], cancellation: Future[None]) -> object:
        if has_running_loop():
            discard(result)
            raise UnusableFunctionError("an async handler cannot run while work() blocks the event loop of this thread: use AsyncUrsula")
        self._loop = self._loop or asyncio.new_event_loop()
        task = asyncio.ensure_future(result, loop=self._loop)

        def cancel(_: object) -> None:
            # Ctrl-C may have closed the event loop.
            with suppress(RuntimeError):
                task.get_loop().call_soon_threadsafe(task.cancel)

        cancellation.add_done_callback(cancel)
        return self._loop.run_until_complete(task)

    def close(self) -> None:
        """Ends the tasks that handlers have left behind, as `asyncio.run` does."""
        if (loop := self._loop) is None:
            return
        with closing(loop):
            if tasks := asyncio.all_tasks(loop):
                for task in tasks:
                    task.cancel()
                loop.run_until_complete(asyncio.wait(tasks))
            loop.run_until_complete(loop.shutdown_asyncgens())


def has_running_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
