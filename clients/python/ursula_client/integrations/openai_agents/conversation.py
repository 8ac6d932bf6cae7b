"""The stream of one session, with the records `add`, `pop` and `clear`. It runs in the library's event loop.

Items that exceed an append are stored as `part` records with a common `key`, between which other processes can append. They count only
when a small `add` names that key, so they take their place all at once, or never.
"""

from __future__ import annotations

import asyncio
import json
import secrets
from collections.abc import Callable, Mapping
from contextlib import aclosing, suppress
from itertools import dropwhile
from typing import Any

from agents import TResponseInputItem

from ...aio import AsyncUrsula
from ...aio_stream import AsyncStream
from ...transport.errors import ConflictError, NotFoundError, TrimmedError, UrsulaError, log
from ...transport.media import JSON
from .. import parts, runs
from ..conditional_log import append_at, is_missing, is_stale
from . import links
from .history import History
from .items import FRAMEWORK, first_user_text, is_compaction

# How often the parts are stored again because another process has cleared or deleted the session in between.
UPLOADS_MAX = 5

Record = dict[str, Any]
Expired = Callable[[TResponseInputItem], bool] | None


class Conversation:
    """Has all that is remembered about a session, so that none of it can reach another one."""

    def __init__(self, client: AsyncUrsula, name: str, attributes: Mapping[str, Any]) -> None:
        self.name = name
        self.link = links.link_of(client, name)
        self._client, self._attributes = client, attributes
        self._stream = client.stream(name)
        self._lock = asyncio.Lock()
        self._history = History(self._stream)
        self._is_labelled = False
        """Whether the current turn has checked the attributes."""
        self._places: Mapping[str, str] = {}
        self._cleared_title: object = None

    async def get(self, limit: int | None) -> list[TResponseInputItem]:
        async with self._lock:
            # Each turn begins here.
            self._is_labelled = False
            return [json.loads(item) for item in await self._history.newest(limit)]

    async def add(self, items: list[TResponseInputItem], places: Mapping[str, str]) -> None:
        """`places` are the attributes that say where the trace of this run is."""
        text = first_user_text(items)
        attributes = runs.attributes(FRAMEWORK, {**self._attributes, **places}, text=text)
        record = self._client._shared.encoder.encode(JSON, {"type": "add", "items": items})
        async with self._lock:
            # The attributes come first: after an error, a caller may add the same items again.
            # Any message of a user can be the first, because another process may have cleared the session.
            with suppress(NotFoundError):
                # The SDK compacts a session by clearing it, but the conversation goes on.
                if self._cleared_title is not None and any(map(is_compaction, items)):
                    await self._stream.update_attributes({"title": self._cleared_title})
                if text or not self._is_labelled or places != self._places:
                    await runs.label(self._stream, attributes)
            self._is_labelled, self._cleared_title = True, None
            self._places = places
            stream = self._client.stream(self.name, attributes=attributes)
            if pieces := parts.split(record):
                await self._add_parts(stream, pieces)
            else:
                await stream._store(stream._entry_of([record]), None)

    async def _add_parts(self, stream: AsyncStream, pieces: list[Record]) -> None:
        for _ in range(UPLOADS_MAX):
            start = "start"
            with suppress(NotFoundError):
                start = (await stream.info()).tail
            if await self._store_parts(stream, pieces, start, [], voided_by=["clear"]):
                return
        raise ConflictError(f"the items are not stored: other programs keep clearing {self.name} (offset_mismatch)", code="offset_mismatch")

    async def _store_parts(self, stream: AsyncStream, pieces: list[Record], offset: str, first: list[Record], voided_by: list[str]) -> bool:
        """Stores parts, and then the `first` records together with the `add` that names the parts.

        False if a part is gone, or if a record with one of these types follows the offset.
        """
        key, found = secrets.token_urlsafe(9), 0
        for piece in pieces:
            await stream.append({"type": "part", "key": key, **piece})
        try:
            while True:
                async with aclosing(self._stream.read(offset)) as events:
                    async for event in events:
                        record, offset = event.data if isinstance(event.data, dict) else {}, event.next
                        if record.get("type") in voided_by:
                            return False
                        found += record.get("key") == key
                if found < len(pieces):
                    return False
                if await append_at(self._stream, offset, [*first, {"type": "add", "parts": key}]):
                    return True
        except UrsulaError as error:
            if error.may_be_applied or not is_stale(error):
                raise
            return False

    async def newest(self, count: int) -> tuple[list[TResponseInputItem], bool, str]:
        """The newest items, whether they are all, and the offset after them."""
        async with self._lock:
            items = await self._history.newest(count + 1)
            return [json.loads(item) for item in items[-count:]], len(items) <= count, self._history.tail

    async def replace(self, tail: str, count: int, items: list[TResponseInputItem], is_expired: Expired) -> bool:
        """Replaces the newest items in one step, and removes the oldest ones that have expired. False if the session has changed."""
        async with self._lock:
            try:
                known = await self._history.newest(count + 1 if is_expired is None else None)
            except TrimmedError:
                return False
            if self._history.tail != tail:
                return False
            earlier = [json.loads(item) for item in known[:-count]]
            kept = [*dropwhile(is_expired, earlier)] if is_expired else earlier
            begins_anew = not kept or len(kept) < len(earlier)
            first: list[Record] = [{"type": "clear"}] if begins_anew else [{"type": "pop"}] * count
            record = {"type": "add", "items": [*kept, *items] if begins_anew else items}
            encoded = self._client._shared.encoder.encode(JSON, record)
            if pieces := parts.split(encoded, beside=len(json.dumps(first))):
                is_stored = await self._store_parts(self._stream, pieces, tail, first, voided_by=["add", "pop", "clear"])
            else:
                is_stored = await append_at(self._stream, tail, [*first, record]) is not None
            if is_stored and begins_anew:
                # The items are replaced, so this must not fail the run.
                try:
                    await self._stream.trim(tail, lose_state=True)
                except UrsulaError as error:
                    log.warning("the session %s is compacted, but its earlier items still take space: %s", self.name, error)
            return is_stored

    async def pop(self) -> TResponseInputItem | None:
        async with self._lock:
            while newest := await self._history.newest(1):
                if await append_at(self._stream, self._history.tail, [{"type": "pop"}]):
                    item: TResponseInputItem = json.loads(newest[0])
                    return item
            return None

    async def clear(self, keeps_traces: bool, local_places: Mapping[str, str]) -> None:
        # A trim keeps the name usable, which a deleted stream with forks would block.
        async with self._lock:
            self._is_labelled = False
            try:
                # This removes nothing. A token that may not trim is refused before the items are gone.
                with suppress(NotFoundError):
                    await self._stream.trim("start")
                if not keeps_traces:
                    places = {links.DEFAULT_PREFIX: self._client.bucket, **local_places}
                    await runs.delete_recorded(self._client, self.name, places, {f"/{self.link}": True})

                tail = await self._append_clear()
                # The stream may have been replaced since.
                with suppress(TrimmedError):
                    await self._stream.trim(tail, lose_state=True)
                self._cleared_title = (await self._stream.attributes()).data.get("title")
                await self._stream.update_attributes({"title": self._attributes.get("title")})
            except UrsulaError as error:
                if not is_missing(error):
                    raise

    async def _append_clear(self) -> str:
        """Returns the offset before the record, which only a condition tells."""
        while True:
            tail = (await self._stream.info()).tail
            if await append_at(self._stream, tail, [{"type": "clear"}]):
                return tail
