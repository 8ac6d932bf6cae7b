"""States of streams for asyncio. `sync_state.py` offers the same for threads."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Generic, TypeVar

from .read.events import Event, Position
from .read.folding import Folding
from .read.state import Change

S = TypeVar("S")


class AsyncState(Generic[S]):
    """The state of a stream, now and earlier. Made by `AsyncStream.state`."""

    def __init__(self, folding: Folding[S]) -> None:
        self._folding = folding
        self._lock = asyncio.Lock()

    async def now(self) -> S:
        """The state after all events. Only those since the last call are read."""
        async with self._lock:
            return await self._folding.now()

    async def at(self, position: Position) -> S:
        """The state after an event, at an offset, or at a time."""
        async with self._lock:
            return await self._folding.at(position)

    async def diff(self, before: Position, after: Position) -> list[Change]:
        """What differs between two states."""
        async with self._lock:
            return await self._folding.diff(before, after)

    async def first(self, predicate: Callable[[S], bool]) -> Event | None:
        """The first event after which the state satisfies the predicate."""
        async with self._lock:
            return await self._folding.first(predicate)

    async def save(self) -> None:
        """Stores a checkpoint of the last state of `now`."""
        async with self._lock:
            await self._folding.save()
