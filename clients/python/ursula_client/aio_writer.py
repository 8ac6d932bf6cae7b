"""The writer for asyncio. `sync_stream.py` offers the same for threads."""

from __future__ import annotations

from collections.abc import Iterable
from types import TracebackType
from typing import TYPE_CHECKING, Generic

from .read.events import T
from .transport.cancellation import give_way, shield_cleanup
from .transport.encoding import MISSING, Missing
from .write import ending
from .write.keepalive import WriterKeepalive
from .write.outbox import Entry, Outbox
from .write.timers import Duration

if TYPE_CHECKING:
    from .aio_stream import AsyncStream

# Appends between two pauses of a writer.
BURST = 500


class AsyncWriter(Generic[T]):
    """Appends messages in the background, in order, each stored once. Made by `AsyncStream.writer`.

    `append` returns when there is room for the message, `flush` when everything is stored. An error is raised by the next call, and at
    the latest by `flush`, which the end of an `async with` block calls.
    """

    def __init__(self, stream: AsyncStream[T], outbox: Outbox, abandon_after: Duration | None = None, sets_status: bool = False) -> None:
        self.stream = stream
        self._outbox = outbox
        self._burst = 0
        self._keepalive: WriterKeepalive | None = None
        if abandon_after is not None:
            self._keepalive = WriterKeepalive(self, outbox, stream._target, stream._settings, abandon_after, sets_status)

    async def append(self, data: T) -> None:
        """Takes a message. Waits only while the buffer is full."""
        await self._write(self.stream._entry(data))

    async def append_many(self, messages: Iterable[T]) -> None:
        """Takes messages that are stored in one append: all of them or none, and nothing between them."""
        await self._write(self.stream._entry_of_many(messages))

    async def flush(self) -> str | None:
        """Returns when everything is stored, with the offset after it."""
        if flushed := self._outbox.flushed():
            await self._outbox.wait(flushed)
        elif self._keepalive:
            await self._keepalive.begun()
        return self._outbox.offset

    async def finish(self, data: T | Missing = MISSING) -> None:
        """Stores everything, with a last message if there is one, and closes the stream."""
        with shield_cleanup():
            if self._keepalive and self._keepalive.has_status_to_set:
                # The status must follow the last message, and a closed stream refuses the timer that sets it.
                if not isinstance(data, Missing):
                    await self.append(data)
                await self.flush()
                await self._keepalive.cancel()
                data = MISSING

            await self._write(self.stream._last_entry(data))
            await self.flush()
            self._stop_renewing()

    async def __aenter__(self) -> AsyncWriter[T]:
        if self._keepalive is None:
            return self
        if self._keepalive.has_ended:
            raise ValueError("this writer with abandon_after has ended: open another one")

        self._keepalive.is_in_block = True
        try:
            await self._keepalive.begun()
        except BaseException:
            self._stop_renewing()
            raise
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        try:
            if ending.is_cancellation(kind):
                await ending.last_attempt([self._outbox])
            else:
                await ending.or_last_attempt(self.flush(), [self._outbox])
            if self._keepalive and kind is None:
                await self._keepalive.cancel()
        finally:
            self._stop_renewing()

    def _stop_renewing(self) -> None:
        if self._keepalive:
            self._keepalive.stop()

    async def _write(self, entry: Entry) -> None:
        if room := self._outbox.write(entry):
            await self._outbox.wait(room)
        self._burst += 1
        if self._burst == BURST:
            # A loop of appends must not keep the event loop from sending them.
            self._burst = 0
            await give_way()
