"""The queue of one writer: its messages are stored in order, or their loss is reported.

Threads may write at the same time. Requests are sent from the event loop, one after the other; what is written meanwhile goes into
the next one.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future
from dataclasses import dataclass, replace

from ..transport import generation
from ..transport.cancellation import LAST_ATTEMPT_SECONDS, uncancel, wait_for_future
from ..transport.encoding import body_of
from ..transport.errors import UnavailableError, UrsulaError, log, result_of
from ..transport.media import is_json, is_text
from ..transport.session import Attempts
from .cohort import Cohort, start_sender
from .losses import Loss
from .producer import Fence, Producer
from .sender import LINE_BYTES, LINES_MAX, Outcome
from .target import Target
from .wire import REQUEST_BYTES, Append, Result, Stored

# Messages of one writer that are not stored yet. A full writer makes its caller wait.
BUFFER_BYTES = 8 << 20
# The messages of a batch with their commas. The body also has two brackets.
BATCH_BYTES = REQUEST_BYTES - 2

# The outboxes with messages that are not stored yet, for the end of their client or of the program.
busy: set[Outbox] = set()
# An outbox that has failed is no longer busy. The end of the program also waits for the threads that are about to report that.
reports: set[threading.Event] = set()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=reports.clear)


@contextlib.contextmanager
def reporting() -> Iterator[None]:
    reports.add(done := threading.Event())
    try:
        yield
    finally:
        reports.discard(done)
        done.set()


@dataclass(slots=True)
class Entry:
    """What one call has written. It is never divided."""

    body: bytes
    count: int
    settings: Mapping[str, str]
    closes: bool = False
    stored: Future[str] | None = None
    """Gets an offset after the entry, if its caller waits for that."""


def is_line(entry: Entry) -> bool:
    return not entry.closes and len(entry.body) <= LINE_BYTES


@dataclass(slots=True)
class Waiter:
    entries: int
    """How many entries must be stored."""
    future: Future[str]
    reports: bool
    """Whether the future brings an error to the program."""


class Outbox:
    """Messages that are not stored yet. That of a writer belongs to one stream; the others go on after a close or a deletion."""

    def __init__(
        self,
        target: Target,
        name: str | None,
        buffer_bytes: int,
        *,
        is_writer: bool,
        fence: Fence | None = None,
        on_write: Callable[[Outbox], None] | None = None,
    ) -> None:
        self.session = target.session
        self.stream = target.name
        self.target, self._buffer_bytes, self._is_writer = target, buffer_bytes, is_writer
        self.producer = Producer(target, name, outlives_stream=not is_writer, fence=fence)
        self._fence = fence
        self._on_write = on_write
        self._is_json = is_json(target.content_type)
        self._joins = self._is_json or is_text(target.content_type)
        self._generation = generation.current

        self._lock = threading.Lock()
        # The lock guards everything below.
        self._blocked: deque[tuple[Entry, Future[str]]] = deque()
        """Entries whose callers wait for room, in the order of the calls."""
        self._waiting: deque[Entry] = deque()
        self._in_flight: list[Entry] = []
        self._append: Append | None = None
        """The entries in flight. They stay here if the sender is interrupted, so that it sends the same again."""
        self._attempts = Attempts(self.session, "POST")
        """Those of the append in flight."""
        self._bytes = 0
        """Bytes that are waiting or in flight."""
        self._written = self._stored = 0
        self._is_finished = self._is_sealed = False
        self._sender: asyncio.Task[None] | None = None
        self._cohort: Cohort | None = None
        """Set while the sender is the task of a cohort."""
        self._error: UrsulaError | None = None
        self._loss: Loss | None = None
        self._unlogged: str | None = None
        """The line for the log about messages that are lost."""
        self._waiters: list[Waiter] = []
        self.offset: str | None = None
        """The offset after the last stored message."""

    # For callers

    def write(self, entry: Entry) -> Future[str] | None:
        """Takes an entry. Returns what its caller must wait for. To cancel that withdraws an entry for which there was no room yet."""
        if self._fence:
            self._fence.check()
        if self._on_write:
            self._on_write(self)
        future = entry.stored
        with self._lock:
            if self._error or self._generation != generation.current:
                self._check()
            if self._is_finished and (entry.body or not entry.closes):
                raise ValueError("the writer has finished the stream")
            if self._is_sealed and entry.body:
                raise ValueError("this writer with abandon_after has ended, because its client is closed: open another one")
            if self._is_finished or not (entry.body or entry.closes):
                return None
            if self._blocked or not self._has_room(entry):
                self._blocked = deque(blocked for blocked in self._blocked if not blocked[1].cancelled())
                future = future or Future()
                self._blocked.append((entry, future))
            else:
                self._admit(entry)
            if self in busy and (self.session.start_in_own_loop or not self._has_lost_sender()):
                return future
            busy.add(self)
        self._start()
        return future

    def flushed(self) -> Future[str] | None:
        """What to wait for until everything that was written is stored."""
        return self._watch(reports=True)

    def settled(self) -> Future[str] | None:
        """The same for a caller that leaves it to others to report an error."""
        return self._watch(reports=False)

    async def wait(self, future: Future[str]) -> str:
        """The result of a future of this outbox."""
        try:
            return await wait_for_future(future)
        except BaseException as error:
            self._leave(future, error)
            raise

    async def wait_for_earlier(self) -> None:
        """Returns when all entries so far are stored or have failed, also those that wait for room."""
        with self._lock:
            blocked = [future for _, future in self._blocked]

        is_last = False
        while not is_last:
            is_last = all(future.done() for future in blocked)
            if not (settled := self.settled()):
                return
            await self.wait(settled)

    def block(self, future: Future[str]) -> str:
        """The same for a thread."""
        if sys.is_finalizing():
            # The thread that sends has ended.
            self.abandon()
        try:
            return result_of(future)
        except BaseException as error:
            self._leave(future, error)
            raise

    def outlast_outages(self) -> None:
        """For a writer whose failure marks its run as failed."""
        self._attempts.is_of_run = True

    def seal(self) -> None:
        """Refuses further messages, because the client ends the timer of this writer."""
        with self._lock:
            self._is_sealed = True

    def hurry(self) -> None:
        """Makes the sender try again at once, and give up soon."""
        if sender := self._sender:
            # It fails if the event loop is closed.
            with contextlib.suppress(RuntimeError):
                sender.get_loop().call_soon_threadsafe(self._interrupt)

    @reporting()
    def abandon(self, reason: UrsulaError | None = None) -> None:
        """Gives up the messages that are not stored yet."""
        self._fail(reason or UnavailableError("the writer had to stop before the server took its messages", code="abandoned"))
        # Ctrl-C can leave a waiter behind that takes the error and never raises it.
        self._log()
        self.hurry()

    def adopt(self) -> None:
        """Continues in the running event loop, if that of the sender has stopped for good."""
        with self._lock:
            if self not in busy or (self._sender and self._sender.get_loop().is_running()) or self.session.has_own_loop:
                return
            self._forget_sender()
        self._start()

    def raise_error(self) -> None:
        with self._lock:
            self._check()

    @property
    def has_failed(self) -> bool:
        return self._error is not None

    @property
    def is_inherited(self) -> bool:
        return self._generation != generation.current

    def _check(self) -> None:
        if self.is_inherited:
            raise ValueError("this writer belongs to the parent process: open another one in each process")
        if self._error:
            self._note_reported()
            raise self._error.again()

    def _watch(self, reports: bool) -> Future[str] | None:
        with self._lock:
            if reports:
                self._check()
            if self._error or self._stored == self._written:
                return None
            waiter = Waiter(self._written, Future(), reports)
            self._waiters = [*(other for other in self._waiters if not other.future.cancelled()), waiter]
            restarts = self._has_lost_sender()
        if restarts:
            self._start()
        return waiter.future

    def _leave(self, future: Future[str], error: BaseException) -> None:
        """A caller has stopped waiting."""
        if isinstance(error, UrsulaError):
            self._note_reported()
        elif not future.cancel():
            self._log()

    def _note_reported(self) -> None:
        self.session.unnoticed.pop(self, None)
        if self._loss:
            self._loss.note_reported()

    def _has_room(self, entry: Entry) -> bool:
        return not self._bytes or self._bytes + len(entry.body) <= self._buffer_bytes

    def _admit(self, entry: Entry) -> None:
        self._waiting.append(entry)
        self._bytes += len(entry.body)
        self._written += 1
        if entry.closes:
            self._is_finished = self._is_writer

    def _has_lost_sender(self) -> bool:
        """Whether Ctrl-C has hit the sender, or its event loop was closed without waiting for it. The caller then starts another one."""
        if self._sender is None or not (self._sender.done() or self._sender.get_loop().is_closed()):
            return False
        self._forget_sender()
        return True

    def _forget_sender(self) -> None:
        if self._sender and not self._sender.done():
            # The garbage collector would close the task, and the errors of its closed loop would stop this writer.
            self.session.stranded.add(self._sender)
        self._sender = None

    # As a member of a cohort

    def begin_lines(self, lines_max: int, bytes_max: int) -> list[bytes] | None:
        append = self._take()
        lines = self.producer.lines_of(append) if append else None
        if lines is None or len(lines) > lines_max or sum(map(len, lines)) > bytes_max:
            return None
        self._attempts.begin()
        return lines

    async def send_plain(self) -> Result:
        if self._append is None:
            raise UnavailableError("the writer has stopped", code="abandoned")
        return await self.producer.send_plain(self._append)

    def conclude(self, outcome: Outcome | Exception) -> None:
        self._cohort = None
        if isinstance(outcome, Stored):
            self.producer.note_stored(outcome)
            if self._settle(outcome):
                self._start()
        elif isinstance(outcome, Exception):
            self._fail(outcome)
        else:
            self.continue_alone(outcome)

    def continue_alone(self, outcome: Outcome | None = None, *, is_cancelled: bool = False) -> asyncio.Task[None]:
        self._cohort = None
        self._sender = start_sender(lambda is_cancelled_early: self._send(outcome, is_cancelled or is_cancelled_early))
        return self._sender

    # The sender

    def _start(self) -> None:
        if self.session.start_in_own_loop:
            self.session.start(self._send(None, is_cancelled=False))
            return
        self._cohort = self.session.cohort(self.target.bucket)
        self._cohort.join(self)
        self._sender = self._cohort.task

    def _interrupt(self) -> None:
        """Cancels the attempt of this writer, and no other."""
        if self._sender is None or self._sender.get_loop() is not asyncio.get_running_loop():
            return
        if self._cohort:
            self._cohort.leave(self)
            self.continue_alone(is_cancelled=True)
        else:
            self._sender.cancel()

    async def _send(self, outcome: Outcome | None, is_cancelled: bool) -> None:
        """Sends until nothing waits, or a cohort can go on."""
        loop = asyncio.get_running_loop()
        self._sender = asyncio.current_task()
        deadline: asyncio.TimerHandle | None = None
        if is_cancelled:
            deadline = loop.call_later(LAST_ATTEMPT_SECONDS, self.abandon)
            # The last attempt does not wait for a pause.
            outcome = None
        while append := self._take():
            try:
                stored = await self.producer.store(append, self._attempts, outcome)
            except asyncio.CancelledError:
                # `asyncio.run` cancels all tasks at its end, and waits for them. The sender goes on while the server takes messages.
                uncancel()
                deadline = deadline or loop.call_later(LAST_ATTEMPT_SECONDS, self.abandon)
            except Exception as error:
                self._fail(error)
            else:
                if not self._settle(stored):
                    break
                if deadline:
                    deadline.cancel()
                    deadline = loop.call_later(LAST_ATTEMPT_SECONDS, self.abandon)
                elif not self.session.has_own_loop:
                    self._start()
                    break
            outcome = None
        if deadline:
            deadline.cancel()

    def _take(self) -> Append | None:
        with self._lock:
            if self._error or not (self._append or self._waiting):
                self._sender = None
                busy.discard(self)
                return None
            if self._append:
                return self._append
            self._attempts.reset()
            self._append = self._take_records() if self._has_small_records() else self._take_batch()
            return self._append

    def _take_batch(self) -> Append:
        """Takes the entries of one record."""
        waiting = self._waiting
        first = last = waiting.popleft()
        self._in_flight = [first]
        parts = [first.body] if first.body else []
        size = len(first.body)
        while waiting and not last.closes:
            if body := waiting[0].body:
                size += len(body) + 1
                if size > BATCH_BYTES or not self._joins:
                    break
                parts.append(body)
            last = waiting.popleft()
            self._in_flight.append(last)
        return Append(body_of(self._is_json, parts), first.settings, last.closes)

    def _has_small_records(self) -> bool:
        return not self._joins and len(self._waiting) > 1 and is_line(self._waiting[0]) and is_line(self._waiting[1])

    def _take_records(self) -> Append:
        """Takes the entries for one request, of which each stays a record."""
        waiting, room = self._waiting, REQUEST_BYTES
        self._in_flight = []
        while waiting and is_line(waiting[0]) and len(self._in_flight) < LINES_MAX:
            room -= self.producer.encoder.size_of(waiting[0].body)
            if room < 0:
                break
            self._in_flight.append(waiting.popleft())

        first, *others = self._in_flight
        return Append(first.body, first.settings, more=[entry.body for entry in others])

    def _take_stored(self, stored: Stored) -> list[tuple[Entry, str]]:
        """Takes the entries in flight that are stored, each with an offset after it."""
        append, entries = self._append, self._in_flight
        self._in_flight, self._append = [], None
        if not (append and append.more):
            return [(entry, stored.tail) for entry in entries]

        tails = [stored.tail, *stored.more]
        if rest := entries[len(tails) :]:
            self._in_flight = rest
            self._append = replace(append, body=rest[0].body, more=append.more[len(tails) :])
            self._attempts.continue_with_rest(stored.is_rest_unknown)
        return list(zip(entries, tails, strict=False))

    def _settle(self, stored: Stored) -> bool:
        """Returns whether the sender must go on. Otherwise the next message starts another one."""
        with self._lock:
            if self._error:
                return False
            entries = self._take_stored(stored)
            offset = entries[-1][1]
            self.offset = offset or self.offset
            self._stored += len(entries)
            due = []
            for entry, tail in entries:
                self._bytes -= len(entry.body)
                if entry.stored:
                    due.append((entry.stored, tail))
            if self._waiters:
                due += [(waiter.future, offset) for waiter in self._waiters if waiter.entries <= self._stored]
                self._waiters = [waiter for waiter in self._waiters if waiter.entries > self._stored]
            while self._blocked and (self._blocked[0][1].cancelled() or self._has_room(self._blocked[0][0])):
                entry, future = self._blocked.popleft()
                if not future.cancelled():
                    self._admit(entry)
                    due += [] if entry.stored else [(future, offset)]
            has_more = bool(self._waiting or self._append)
            if not has_more:
                self._sender = None
                busy.discard(self)
        for future, tail in due:
            if future.set_running_or_notify_cancel():
                future.set_result(tail)
        return has_more

    @reporting()
    def _fail(self, reason: Exception) -> None:
        if isinstance(reason, UrsulaError):
            error = reason
        else:
            error = UrsulaError(f"the writer has stopped: {reason!r}", may_be_applied=True)
            error.__cause__ = reason
        with self._lock:
            if self._error or self._stored == self._written:
                return
            error.may_be_applied |= self._append is not None and self._attempts.may_be_applied
            entries = [*self._in_flight, *self._waiting]
            unknown = sum(entry.count for entry in self._in_flight) if error.may_be_applied else 0
            lost = sum(entry.count for entry in entries) - unknown
            self._unlogged = f"messages for {self.target.name}: {lost} not stored, {unknown} possibly stored: {error}"
            self._error = error
            # A worker reports the errors of the writers of its leases.
            if self._is_writer and not self._fence:
                self._loss = Loss()
                self.session.remember_unnoticed(self)
            owners = [entry.stored for entry in entries if entry.stored]
            callers = [waiter.future for waiter in self._waiters if waiter.reports] + [future for _, future in self._blocked]
            others = [waiter.future for waiter in self._waiters if not waiter.reports]
            self._waiters, self._in_flight, self._append = [], [], None
            self._waiting.clear()
            self._blocked.clear()
            busy.discard(self)
        told = {future for future in (*owners, *callers) if future.set_running_or_notify_cancel()}
        if not told or not told.issuperset(owners):
            # The program may never ask.
            self._log()
        for future in told:
            future.set_exception(error.again())
        for future in others:
            if future.set_running_or_notify_cancel():
                future.set_result("")

    @reporting()
    def _log(self) -> None:
        with self._lock:
            line, self._unlogged = self._unlogged, None
        if line:
            log.error("%s", line)
