"""States of streams for threads: the counterpart of `aio_state.py`."""

from __future__ import annotations

import threading
from collections.abc import AsyncGenerator, Callable, Coroutine
from datetime import datetime
from typing import Any, Generic, TypeVar

from .aio_stream import AsyncStream, StreamSource
from .read.events import Event, Position
from .read.folding import Folding
from .read.state import Change
from .transport.portal import portal

S = TypeVar("S")
T = TypeVar("T")


class State(Generic[S]):
    """The state of a stream, now and earlier. Made by `Stream.state`."""

    def __init__(self, folding: Folding[S]) -> None:
        self._folding = folding
        self._lock = threading.Lock()

    def now(self) -> S:
        """The state after all events. Only those since the last call are read."""
        return self._run(self._folding.now())

    def at(self, position: Position) -> S:
        """The state after an event, at an offset, or at a time."""
        return self._run(self._folding.at(position))

    def diff(self, before: Position, after: Position) -> list[Change]:
        """What differs between two states."""
        return self._run(self._folding.diff(before, after))

    def first(self, predicate: Callable[[S], bool]) -> Event | None:
        """The first event after which the state satisfies the predicate."""
        return self._run(self._folding.first(predicate))

    def save(self) -> None:
        """Stores a checkpoint of the last state of `now`."""
        self._run(self._folding.save())

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine in this thread. It never waits for an event loop, because its source is `Blocking`."""
        with self._lock:
            try:
                work.send(None)
            except StopIteration as done:
                result: T = done.value
                return result
            raise AssertionError("a fold waits for an event loop")


class Blocking:
    """The source of folds, which blocks instead of waiting."""

    def __init__(self, stream: AsyncStream) -> None:
        self._source = StreamSource(stream)

    async def batches(self, start: str, stop: str | None) -> AsyncGenerator[list[Event], None]:
        for batch in portal.batches(self._source.batches(start, stop)):
            yield batch

    async def offset_of(self, position: str | datetime, later_ms: int) -> str:
        return portal.call(self._source.offset_of(position, later_ms))

    async def checkpoint(self, content_type: str, before: str | None) -> Event | None:
        return portal.call(self._source.checkpoint(content_type, before))

    async def publish(self, offset: str, content_type: str, body: bytes) -> None:
        portal.call(self._source.publish(offset, content_type, body))
