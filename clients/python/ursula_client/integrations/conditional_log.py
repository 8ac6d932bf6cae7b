"""A stream that several processes write, each of which keeps a state that follows from its records.

A process catches up, computes records from its state, and appends them on the condition that the stream still ends where it has read.
If another process was first, it catches up and computes again. What a record means is up to a subclass.
"""

from __future__ import annotations

import asyncio
import random
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

from ..aio_stream import AsyncStream
from ..read.events import Event
from ..transport.errors import ConflictError, NotFoundError, TrimmedError, UrsulaError
from ..transport.offsets import START, ZERO, is_start

# How often in a row a read or an append can fail because of other processes, without any progress in the stream.
STALLS_MAX = 8
BACKOFF_SECONDS_MAX = 0.5


@dataclass
class Doubt:
    """The last attempt to store something whose outcome is unknown."""

    attempt: tuple[str, Sequence[Any]] | None = None
    """Its condition and its records."""


class ConditionalLog(ABC):
    """One caller at a time, in the library's event loop. A cancelled call leaves the state valid up to `tail`."""

    def __init__(self, stream: AsyncStream) -> None:
        self.stream = stream
        self._conflicts = self._stalls = 0
        self._last_conflict: str | None = None
        self.forget()

    def forget(self) -> None:
        """Returns to the state of an empty stream. A subclass extends this."""
        self.tail = START
        self.is_cut = False
        """Whether a trim has removed records before the first known one."""
        self._last: Event | None = None
        """If a subclass sets this, the last record is read again, to notice a stream that was replaced by one with the same offsets."""

    @abstractmethod
    def _apply(self, event: Event) -> None:
        """Adds a record to the state."""

    def _is_same(self, known: Event, found: Event) -> bool:
        return (known.time, known.data) == (found.time, found.data)

    def _take(self, event: Event) -> None:
        self.tail = event.next
        self.is_cut |= event.after_trim
        self._apply(event)

    # Reading

    async def catch_up(self, read: Callable[[], Awaitable[None]] | None = None, restarts_max: int = STALLS_MAX) -> bool:
        """Runs `read_on`, or a `read` in its place. Starts over if the stream was trimmed or replaced. Returns whether it exists."""
        restarts = 0
        while True:
            try:
                await (read or self.read_on)()
                return True
            except UrsulaError as error:
                if is_missing(error):
                    self.forget()
                    return False
                if not is_stale(error) or restarts == restarts_max:
                    raise

            self.forget()
            restarts += 1

    async def read_on(self) -> None:
        """Applies the records after `tail`."""
        known = self._last
        async with aclosing(self.stream.read(known.offset if known else self.tail)) as events:
            if known:
                found = await anext(events, None)
                if not (found and found.next == known.next and self._is_same(known, found)):
                    raise TrimmedError(f"the stream {self.stream.name} was replaced (offset_gone)", code="offset_gone")

            async for event in events:
                self._take(event)

        if self.tail == START:
            # A stream that was trimmed completely has no event that tells so.
            earliest = (await self.stream.info()).earliest
            if not is_start(earliest):
                self.tail, self.is_cut = earliest, True

    # Writing

    async def append(self, batches: Sequence[Sequence[Any]], doubt: Doubt | None = None, creator: AsyncStream | None = None) -> bool:
        """Stores each batch as one append, with nothing between them, and applies its records. False if the caller must catch up.

        The batches form one change, and the last batch commits it. So `doubt` records only the attempt to append the last batch.
        `creator` is a handle with the settings of a new stream.
        """
        for number, records in enumerate(batches, 1):
            own_doubt = doubt if doubt and number == len(batches) else Doubt()
            if not await self._try_append(creator or self.stream, records, own_doubt):
                await self._back_off(has_stored_parts=number > 1)
                return False

        self._conflicts = self._stalls = 0
        return True

    async def has_landed(self, doubt: Doubt) -> bool:
        """Whether the stream has the attempt, which can only be at its condition.

        An attempt that is still on its way makes the next `append` fail, so ask before each.
        """
        if doubt.attempt is None:
            return False

        offset, records = doubt.attempt
        try:
            return [event.data async for event in self.stream.read(offset, limit=len(records))] == records
        except UrsulaError as error:
            if is_stale(error):
                return False
            raise

    async def delete(self) -> None:
        await delete_if_present(self.stream)
        self.forget()

    async def _try_append(self, stream: AsyncStream, records: Sequence[Any], doubt: Doubt) -> bool:
        offset, earlier = self.tail, doubt.attempt
        # A cancellation leaves the doubt, too.
        doubt.attempt = offset, records
        try:
            end = await append_at(stream, offset, records)
        except UrsulaError as error:
            if not error.may_be_applied:
                doubt.attempt = earlier
            # If the records were stored, they are gone with their stream.
            if is_outdated(error, offset):
                return False
            raise

        if end is None:
            doubt.attempt = earlier
            return False

        for record in records:
            self._take(Event(record, offset, end, None, stream.name))
        return True

    async def _back_off(self, has_stored_parts: bool) -> None:
        """Without a pause, two processes could interrupt each other's parts for ever."""
        self._stalls = self._stalls + 1 if self.tail == self._last_conflict else 0
        self._last_conflict = self.tail
        if self._stalls == STALLS_MAX:
            self._stalls = 0
            message = f"{self.stream.name} keeps refusing an append at {self.tail}, where a read of it ends (offset_mismatch)"
            raise ConflictError(message, code="offset_mismatch")

        seconds = BACKOFF_SECONDS_MAX if has_stored_parts else min(BACKOFF_SECONDS_MAX, 0.001 * self._conflicts**2)
        self._conflicts += 1
        await asyncio.sleep(random.uniform(0, seconds))


async def append_at(stream: AsyncStream, offset: str, records: Sequence[Any]) -> str | None:
    """The offset after the records. `None` if they are not stored, because the stream no longer ends at the offset."""
    try:
        return await stream.append_many(records, if_match=offset)
    except UrsulaError as error:
        if error.may_be_applied or not is_outdated(error, offset):
            raise
        return None


async def delete_if_present(stream: AsyncStream) -> None:
    try:
        await stream.delete()
    except UrsulaError as error:
        if not is_missing(error):
            raise


def is_outdated(error: UrsulaError, condition: str) -> bool:
    """Whether an append can succeed after catching up. At the start it creates its stream, so a missing one stays missing."""
    return isinstance(error, ConflictError) or (is_stale(error) and condition not in (START, ZERO))


def is_stale(error: UrsulaError) -> bool:
    """Whether a position is trimmed, or of a stream that was deleted or replaced."""
    return is_missing(error) or error.code in ("offset_gone", "offset_invalid")


def is_missing(error: UrsulaError) -> bool:
    """A missing bucket is a mistake of the program, and no empty conversation."""
    return isinstance(error, NotFoundError) and error.code != "bucket_not_found"
