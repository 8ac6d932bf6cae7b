"""The newest items of a session, computed from the records of its stream. It reads only what it lacks, and writes nothing."""

from __future__ import annotations

import json
import sys
from collections import deque
from contextlib import aclosing
from typing import Any

from ...aio_stream import AsyncStream
from ...read.events import Event
from ...transport.errors import NotFoundError, TrimmedError, UrsulaError
from ...transport.offsets import ZERO, is_start

# What a session keeps between two calls. Older items are read again when they are needed.
CACHE_BYTES_MAX = 32 << 20
# How often a read begins again because the stream was trimmed or replaced between two of its pages.
RELOADS_MAX = 5


def is_stale(error: UrsulaError) -> bool:
    """Whether the stream no longer has the position of a read."""
    return isinstance(error, (NotFoundError, TrimmedError)) or error.code == "offset_invalid"


class History:
    """One caller at a time. A cancelled call leaves it valid."""

    def __init__(self, stream: AsyncStream) -> None:
        self._stream = stream
        self._forget()

    @property
    def tail(self) -> str:
        """The offset after the last record that `newest` has read."""
        return self._last.next if self._last else ZERO

    async def newest(self, count: int | None) -> list[str]:
        """The last `count` items, or all, each as JSON.

        Raises:
            TrimmedError: if a trim has removed some of them.
        """
        try:
            if not (await self._catch_up() and self._has(count)):
                await self._reload(count)
        finally:
            # Their writer may have died. If it has not, they are read again.
            self._parts.clear()
        items = list(self._items)
        while self._bytes > CACHE_BYTES_MAX:
            self._bytes -= len(self._items.popleft())
            self._is_complete = False
        return items if count is None else items[-count:]

    def _forget(self) -> None:
        self._items: deque[str] = deque()
        self._bytes = 0
        self._is_complete = False
        """Whether the conversation has no earlier items."""
        self._last: Event | None = None
        self._parts: dict[str, list[dict[str, Any]]] = {}
        """By their key, until an `add` names it."""

    def _has(self, count: int | None) -> bool:
        return self._is_complete or (count is not None and len(self._items) >= count)

    def _apply(self, event: Event) -> None:
        record = event.data if isinstance(event.data, dict) else {}
        if record.get("type") == "add" and "parts" in record:
            record = self._joined(record["parts"])
        if record.get("type") == "part" and isinstance(record.get("key"), str):
            self._parts.setdefault(record["key"], []).append(record)
        elif record.get("type") == "add":
            added = [json.dumps(item) for item in record["items"]]
            self._items.extend(added)
            self._bytes += sum(map(len, added))
        elif record.get("type") == "pop" and self._items:
            self._bytes -= len(self._items.pop())
        elif record.get("type") == "clear":
            # A compaction stores its parts before this record.
            self._items.clear()
            self._bytes, self._is_complete = 0, True
        self._last = event

    def _joined(self, key: str) -> dict[str, Any]:
        """The record in the parts with this key."""
        parts = self._parts.pop(key, [])
        if parts and len(parts) == parts[0]["count"]:
            return dict(json.loads("".join(part["text"] for part in parts)))
        # The read has begun after the first part, so only the later items are known.
        self._items.clear()
        self._bytes, self._is_complete = 0, False
        return {}

    async def _catch_up(self) -> bool:
        """Applies the new records. False if the stream does not continue the known ones."""
        if (known := self._last) is None:
            return False
        try:
            # A stream without checks can have the offsets of an earlier one, so only the last known record shows that it is the same.
            async with aclosing(self._stream.read(known.offset)) as events:
                first = await anext(events, None)
                if first is None or (first.next, first.time, first.data) != (known.next, known.time, known.data):
                    return False
                async for event in events:
                    self._apply(event)
        except UrsulaError as error:
            if is_stale(error):
                return False
            raise
        return True

    async def _reload(self, count: int | None) -> None:
        for _ in range(RELOADS_MAX):
            try:
                if await self._read_backwards(count):
                    return
            except TrimmedError:
                continue
            except NotFoundError as error:
                if error.code == "bucket_not_found":
                    raise
                self._forget()
                return
        advice = "ask for fewer items with a limit, or call clear_session()"
        raise TrimmedError(f"the first items of the session {self._stream.name} were trimmed: {advice} (offset_gone)", code="offset_gone")

    async def _read_backwards(self, count: int | None) -> bool:
        """Reads more and more of the last records. False if the stream has too few."""
        wanted = sys.maxsize if count is None else count
        while True:
            events, tail = await self._stream._last(wanted, None, "")
            self._forget()
            beginning = events[0].offset if events else tail
            self._is_complete = is_start(beginning)
            for event in events:
                self._apply(event)
            if self._has(count) or len(events) < wanted:
                return self._has(count)
            wanted *= 4
