"""A session of the OpenAI Agents SDK as a stream of the records `add`, `pop` and `clear`."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Coroutine, Mapping
from contextlib import suppress
from typing import Any, TypeVar

from agents import TResponseInputItem
from agents.memory import SessionABC, SessionSettings, coerce_session_settings, resolve_session_limit
from agents.memory.session import await_session_mutation

from .. import runs
from ..errors import ConflictError, NotFoundError, TrimmedError, log
from .history import History
from .items import FRAMEWORK, first_user_text, is_compaction

T = TypeVar("T")


class UrsulaSession(SessionABC):
    """The history of one conversation, for `Runner.run(..., session=...)`. Any number of processes and event loops can share it.

    Args:
        client: the URL of a server or a bucket, or a client.
        session_id: any text that names the conversation.
        prefix: what the name of the stream begins with.
        attributes: further attributes, for a stream that lacks them.
        session_settings: those of the SDK, with the default `limit` of `get_items`.
    """

    def __init__(
        self,
        client: runs.Client,
        session_id: str,
        *,
        prefix: str = "openai/",
        attributes: Mapping[str, Any] | None = None,
        session_settings: SessionSettings | dict[str, Any] | None = None,
    ) -> None:
        self.session_id = session_id
        self.session_settings = SessionSettings() if session_settings is None else coerce_session_settings(session_settings)
        self.stream_name = prefix + runs.segment(session_id)
        self._connection = runs.Connection(client)
        self._attributes = dict(attributes or {})
        self._stream = self._connection.client.stream(self.stream_name)
        # Only the event loop of the connection uses what follows.
        self._lock = asyncio.Lock()
        self._history = History(self._stream)
        self._is_labelled = False
        """Whether the current turn has checked the attributes."""
        self._cleared_title: object = None

    async def get_items(self, limit: int | None = None) -> list[TResponseInputItem]:
        """The newest `limit` items, or all, oldest first."""
        limit = resolve_session_limit(limit, self.session_settings)
        # Through a wrapper, the runner does not know the limit, and would keep the output of a tool whose call is cut off.
        if (window := self._take_history_window()) is not None:
            window.limit = limit
        if limit is not None and limit <= 0:
            return []
        return await self._connection.run(self._get(limit))

    _windowed_get_items = get_items

    async def add_items(self, items: list[TResponseInputItem]) -> None:
        """Returns when the items are stored: all of them or none, and nothing between them."""
        if items:
            await self._change(self._add(list(items)))

    async def pop_item(self) -> TResponseInputItem | None:
        """Removes the newest item and returns it. No other caller gets the same one."""
        return await self._change(self._pop())

    async def clear_session(self) -> None:
        """Removes all items, and frees their space. The session can be continued."""
        await self._change(self._clear())

    async def _change(self, work: Coroutine[Any, Any, T]) -> T:
        """The SDK expects that a change has ended when a cancellation reaches its caller."""
        task = asyncio.ensure_future(self._connection.run(work))
        try:
            return await await_session_mutation(task)
        except asyncio.CancelledError:
            if task.done() and not task.cancelled() and (error := task.exception()):
                log.error("a cancelled change of the session %s has failed: %s", self.stream_name, error)
            raise

    async def _get(self, limit: int | None) -> list[TResponseInputItem]:
        async with self._lock:
            # Each turn begins here.
            self._is_labelled = False
            return [json.loads(item) for item in await self._history.newest(limit)]

    async def _add(self, items: list[TResponseInputItem]) -> None:
        text = first_user_text(items)
        attributes = runs.attributes(FRAMEWORK, self._attributes, text=text)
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
            await self._connection.client.stream(self.stream_name, attributes=attributes).append({"type": "add", "items": items})

    async def _pop(self) -> TResponseInputItem | None:
        async with self._lock:
            while newest := await self._history.newest(1):
                if await self._append_at(self._history.tail, {"type": "pop"}):
                    item: TResponseInputItem = json.loads(newest[0])
                    return item
            return None

    async def _clear(self) -> None:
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
