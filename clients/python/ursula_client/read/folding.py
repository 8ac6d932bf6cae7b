"""States of a stream, computed with a function of the program. The same code serves both clients: folds run where they are asked for,
never in the event loop of the client for threads.
"""

from __future__ import annotations

import copy
from collections.abc import AsyncIterator, Callable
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

# Events between two checkpoints.
CHECKPOINT_EVENTS = 10_000


class Source(Protocol):
    """The stream, as far as folds need it."""

    def batches(self, start: str, stop: str | None) -> AsyncIterator[list[Event]]: ...

    async def offset_of(self, position: str | datetime, later_ms: int) -> str: ...

    async def checkpoint(self, content_type: str, before: str | None) -> Event | None: ...

    async def publish(self, offset: str, content_type: str, body: bytes) -> None: ...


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

    async def now(self) -> S:
        if self._offset is not None:
            # The stream may be another one by now, or a checkpoint may contain what was trimmed since the last call.
            with suppress(TrimmedError):
                return await self._now()
            self._offset = None
        return await self._now()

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
        state, _ = await self._at(await self._end(position))
        return state

    async def _at(self, end: str | None) -> tuple[S, str]:
        """The state at an offset or the tail, and the offset after its last event."""
        if end is None:
            state = await self.now()
            return state, self._offset or ZERO

        if self._offset is not None and self._offset <= end:
            with suppress(TrimmedError):
                return await self._continue(*await self._base(end), end)
            self._offset = None
        return await self._continue(*await self._base(end), end)

    async def _continue(self, state: S, offset: str, end: str | None) -> tuple[S, str]:
        """Folds the events from an offset on into a state, which may change in place."""
        async for batch in self._batches(offset, end):
            for event in batch:
                state = self._fold(state, event.data)
            offset = batch[-1].next
        return state, offset

    async def diff(self, before: Position, after: Position) -> list[Change]:
        earlier, offset = await self._at(await self._end(before))
        end = await self._end(after)

        if self._is_nearest_base(offset, end):
            with suppress(TrimmedError):
                later, _ = await self._continue(copy.deepcopy(earlier), offset, end)
                return compare(earlier, later)

        later, _ = await self._at(end)
        return compare(earlier, later)

    def _is_nearest_base(self, offset: str, end: str | None) -> bool:
        """Whether the state at `offset` saves work on the way to `end`. Checkpoints and the last state of `now` may save more."""
        if self._type:
            return False
        if end is None:
            return self._offset is None
        if self._offset is not None and offset <= self._offset <= end:
            return False
        return are_comparable(offset, end) and offset <= end

    async def first(self, predicate: Callable[[S], bool]) -> Event | None:
        state, start = copy.deepcopy(self._initial), ZERO
        try:
            return await self._first(predicate, state, start)
        except TrimmedError:
            state, start = await self._base(None)
            if start == ZERO or predicate(state):
                # It became true before what is left of the stream.
                raise
        return await self._first(predicate, state, start)

    async def _first(self, predicate: Callable[[S], bool], state: S, start: str) -> Event | None:
        async for batch in self._batches(start, None):
            for event in batch:
                state = self._fold(state, event.data)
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
        if self._offset is not None and end is not None and self._offset <= end:
            return copy.deepcopy(self._state), self._offset
        found = await self._source.checkpoint(self._type, end) if self._type else None
        if found:
            return found.data, found.next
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
