"""The model of `test_model.py` in a process that sleeps, and with tasks that asyncio or AnyIO cancels at any `await`."""

from __future__ import annotations

import asyncio
import itertools
import logging
import random
import types
from collections.abc import Callable, Coroutine, Generator
from functools import partial
from typing import Any
from unittest import mock

import anyio

from ursula_client import UrsulaError
from ursula_client.transport import cancellation, connection, retries

from .model import Call
from .support import PATIENCE_SECONDS, Clocks, ServerTest, in_background
from .test_model import FAULTS, Losses, Run, seeds, tell

Work = Coroutine[Any, Any, None]


class SleepingRun(Run):
    """In most rounds the process sleeps for ten minutes while it writes and reads, and its connections die silently."""

    clocks: Clocks

    async def write(self) -> None:
        sleeps = [self.sleep(self.random.random() * 0.02, self.random.random() < 0.5) for _ in range(self.random.randrange(3))]
        await asyncio.gather(super().write(), *sleeps)

    async def sleep(self, after_seconds: float, is_suspended: bool) -> None:
        await asyncio.sleep(after_seconds)
        self.proxy.silence()
        self.clocks.sleep(is_suspended)


class CancelledRun(Run):
    """A call is cancelled at one of its first `await`s, at once or a little later. A cancelled block still writes its end."""

    def cancel_after(self, seconds: float | None, work: Work) -> Work:
        return cancel_at(self.random.randrange(6), seconds, self.random.random() < 0.5, work)

    def cancel_reader(self, seconds: float, work: Work) -> Work:
        # The readers must not draw from the numbers of the run, whose order would depend on timing.
        choose = random.Random(sum(map(len, self.model.readers)) + seconds)
        if seconds < 0.1:
            return cancel_at(choose.randrange(6), None, choose.random() < 0.5, work)
        return cancel_at(0, seconds, choose.random() < 0.5, work)

    async def write_block(self, calls: list[Call]) -> None:
        *tokens, end = calls
        for call in calls:
            call.told = "refused"

        try:
            async with self.stream.writer(buffer_bytes=40) as writer:
                try:
                    for call in tokens:
                        call.told, call.may_be_late = "unknown", True
                        await writer.append_many(call.messages)
                        call.told = "nothing"
                        await asyncio.sleep(0)
                except asyncio.CancelledError:
                    end.told = "unknown"
                    await uncancelled(writer.append_many(end.messages))
                    await uncancelled(writer.flush())
                    tell([call for call in calls if call is end or call.told == "nothing"], is_stored=True)
                    raise
        except UrsulaError as error:
            self.note_error(error)
            tell(calls, is_stored=False)
        else:
            tell(tokens, is_stored=True)


async def uncancelled(cleanup: Coroutine[Any, Any, object]) -> None:
    try:
        await cleanup
    except asyncio.CancelledError as error:
        raise AssertionError("the cleanup was cancelled") from error


async def cancel_at(step: int, seconds: float | None, by_anyio: bool, work: Work) -> None:
    """Runs a coroutine in a task, which is cancelled when it waits for that time, or some seconds later."""
    loop, scope = asyncio.get_running_loop(), anyio.CancelScope()
    timers: list[asyncio.TimerHandle] = []

    def on_wait(number: int) -> None:
        if number == step:
            timers.append(loop.call_later(seconds or 0, scope.cancel if by_anyio else task.cancel))

    async def run() -> None:
        with scope:
            await observed(work, on_wait)

    task = asyncio.ensure_future(run())
    try:
        await asyncio.wait({task})
    finally:
        task.cancel()
        for timer in timers:
            timer.cancel()

    if not task.cancelled():
        task.result()


@types.coroutine
def observed(work: Work, on_wait: Callable[[int], None]) -> Generator[Any, None, None]:
    """Awaits a coroutine, and reports each time that it gives way to the event loop."""
    thrown: BaseException | None = None
    for number in itertools.count():
        try:
            awaited = work.throw(thrown) if thrown else work.send(None)
        except StopIteration:
            return

        on_wait(number)
        try:
            yield awaited
            thrown = None
        except BaseException as error:
            thrown = error


class Models(ServerTest):
    def test_a_sleep_loses_nothing_and_uses_no_patience(self) -> None:
        clocks = Clocks(self)
        with mock.patch.object(SleepingRun, "clocks", clocks, create=True), mock.patch.object(connection, "WAKE_SECONDS", 0.01):
            self.check(SleepingRun)

    def test_a_cancellation_at_any_await_loses_nothing_silently(self) -> None:
        with mock.patch.object(cancellation, "LAST_ATTEMPT_SECONDS", PATIENCE_SECONDS):
            self.check(CancelledRun)

    def check(self, kind: type[Run]) -> None:
        proxy, losses, log = self.proxy(), Losses(), logging.getLogger("ursula_client")
        log.addHandler(losses)
        self.addCleanup(log.removeHandler, losses)

        def run(seed: int) -> None:
            asyncio.run(kind(seed, self.name(), self.server.url, proxy, losses, FAULTS).run())

        for seed in seeds(5):
            with self.subTest(URSULA_SEED=seed), mock.patch.multiple(retries, PAUSE_MIN_MS=2, PAUSE_MAX_MS=20):
                # The time limit of a thread does not use the simulated clock.
                in_background(partial(run, seed))()
