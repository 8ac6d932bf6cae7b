"""Stores records and attributes of many streams for callers that cannot wait. What it cannot store is logged, and raised by a flush."""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
import weakref
from collections import deque
from collections.abc import Collection, Mapping
from contextlib import suppress
from contextvars import Context
from dataclasses import dataclass, field
from typing import Any

from ...aio_stream import AsyncStream
from ...transport import generation
from ...transport.cancellation import shield_cleanup
from ...transport.errors import UnavailableError, UrsulaError, log
from ...write import ending
from ...write.losses import Loss
from ...write.outbox import BATCH_BYTES, Outbox
from .. import liveness, parts, runs
from . import links

# Streams with something to store, and how many of them have a request in flight.
STREAMS_MAX = 10_000
SENDERS_MAX = 32


@dataclass(slots=True, eq=False)
class Batch:
    """One append, and the change of attributes after it."""

    records: list[bytes] = field(default_factory=list)
    size: int = 0
    beside: int = 0
    """How much of the size does not count against the buffer."""
    attributes: Mapping[str, Any] = field(default_factory=dict)
    """The append creates a missing stream with them."""
    has_new_attributes: bool = False
    provisional: str | None = None
    """A title that they replace."""
    owner: weakref.ref[Any] | None = None
    """That of the run, while the attributes say `running`."""
    is_in_flight: bool = False
    outbox: Outbox | None = None
    done: concurrent.futures.Future[None] = field(default_factory=concurrent.futures.Future)

    def has_room(self, size: int) -> bool:
        commas = len(self.records)
        return size == 0 or self.size + commas + size <= BATCH_BYTES


class Spool:
    """Any thread can call it. The requests of one stream are sent one after the other."""

    def __init__(self, connection: runs.Connection, buffer_bytes: int, maintained: Collection[str]) -> None:
        self._connection, self._buffer_bytes, self._maintained = connection, buffer_bytes, maintained
        self._reset()
        _spools.add(self)

    def _reset(self) -> None:
        self._generation = generation.current
        # The garbage collector can end a span, which takes the lock, while the same thread has it.
        self._lock = threading.RLock()
        self._batches: dict[str, deque[Batch]] = {}
        self._ready: deque[str] = deque()
        """The streams with batches that no sender has taken."""
        self._bytes = self._bytes_beside = self._senders = 0
        self._is_overflowing = False
        self._error: Exception | None = None
        """The first one since the last flush."""
        self._lost = 0

    def _locked(self) -> threading.RLock:
        # The parent process sends what it had buffered.
        if self._generation != generation.current:
            self._reset()
        return self._lock

    def put(
        self,
        name: str,
        records: list[bytes],
        attributes: Mapping[str, Any],
        are_new: bool,
        provisional: str | None,
        owner: weakref.ref[Any] | None,
    ) -> None:
        """Returns at once. A full buffer drops the records, but keeps new attributes, so that the status is right in the end."""
        ending.guard_child_process()
        size = sum(map(len, records))
        with self._locked():
            has_queue = name in self._batches or len(self._batches) < STREAMS_MAX
            fits = has_queue and (self._bytes == 0 or self._bytes + size <= self._buffer_bytes)
            # One record in parts can wait beside the buffer, which it may exceed.
            is_beside = has_queue and size > parts.RECORD_BYTES_MAX and self._bytes_beside == 0
            fits |= is_beside
            for record in records if fits else ():
                batch = self._open_batch(name, len(record))
                batch.records.append(record)
                batch.size += len(record)
                batch.beside += len(record) if is_beside else 0
                batch.attributes = batch.attributes or attributes
            if is_beside:
                self._bytes_beside = size
            elif fits:
                self._bytes += size
            if has_queue and are_new:
                batch = self._open_batch(name, 0)
                # An error belongs to its status.
                earlier = {key: value for key, value in batch.attributes.items() if key != "error"}
                batch.attributes = {**earlier, **attributes}
                batch.has_new_attributes = True
                batch.owner = owner
                batch.provisional = batch.provisional if provisional is None else provisional
            if fits:
                return
            is_news, self._is_overflowing = not self._is_overflowing, True
        advice = "the server is too slow or cannot be reached, so records are dropped until it has room"
        self.report(name, len(records), UnavailableError(f"the buffer is full: {advice}", code="abandoned"), logs=is_news)

    def report(self, name: str, records: int, error: Exception, logs: bool = True) -> None:
        """Counts records that are lost."""
        with self._locked():
            self._error = self._error or error
            self._lost += records
        if logs:
            log.error("the trace %s is incomplete: %s", name, error)

    def flush(self, seconds: float | None = None) -> None:
        """Waits for what was put before. Raises if anything was lost since the last flush, or if the time is over."""
        _, late = concurrent.futures.wait([batch.done for batch in self._unfinished()], seconds)
        self._raise(bool(late))

    async def flush_async(self) -> None:
        await _wait_for(self._unfinished())
        self._raise(False)

    async def settle(self, link: str) -> None:
        """Waits for what was put before for the traces of one session. Leaves errors to a flush."""
        await _wait_for([batch for batch in self._unfinished() if link in batch.attributes])

    def finish(self) -> None:
        """Like `flush`, but gives up what is left after the time that the end of a program allows."""
        batches = self._unfinished()
        concurrent.futures.wait([batch.done for batch in batches], ending.exit_seconds())
        for batch in batches:
            if self._settle(batch):
                self.report("", len(batch.records), UnavailableError("the server has not answered in time", code="abandoned"), logs=False)
                if batch.outbox:
                    batch.outbox.abandon()
        try:
            self._raise(False)
        except UrsulaError as error:
            # The SDK catches the error, and by default logs it without its text.
            log.error("%s", error)
            if not threading.main_thread().is_alive():
                # The program has ended, so the error reaches none of its calls.
                Loss()
            raise

    def _unfinished(self) -> list[Batch]:
        with self._locked():
            return [batch for batches in list(self._batches.values()) for batch in list(batches) if not batch.done.done()]

    def _raise(self, is_late: bool) -> None:
        with self._locked():
            error, lost, self._error, self._lost = self._error, self._lost, None, 0
        if error:
            message = f"traces are incomplete, up to {lost} records are not stored: {error}"
            raise (error.again(message) if isinstance(error, UrsulaError) else UrsulaError(message)) from error
        if is_late:
            raise UnavailableError("the server has not taken all traces in time; they are still being sent", may_be_applied=True)

    def _open_batch(self, name: str, size: int) -> Batch:
        if name not in self._batches:
            self._batches[name] = deque()
            self._ready.append(name)
            if self._senders < SENDERS_MAX:
                self._senders += 1
                # The caller's context has its trace, which the renewals would then keep alive.
                Context().run(self._connection.start, self._send())
        batches = self._batches[name]
        if not batches or batches[-1].is_in_flight or batches[-1].done.done() or not batches[-1].has_room(size):
            batches.append(Batch())
        return batches[-1]

    def _settle(self, batch: Batch) -> bool:
        """False if it was settled before."""
        with self._lock:
            if batch.done.done():
                return False
            self._bytes -= batch.size - batch.beside
            self._bytes_beside -= batch.beside
            self._is_overflowing &= self._bytes > 0
            batch.done.set_result(None)
            return True

    async def _send(self) -> None:
        while True:
            with self._lock:
                if not self._ready:
                    self._senders -= 1
                    return
                name = self._ready.popleft()
                batch = self._batches[name][0]
                batch.is_in_flight = True
            await self._store(name, batch)
            with self._lock:
                self._settle(batch)
                self._batches[name].popleft()
                if self._batches[name]:
                    self._ready.append(name)
                else:
                    del self._batches[name]

    async def _store(self, name: str, batch: Batch) -> None:
        """Does nothing more for a batch that `finish` has given up."""
        client = self._connection.client
        try:
            stream = client.stream(name, attributes=batch.attributes)
            if batch.records and not batch.done.done():
                batch.outbox, stored = stream._enqueue(stream._entry_of(batch.records))
                await batch.outbox.wait(stored)
        except Exception as error:
            if not batch.done.done():
                self.report(name, len(batch.records), error)
        try:
            if batch.has_new_attributes and not batch.done.done():
                await self._label(client.stream(name), batch)
        except Exception as error:
            self.report(name, 0, error)

    async def _label(self, stream: AsyncStream, batch: Batch) -> None:
        maintained = {*self._maintained, *filter(links.is_link, batch.attributes)}
        try:
            await runs.label(stream, {"error": None, **batch.attributes}, maintained, batch.provisional)
            if batch.owner is None:
                liveness.stop(stream)
        finally:
            if batch.owner:
                liveness.begin(stream, batch.attributes.get("run"), batch.owner)
            else:
                liveness.conclude(stream, batch.attributes)


async def _wait_for(batches: list[Batch]) -> None:
    if batches:
        with shield_cleanup():
            await asyncio.wait([asyncio.wrap_future(batch.done) for batch in batches])


_spools: weakref.WeakSet[Spool] = weakref.WeakSet()


def _finish_all() -> None:
    """The SDK shuts down neither a processor that was replaced, nor one in a child of `multiprocessing`."""
    for spool in list(_spools):
        # It is in the log.
        with suppress(UrsulaError):
            spool.finish()


ending.before_exit.append(_finish_all)
