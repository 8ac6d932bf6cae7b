"""The SDK's interface of a session, for any event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Mapping
from typing import Any, TypeVar

import anyio
from agents import TResponseInputItem
from agents.memory import SessionABC, SessionSettings, coerce_session_settings, resolve_session_limit
from agents.memory.session import _CompactionSnapshot, await_session_mutation

from ...transport.errors import TrimmedError, log
from .. import runs
from . import links, tracing
from .conversation import Conversation, Expired

T = TypeVar("T")

METHODS = ("get_items", "add_items", "pop_item", "clear_session")


class UrsulaSession(SessionABC):
    """The history of one conversation, for `Runner.run(..., session=...)`. Any number of processes and event loops can share it.

    Args:
        client: the URL of a server or a bucket, or a client.
        session_id: a text, a number or a UUID that names the conversation.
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
        self.session_settings = SessionSettings() if session_settings is None else coerce_session_settings(session_settings)
        self._connection, self._prefix, self._attributes = runs.Connection(client), prefix, dict(attributes or {})
        self.session_id = session_id

    @property
    def session_id(self) -> str:
        """As with the SDK's own sessions, another id makes later calls use that conversation."""
        return self._id

    @session_id.setter
    def session_id(self, id: str) -> None:
        self._conversation = Conversation(self._connection.client, self._prefix + runs.segment(id), self._attributes)
        self._id = id

    @property
    def stream_name(self) -> str:
        return self._conversation.name

    async def get_items(self, limit: int | None = None) -> list[TResponseInputItem]:
        """The newest `limit` items, or all, oldest first."""
        limit = resolve_session_limit(limit, self.session_settings)
        # Through a wrapper, the runner does not know the limit, and would keep the output of a tool whose call is cut off.
        if (window := self._take_history_window()) is not None:
            window.limit = limit
        if limit is not None and limit <= 0:
            return []
        return await self._connection.run(self._conversation.get(limit))

    _windowed_get_items = get_items

    async def add_items(self, items: list[TResponseInputItem]) -> None:
        """Returns when the items are stored: all of them or none, and nothing between them."""
        if items:
            places = tracing.link_current_trace(self._conversation.link)
            await self._change(self._conversation.add(list(items), places))

    async def pop_item(self) -> TResponseInputItem | None:
        """Removes the newest item and returns it. No other caller gets the same one."""
        return await self._change(self._conversation.pop())

    async def clear_session(self) -> None:
        """Removes all items, and deletes the traces of the runs that have added them. The session can be continued."""
        conversation = self._conversation
        keeps_traces = links.is_called_by_compaction()
        if not keeps_traces:
            await tracing.prepare_deletion(conversation.link)

        await self._change(conversation.clear(keeps_traces, tracing.local_places()))

    async def _get_compaction_snapshot(self, limit: int, *, prune_prefix: Expired = None) -> _CompactionSnapshot | None:
        """Without this, the SDK's automatic compaction clears and adds, which loses what another process adds meanwhile."""
        # A subclass that changes how items are stored must see every change.
        if any(getattr(type(self), method) is not getattr(UrsulaSession, method) for method in METHODS):
            return None
        conversation = self._conversation
        try:
            items, is_complete, tail = await self._connection.run(conversation.newest(limit))
        except TrimmedError:
            return None

        async def replace(start: int, output: list[TResponseInputItem]) -> bool:
            return start < len(items) and await self._change(conversation.replace(tail, len(items) - start, list(output), prune_prefix))

        return _CompactionSnapshot([*items], is_complete, replace)

    async def _change(self, work: Coroutine[Any, Any, T]) -> T:
        """The SDK expects that a change has ended when a cancellation reaches its caller."""
        task = asyncio.ensure_future(self._connection.run(work))
        try:
            # AnyIO would cancel the SDK's wait again in each turn of the event loop.
            with anyio.CancelScope(shield=True):
                await await_session_mutation(task)
        except asyncio.CancelledError:
            if task.done() and not task.cancelled() and (error := task.exception()):
                log.error("a cancelled change of the session %s has failed: %s", self.stream_name, error)
            raise
        return task.result()
