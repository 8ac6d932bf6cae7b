"""The stream of one session, with the records `add`, `pop` and `clear`. It runs in the library's event loop.

Items that exceed an append are stored as `part` records with a common `key`, between which other processes can append. They count only
when a small `add` names that key, so they take their place all at once, or never.
"""

from __future__ import annotations

import asyncio
import json
import secrets
from collections.abc import Mapping
from contextlib import aclosing, suppress
from typing import Any

from agents import TResponseInputItem

from .. import parts, runs
from ..aio import AsyncUrsula
from ..aio_stream import AsyncStream
from ..encoding import JSON
from ..errors import ConflictError, NotFoundError, TrimmedError, UrsulaError
from .history import History, is_stale
from .items import FRAMEWORK, first_user_text, is_compaction

# How often the parts are stored again because another process has cleared or deleted the session in between.
UPLOADS_MAX = 5


class Conversation:
    """Has all that is remembered about a session, so that none of it can reach another one."""

    def __init__(self, client: AsyncUrsula, name: str, attributes: Mapping[str, Any]) -> None:
        self.name = name
        self._client, self._attributes = client, attributes
        self._stream = client.stream(name)
        self._lock = asyncio.Lock()
        self._history = History(self._stream)
        self._is_labelled = False
        """Whether the current turn has checked the attributes."""
        self._cleared_title: object = None

    async def get(self, limit: int | None) -> list[TResponseInputItem]:
        async with self._lock:
            # Each turn begins here.
            self._is_labelled = False
            return [json.loads(item) for item in await self._history.newest(limit)]

    async def add(self, items: list[TResponseInputItem]) -> None:
        text = first_user_text(items)
        attributes = runs.attributes(FRAMEWORK, self._attributes, text=text)
        record = self._client._shared.encoder.encode(JSON, {"type": "add", "items": items})
        async with self._lock:
            # The attributes come first: after an error, a caller may add the same items again.
            # Any message of a user can be the first, because another process may have cleared the session.
            with suppress(NotFoundError):
                # The SDK compacts a session by clearing it, but the conversation goes on.
                if self._cleared_title is not None and any(map(is_compaction, items)):
                    await self._stream.update_attributes({"title": self._cleared_title})
                if text or not self._is_labelled:
                    await runs.label(self._stream, attributes)
            self._is_labelled, self._cleared_title = True, None
            stream = self._client.stream(self.name, attributes=attributes)
            if pieces := parts.split(record):
                await self._add_parts(stream, pieces)
            else:
                await stream._store(stream._entry_of([record]), None)

    async def _add_parts(self, stream: AsyncStream, pieces: list[dict[str, Any]]) -> None:
        for _ in range(UPLOADS_MAX):
            key, start = secrets.token_urlsafe(9), "start"
            with suppress(NotFoundError):
                start = (await stream.info()).tail
            for piece in pieces:
                await stream.append({"type": "part", "key": key, **piece})
            try:
                if await self._commit(key, len(pieces), start):
                    return
            except UrsulaError as error:
                if error.may_be_applied or not is_stale(error):
                    raise
        raise ConflictError(f"the items are not stored: other programs keep clearing {self.name} (offset_mismatch)", code="offset_mismatch")

    async def _commit(self, key: str, count: int, offset: str) -> bool:
        """Adds the items of the parts after an offset. False if a part is gone, or is about to be trimmed."""
        found = 0
        while True:
            async with aclosing(self._stream.read(offset, snapshots=False)) as events:
                async for event in events:
                    record, offset = event.data if isinstance(event.data, dict) else {}, event.next
                    found = 0 if record.get("type") == "clear" else found + (record.get("key") == key)
            if found < count:
                return False
            if await self._append_at(offset, {"type": "add", "parts": key}):
                return True

    async def pop(self) -> TResponseInputItem | None:
        async with self._lock:
            while newest := await self._history.newest(1):
                if await self._append_at(self._history.tail, {"type": "pop"}):
                    item: TResponseInputItem = json.loads(newest[0])
                    return item
            return None

    async def clear(self) -> None:
        # A trim keeps the name usable, which a deleted stream with forks would block.
        async with self._lock:
            self._is_labelled = False
            try:
                # This removes nothing. A token that may not trim is refused before the items are gone.
                await self._stream.trim("start")
                while not await self._append_at(tail := (await self._stream.info()).tail, {"type": "clear"}):
                    pass
                # The stream may have been replaced since.
                with suppress(TrimmedError):
                    await self._stream.trim(tail)
                self._cleared_title = (await self._stream.attributes()).data.get("title")
                await self._stream.update_attributes({"title": self._attributes.get("title")})
            except NotFoundError as error:
                if error.code == "bucket_not_found":
                    raise

    async def _append_at(self, tail: str, record: dict[str, Any]) -> bool:
        """Whether the stream still ended there, and has the record now."""
        try:
            await self._stream.append(record, if_match=tail)
        except (ConflictError, NotFoundError) as error:
            if error.may_be_applied:
                raise
            return False
        return True
