"""Hands the pending events of one stream to the handler, and decides what each outcome means."""

from __future__ import annotations

import asyncio
import inspect
from collections import deque
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol
from urllib.parse import quote

from ..read.events import Event
from ..read.reader import Reader
from ..transport.cancellation import LAST_ATTEMPT_SECONDS, uncancel
from ..transport.errors import FencedError, NotFoundError, TrimmedError, UrsulaError, log
from ..transport.session import Session
from .event import Delivery, LeasedEvent
from .interrupts import Interrupts, Watch
from .lease import Lease, Link
from .options import Options, Retry, UnusableFunctionError, call_handler, call_predicate, has_fields
from .reasons import reason_of
from .reporter import Reporter
from .steps import Steps, subscription_of_record
from .timer_keys import TimerKeys, event_key
from .writers import Writers

if TYPE_CHECKING:
    from ..aio_stream import AsyncStream

# How long a job keeps its stream after a failure for which the server makes no pause.
PAUSE_SECONDS = 1.0
LOST = (
    "the lease ended while a message of %s was handled, so it may come again: "
    "the server has withdrawn the lease, or an outage, a frozen process or a blocked event loop has prevented a renewal for %g s"
)


@dataclass(slots=True, frozen=True)
class Source:
    """A subscription, and the client that reaches it."""

    session: Session
    bucket: str
    name: str
    path: str
    open_stream: Callable[..., AsyncStream]
    event_type: type[LeasedEvent]


@dataclass(slots=True)
class Outcome:
    """How a function of the program has ended."""

    result: object = None
    error: BaseException | None = None


class Runner(Protocol):
    """Runs the functions of the program."""

    has_threads: bool

    async def call(self, function: Callable[[], object]) -> Outcome:
        """Also awaits the result. Passes a cancellation on, and returns only when the function has ended."""


class Owner(Protocol):
    """The worker, as far as its jobs need it."""

    source: Source
    options: Options
    runner: Runner
    reporter: Reporter
    interrupts: Interrupts | None
    error: BaseException | None

    @property
    def is_stopped(self) -> bool: ...

    def fail(self, error: BaseException) -> None: ...

    def fail_request(self, error: BaseException) -> None: ...


class Job:
    """Takes one slot of the worker until its `task` ends."""

    _event: Event
    _steps: Steps
    """Those of `_event`, which is the current one."""

    def __init__(self, worker: Owner, lease: Lease, link: Link) -> None:
        self.lease = lease
        self._link = link
        self._worker = worker
        self._stream = worker.source.open_stream(link.stream)
        self._writers = Writers(lease, link, worker.reporter.wake)
        self._queued: deque[Event] = deque()
        self._attempt = link.attempt
        """That of the current event."""
        self._must_acknowledge = False
        """Whether the server must know the progress before the next handler begins."""
        self._has_skipped_gap = False
        self._watch: Watch | None = None
        self._is_handling = False
        self._is_cancelled = False
        self.task = asyncio.create_task(self._run())

    def stop(self) -> None:
        """Ends the job after its current event."""
        if not self._is_handling:
            self.cancel()

    def cancel(self) -> None:
        # A second cancellation would interrupt the cleanup of the handler.
        if not self._is_cancelled:
            self._is_cancelled = True
            self.task.cancel()

    def note_lost(self) -> None:
        self._writers.close()
        if self._watch:
            self._watch.ending.set()
        self.cancel()

    @property
    def _may_go_on(self) -> bool:
        link = self._link
        return not (self._worker.is_stopped or self.lease.loss.is_set() or link.has_failed or link.is_replaced)

    async def _run(self) -> None:
        try:
            await self._serve_all()
        except NotFoundError:
            # The stream was deleted.
            return
        except UrsulaError as error:
            if not self._worker.options.retry:
                self._worker.fail_request(error)
                return
            log.warning("cannot read %s, so its messages wait: %s", self._link.stream, error)
            await asyncio.sleep(PAUSE_SECONDS)
        finally:
            self._writers.close()

    async def _serve_all(self) -> None:
        link = self._link
        async with aclosing(pending(self._worker.source, link)) as batches:
            async for batch in batches:
                self._queued.extend(batch)
                while self._queued:
                    self._event = self._queued.popleft()
                    if not await self._serve(self._event):
                        return
                    self._note_done()

                if link.done < link.tail and not self._may_go_on:
                    return

        # The last claimed events can be trimmed.
        link.done = max(link.done, link.tail)
        link.is_finished = True

    def _note_done(self) -> None:
        self._link.done = self._event.next
        self._attempt = 1

    async def _serve(self, event: Event) -> bool:
        """Returns whether the current event is done. That can be a later one than `event`."""
        if not self._may_go_on:
            return False
        selection = await self._select(event)
        if selection.error is not None:
            await self._note_error(selection.error)
            return False
        if not selection.result:
            self._must_acknowledge = True
            self._has_skipped_gap |= event.after_trim
            return True
        if self._may_go_on:
            await self._move_cursor()
        if not self._may_go_on:
            return False
        event.after_trim |= self._has_skipped_gap
        self._must_acknowledge = False
        self._has_skipped_gap = False

        if self._worker.interrupts is None:
            return await self._handle()

        with self._worker.interrupts.watch(self._stream, event, self.lease.loss) as self._watch:
            await self._watch.scan()
            return self._may_go_on and await self._handle()

    async def _select(self, event: Event) -> Outcome:
        where = self._worker.options.where
        if callable(where):
            return await self._worker.runner.call(partial(call_predicate, where, event))
        return Outcome(is_selected(event, where))

    async def _move_cursor(self) -> None:
        """A crash counts against the event at the cursor, which must be neither skipped nor near its last attempt."""
        link = self._link
        if link.has_progress and (self._must_acknowledge or link.attempt > 1):
            link.acknowledged = asyncio.get_running_loop().create_future()
            self._worker.reporter.wake()
            await link.acknowledged
        else:
            # A handler that never awaits must leave time for renewals.
            await asyncio.sleep(0)

    async def _handle(self) -> bool:
        self._steps = self._new_steps()
        self._is_handling = True
        try:
            if self._watch:
                error = await self._call_watched(self._watch)
            else:
                error = await self._error_of(self._call_for_queued)

            # A stream remembers few keys of timers, so a crash must not repeat a long row of such events.
            self._must_acknowledge = self._steps.has_read
            return await self._conclude(error)
        finally:
            self._is_handling = False

    def _new_steps(self) -> Steps:
        key = event_key(self._worker.source.name, self._event)
        return Steps(self._stream, self._event, key, self._writers, self._watch)

    async def _error_of(self, function: Callable[[], object]) -> BaseException | None:
        outcome = await self._worker.runner.call(function)
        return outcome.result if isinstance(outcome.result, Retry) else outcome.error

    def _call(self, handler: Callable[[Any], Any], watch: Watch | None = None) -> object:
        worker = self._worker
        keys = TimerKeys(self._steps.key)
        loss = watch.ending if watch else self.lease.loss
        delivery = Delivery(self._attempt, loss, self._writers, worker.source.open_stream, keys, self._steps, watch)

        return call_handler(handler, worker.source.event_type._of(self._event, delivery))

    def _call_for_queued(self) -> object:
        """Calls the handler. A thread goes on with the next events, because a switch to the event loop costs more than an event."""
        while True:
            result = self._call(self._worker.options.handler)
            if not self._worker.runner.has_threads or self._needs_event_loop(result):
                return result

            self._note_done()
            self._event = self._queued.popleft()
            self._steps = self._new_steps()

    def _needs_event_loop(self, result: object) -> bool:
        """Whether anything must happen between a handler that has returned this result and the next one."""
        is_done = not (isinstance(result, Retry) or inspect.isawaitable(result) or self._writers.has_unflushed)
        must_acknowledge = self._steps.has_read or self._link.attempt > 1
        if not is_done or must_acknowledge or self._is_cancelled or not self._may_go_on:
            return True

        where = self._worker.options.where
        return not self._queued or callable(where) or not is_selected(self._queued[0], where)

    async def _call_watched(self, watch: Watch) -> BaseException | None:
        """Calls the handler unless it is interrupted already, and `on_interrupt` after an interruption."""
        options = self._worker.options
        error: BaseException | None = None
        if not watch.is_interrupted:
            watch.cancel_handler = self.task.cancel
            error = await self._error_of(partial(self._call, options.handler, watch))
            if watch.cancel_handler is None:
                uncancel()
            watch.cancel_handler = None

        if not watch.is_interrupted or is_fatal(error):
            return error
        # The event comes again. After Ctrl-C, no thread may be left for `on_interrupt`.
        if self._is_cancelled or self._worker.error is not None:
            return asyncio.CancelledError()
        if isinstance(error, Exception) and not isinstance(error, FencedError):
            log.warning("the interrupted handler of a message of %s has ended with %r", self._link.stream, error)

        try:
            await self._steps.finish_interrupted()
        except (UrsulaError, asyncio.CancelledError) as failure:
            return failure
        return await self._error_of(partial(self._call, options.on_interrupt)) if options.on_interrupt else None

    async def _conclude(self, error: BaseException | None) -> bool:
        if error is None:
            error = await self._flush()
        is_lost = self.lease.loss.is_set()
        if is_lost:
            log.warning(LOST, self._link.stream, self.lease.seconds)
        if error is None:
            return not is_lost
        await self._note_error(error)
        await self._writers.settle(None if self._link.has_failed else LAST_ATTEMPT_SECONDS)
        return False

    async def _flush(self) -> BaseException | None:
        try:
            if self._is_cancelled:
                await self._writers.settle(LAST_ATTEMPT_SECONDS)
            await self._writers.flush()
        except (UrsulaError, asyncio.CancelledError) as error:
            return error
        return None

    async def _note_error(self, error: BaseException) -> None:
        if isinstance(error, asyncio.CancelledError):
            # If `asyncio.run` has cancelled all tasks, the worker learns that in this pass of the event loop.
            await asyncio.sleep(0)
            if self._may_go_on:
                failure = RuntimeError("the handler was cancelled, but not by its worker")
                failure.__cause__ = error
                self._note_failure(failure)
        elif isinstance(error, UnusableFunctionError) or not isinstance(error, Exception):
            self._worker.fail(error)
        elif self._is_cancelled or self.lease.loss.is_set():
            log.warning("the interrupted handler of a message of %s has ended with %r", self._link.stream, error)
        else:
            self._note_failure(error)

    def _note_failure(self, error: Exception) -> None:
        link = self._link
        link.has_failed = True
        link.reason = reason_of(error)

        if isinstance(error, Retry):
            link.retry_after = error.after
            log.info("a message of %s is postponed (attempt %s): %s", link.stream, self._attempt, error)
        elif self._worker.options.retry:
            log.error("a message of %s has failed (attempt %s): %r", link.stream, self._attempt, error, exc_info=error)
        else:
            self._worker.fail(error)


def is_selected(event: Event, fields: Mapping[str, Any] | None) -> bool:
    return subscription_of_record(event.data) is None if fields is None else has_fields(event.data, fields)


def is_fatal(error: BaseException | None) -> bool:
    """Whether it ends the worker, and is no attempt."""
    if error is None or isinstance(error, asyncio.CancelledError):
        return False
    return isinstance(error, UnusableFunctionError) or not isinstance(error, Exception)


async def pending(source: Source, link: Link) -> AsyncGenerator[list[Event], None]:
    """The claimed events of a stream, in parts. After a trim they continue with the earliest one.

    They also continue after events whose loss an operator has accepted.
    """
    path = f"{source.bucket}/{quote(link.stream)}"
    start = link.acked
    after_trim = False
    while start < link.tail:
        reader = Reader(source.session, path, link.stream, start, False)
        try:
            async with aclosing(reader.read(link.tail, None)) as batches:
                async for batch in batches:
                    batch[0].after_trim |= after_trim
                    after_trim = False
                    yield batch
            return
        except TrimmedError as trimmed:
            if not trimmed.earliest or trimmed.earliest <= start:
                raise
            start = trimmed.earliest
            after_trim = True
        except UrsulaError as error:
            after_gap = error.headers.get("stream-next-offset", "")
            if error.headers.get("stream-lost") != "true" or after_gap <= start:
                raise

            log.warning("messages of %s before %s are lost, and are skipped", link.stream, after_gap)
            start = after_gap
            after_trim = True
