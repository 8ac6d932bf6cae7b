"""States of a stream, computed with a function of the program. The same code serves both clients: folds run where they are asked for,
never in the event loop of the client for threads.
"""

from __future__ import annotations

import copy
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from datetime import datetime
from typing import Any, Generic, Protocol, TypeVar

from ..transport.encoding import exact_json
from ..transport.errors import TrimmedError
from ..transport.offsets import NOW, START, ZERO, are_comparable
from . import events
from .events import Event, Position
from .state import Change, compare

S = TypeVar("S")
T = TypeVar("T")

# Events between two checkpoints.
CHECKPOINT_EVENTS = 10_000
# The most states that are kept for later questions about the past.
MARKS_MAX = 32
# A fold keeps its first state after so many events, and the next ones at growing distances. So copies cost little beside it.
MARK_EVENTS_MIN = 1000
MARK_GROWTH = 1.25


class Source(Protocol):
    """The stream, as far as folds need it."""

    def batches(self, start: str, stop: str | None) -> AsyncIterator[list[Event]]: ...

    async def offset_of(self, position: str | datetime, later_ms: int) -> str: ...

    async def checkpoint(self, content_type: str, before: str | None) -> Event | None: ...

    async def publish(self, offset: str, content_type: str, body: bytes) -> None: ...


class Marks(Generic[S]):
    """Copies of states that were computed, by the offset after their last event. The one that was used longest ago goes first."""

    def __init__(self) -> None:
        self._states: dict[str, S] = {}

    def add(self, offset: str, state: S) -> None:
        self._states.pop(offset, None)
        self._states[offset] = copy.deepcopy(state)

        if len(self._states) > MARKS_MAX:
            del self._states[next(iter(self._states))]

    def nearest(self, end: str | None) -> str | None:
        """The last offset with a state, up to `end`."""
        return max((offset for offset in self._states if end is None or is_within(offset, end)), default=None)

    def take(self, offset: str) -> S:
        self._states[offset] = self._states.pop(offset)
        return copy.deepcopy(self._states[offset])

    def clear(self) -> None:
        self._states.clear()


def is_within(offset: str, end: str) -> bool:
    return are_comparable(offset, end) and offset <= end


class Folding(Generic[S]):
    def __init__(
        self, source: Source, fold: Callable[[S, Any], S], initial: S, checkpoint: str | None, convert: Callable[[Event], Event] | None
    ) -> None:
        if checkpoint is not None and not (checkpoint.isascii() and checkpoint.isprintable() and '"' not in checkpoint):
            raise ValueError("the name of a checkpoint has printable ASCII characters and no quotes")
        self._source, self._fold, self._initial = source, fold, copy.deepcopy(initial)
        self._type = f'application/json; fold="{checkpoint}"' if checkpoint else None
        self._convert = convert
        self._state = initial
        self._offset: str | None = None
        """Where the next event begins that is not in the state. None if there is no state yet."""
        self._since_checkpoint = 0
        self._marks: Marks[S] = Marks()

    async def now(self) -> S:
        return await self._from_memory(self._now)

    async def _from_memory(self, compute: Callable[[], Awaitable[T]]) -> T:
        """Computes something from the states in memory, or else without them."""
        if self._offset is not None or self._marks.nearest(None) is not None:
            # The stream may be another one by now, or a checkpoint may contain what was trimmed since the last call.
            with suppress(TrimmedError):
                return await compute()

            self._offset = None
            self._marks.clear()

        return await compute()

    async def _now(self) -> S:
        if self._offset is None:
            self._state, self._offset = await self._base(None)
            self._since_checkpoint = 0
        state, offset = self._state, self._offset
        # A fold that fails may have changed the state in place.
        self._offset = None
        async for batch in self._batches(offset, None):
            for event in batch:
                state = self._fold(state, event.data)
            offset = batch[-1].next
            self._since_checkpoint += len(batch)
        self._state, self._offset = state, offset
        if self._type and self._since_checkpoint >= CHECKPOINT_EVENTS:
            await self.save()
        return copy.deepcopy(state)

    async def at(self, position: Position) -> S:
        end = await self._end(position)
        if end is None:
            return await self.now()

        return await self._from_memory(lambda: self._at(end))

    async def _at(self, end: str) -> S:
        state, offset = await self._base(end)

        async for batch in self._batches(offset, end):
            for event in batch:
                state = self._fold(state, event.data)
            offset = batch[-1].next

        if offset != ZERO:
            self._marks.add(offset, state)
        return state

    async def diff(self, before: Position, after: Position) -> list[Change]:
        return compare(await self.at(before), await self.at(after))

    async def first(self, predicate: Callable[[S], bool]) -> Event | None:
        state, start = copy.deepcopy(self._initial), ZERO
        try:
            return await self._first(predicate, state, start)
        except TrimmedError:
            # The search must begin as early as it can.
            self._marks.clear()
            state, start = await self._base(None)
            if start == ZERO or predicate(state):
                # It became true before what is left of the stream.
                raise
        return await self._first(predicate, state, start)

    async def _first(self, predicate: Callable[[S], bool], state: S, start: str) -> Event | None:
        folded, next_mark = 0, MARK_EVENTS_MIN

        async for batch in self._batches(start, None):
            for event in batch:
                state = self._fold(state, event.data)
                folded += 1

                if folded == next_mark:
                    self._marks.add(event.next, state)
                    next_mark = int(folded * MARK_GROWTH)
                if predicate(state):
                    return event
        return None

    async def save(self) -> None:
        """Publishes the last state of `now` as a snapshot, from which other programs continue."""
        if not self._type:
            raise ValueError("name the checkpoint when you create the state")
        if self._offset is None or self._offset == ZERO:
            return
        await self._source.publish(self._offset, self._type, exact_json(self._state))
        self._since_checkpoint = 0

    async def _batches(self, start: str, stop: str | None) -> AsyncIterator[list[Event]]:
        async for batch in self._source.batches(start, stop):
            yield [self._convert(event) for event in batch] if self._convert else batch

    async def _base(self, end: str | None) -> tuple[S, str]:
        """A state to begin with, up to the offset `end`, and the offset after it."""
        mark = self._marks.nearest(end)
        if self._offset is not None and end is not None and (mark or ZERO) <= self._offset <= end:
            return copy.deepcopy(self._state), self._offset

        found = await self._source.checkpoint(self._type, end) if self._type else None
        if found and (mark is None or not is_within(found.next, mark)):
            return found.data, found.next
        if mark is not None:
            return self._marks.take(mark), mark
        return copy.deepcopy(self._initial), ZERO

    async def _end(self, position: Position) -> str | None:
        """The offset after the last event that counts, or None for the tail."""
        if isinstance(position, Event):
            return position.next
        found = events.parse_position(position)
        if found == NOW:
            return None
        if found == START:
            return ZERO
        # Events of this millisecond count.
        return await self._source.offset_of(found, 1)
