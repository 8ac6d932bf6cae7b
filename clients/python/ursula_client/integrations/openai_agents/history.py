"""The newest items of a session, computed from the records of its stream. It reads only what it lacks, and writes nothing."""

from __future__ import annotations

import json
import sys
from collections import deque
from functools import partial
from typing import Any

from ...read.events import Event
from ...transport.errors import TrimmedError
from ...transport.offsets import is_start
from ..conditional_log import ConditionalLog

# What a session keeps between two calls. Older items are read again when they are needed.
CACHE_BYTES_MAX = 32 << 20
# How often a read begins again because the stream was trimmed or replaced between two of its pages.
RELOADS_MAX = 5


class History(ConditionalLog):
    async def newest(self, count: int | None) -> list[str]:
        """The last `count` items, or all, each as JSON.

        Raises:
            TrimmedError: if a trim has removed some of them.
        """
        try:
            await self.catch_up(partial(self._read, count), RELOADS_MAX)
        finally:
            # Their writer may have died. If it has not, they are read again.
            self._parts.clear()
        items = list(self._items)
        while self._bytes > CACHE_BYTES_MAX:
            self._bytes -= len(self._items.popleft())
            self._is_complete = False
        return items if count is None else items[-count:]

    def forget(self) -> None:
        super().forget()
        self._items: deque[str] = deque()
        self._bytes = 0
        self._is_complete = False
        """Whether the conversation has no earlier items."""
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

    async def _read(self, count: int | None) -> None:
        if self._last:
            await self.read_on()
            if self._has(count):
                return

        await self._read_backwards(count)
        if not self._has(count):
            advice = "ask for fewer items with a limit, or call clear_session()"
            message = f"the first items of the session {self.stream.name} were trimmed: {advice} (offset_gone)"
            raise TrimmedError(message, code="offset_gone")

    async def _read_backwards(self, count: int | None) -> None:
        """Reads more and more of the last records, until they have enough items or are all."""
        wanted = sys.maxsize if count is None else count
        while True:
            events, tail = await self.stream._last(wanted, None, "")
            self.forget()
            self._is_complete = is_start(events[0].offset if events else tail)
            for event in events:
                self._take(event)

            if self._has(count) or len(events) < wanted:
                return
            wanted *= 4
