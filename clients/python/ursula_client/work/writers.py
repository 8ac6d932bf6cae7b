"""The writers of a lease. Their epoch is its generation, so the first append of a later holder fences them."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import TYPE_CHECKING

from ..transport.errors import FencedError
from ..transport.session import Attempts, Session
from ..write import ending, timers
from ..write.outbox import BUFFER_BYTES, Outbox
from ..write.producer import Fence, identity
from .lease import Lease, Link

if TYPE_CHECKING:
    from ..aio_stream import AsyncStream, AsyncWriter


class Writers:
    """One writer for each target of a source stream: a second one would repeat sequence 0. Threads may call `get`."""

    def __init__(self, lease: Lease, link: Link, on_loss: Callable[[], None]) -> None:
        self._lease = lease
        self._link = link
        self._on_loss = on_loss
        self._is_closed = False
        self._lock = threading.Lock()
        self._writers: dict[str, AsyncWriter] = {}
        self._unflushed: set[Outbox] = set()

    def get(self, stream: AsyncStream) -> AsyncWriter:
        with self._lock:
            if stream.name not in self._writers:
                claimed_tail = self._link.tail if stream.name == self._link.stream else None
                fence = Fence(self._lease.generation, self.check, self._note_fenced, claimed_tail, self._link.attempt > 1)
                name = self._link.producer_id
                outbox = Outbox(stream._target, name, BUFFER_BYTES, is_writer=True, fence=fence, on_write=self._unflushed.add)
                self._writers[stream.name] = stream._writer_of(outbox)
            writer = self._writers[stream.name]
        if writer.stream.content_type != stream.content_type:
            raise ValueError(f"the writer of this lease for {stream.name} has the type {writer.stream.content_type}")
        return writer

    @property
    def has_unflushed(self) -> bool:
        return bool(self._unflushed)

    async def flush(self) -> None:
        """Raises the error of a writer, also if the handler has caught it."""
        while self._unflushed:
            outbox = self._unflushed.pop()
            if flushed := outbox.flushed():
                await outbox.wait(flushed)

    async def flush_all(self) -> None:
        """Flushes for a running handler. `flush` still reports an error afterwards."""
        for outbox in self._outboxes():
            if flushed := outbox.flushed():
                await outbox.wait(flushed)

    async def change_timer(self, stream: AsyncStream, request: timers.Request) -> None:
        """Comes after what was written to the stream, and is fenced like that."""
        self.check()
        if writer := self._writers.get(stream.name):
            await writer.flush()
        producer = identity(self._link.producer_id, self._lease.generation)
        attempts = LeasedAttempts(stream._session, request.method, self.check)
        try:
            await timers.ask(stream._target, request, producer, attempts=attempts)
        except FencedError as error:
            if error.code == "producer_epoch_stale":
                self._note_fenced()
            raise

    async def settle(self, seconds: float | None) -> None:
        """Waits for the messages of a handler that has not succeeded."""
        await ending.settle(self._outboxes(), seconds)

    def close(self) -> None:
        """Drops what is not stored yet, and refuses further messages."""
        self._is_closed = True
        for outbox in self._outboxes():
            outbox.abandon(self._error())

    def _outboxes(self) -> list[Outbox]:
        with self._lock:
            return [writer._outbox for writer in self._writers.values()]

    def check(self) -> None:
        if self._is_closed or self._lease.loss.is_set():
            raise self._error()

    def _note_fenced(self) -> None:
        self._lease.loss.set()
        self._on_loss()

    def _error(self) -> FencedError:
        return FencedError(f"the lease of {self._link.stream} is lost or has ended (lease_lost)", code="lease_lost")


class LeasedAttempts(Attempts):
    """Sends no attempt after the end of a lease."""

    def __init__(self, session: Session, method: str, check: Callable[[], None]) -> None:
        super().__init__(session, method)
        self._check = check

    def begin(self) -> None:
        try:
            self._check()
        except FencedError as error:
            error.may_be_applied = self.may_be_applied
            raise
        super().begin()
