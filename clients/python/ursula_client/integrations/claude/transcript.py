"""The stream of one key, and the entries that wait for it.

Each append has the condition that the stream ends where the digest does, so no two processes store the same `uuid`.

The SDK drops a batch after three failures and continues with the next. The session would then resume without those messages, and
without an error. Therefore a failed batch stays in a backlog, and no later entry overtakes it.
"""

from __future__ import annotations

import asyncio
import json
import weakref
from collections import deque
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any

from claude_agent_sdk import SessionKey

from ...aio import AsyncStream
from ...transport.errors import TrimmedError, UrsulaError, log
from ...transport.media import JSON
from ...write.outbox import BATCH_BYTES
from .. import liveness, parts, runs
from ..conditional_log import Doubt
from . import summaries
from .digest import PART, Digest
from .entries import Entry, is_live, is_message

FRAMEWORK = "claude-agent-sdk"
# A batch is split into appends of this size. A larger entry has an append of its own, or several.
CHUNK_BYTES = BATCH_BYTES


@dataclass(eq=False)
class Chunk:
    """The entries of one append."""

    entries: list[Entry] = field(default_factory=list)
    bytes: int = 0
    is_live: bool = False
    """Whether a message was recent when the store got it."""
    doubt: Doubt = field(default_factory=Doubt)
    error: UrsulaError | None = None
    """Set for an entry that has no JSON. It keeps its place, so that no later entry follows a gap."""


class Transcript:
    """All methods but `enqueue` need the `lock`."""

    def __init__(self, stream: AsyncStream[Any], key: SessionKey, attributes: Mapping[str, Any], store: object) -> None:
        self.stream, self.key = stream, key
        self.lock = asyncio.Lock()
        self.users = 0
        self.digest = Digest(stream, key)
        self.backlog: deque[Chunk] = deque()
        self.failed_batch: list[Entry] | None = None
        """The batch of the last append, if that has failed. The SDK sends it again."""
        self.loss: UrsulaError | None = None
        """Set if the backlog was dropped. Later entries would follow a gap."""
        self._attributes = attributes
        self._store_ref = weakref.ref(store)
        self._has_new_message = False
        """Whether this process has stored a message since it has written the status."""
        self._is_live = False
        """Whether the agent of the last turn has worked for this process. Its later messages may be old, as after an outage."""
        self._warned: set[str] = set()

    def enqueue(self, batch: list[Entry]) -> None:
        if self.loss:
            raise self.loss.again()
        if batch != self.failed_batch:
            self.backlog.extend(list(chunks_of(batch)))
        self.failed_batch = None

    async def drain(self) -> None:
        if self.loss:
            raise self.loss.again()
        if self.backlog:
            while self.backlog:
                added = await self._store(self.backlog[0])
                self._is_live |= self.backlog.popleft().is_live
                self._has_new_message |= any(map(is_message, added))
            await self._label()

    async def load(self, partial: bool) -> list[Entry] | None:
        self.loss = None
        await self.drain()
        entries = await self.digest.load()

        if self.digest.is_cut and not partial:
            advice = "give the store partial=True to resume without its beginning"
            raise TrimmedError(f"the session {self.stream.name} was trimmed: {advice} (offset_gone)", code="offset_gone")
        return entries or None

    async def delete(self, earlier: list[Chunk]) -> None:
        """Also drops the chunks that were in the backlog when the caller asked."""
        await self.digest.delete()
        liveness.stop(self.stream)
        self.backlog = deque(chunk for chunk in self.backlog if chunk not in earlier)
        self.failed_batch = self.loss = None

    async def _store(self, chunk: Chunk) -> list[Entry]:
        """Returns the entries that the stream has lacked."""
        if chunk.error:
            raise chunk.error.again()

        is_current = False
        while not await self.digest.has_landed(chunk.doubt):
            entries = self.digest.unseen(chunk.entries)
            if entries and await self.digest.append(self._batches_of(entries), chunk.doubt):
                return entries
            if not entries and is_current:
                return []

            # Another process has appended or deleted. A chunk of known entries also comes here, because the latter makes them new.
            await self.digest.catch_up()
            is_current = True

        await self.digest.catch_up()
        return chunk.entries

    def _batches_of(self, entries: list[Entry]) -> list[list[Entry]]:
        pieces = parts.split(self.stream._shared.encoder.encode(JSON, entries[0])) if len(entries) == 1 else []
        return [[{"type": PART, **piece}] for piece in pieces] or [entries]

    async def _label(self) -> None:
        """Updates the attributes. The entries are stored, so a failure is a warning, and the next append tries again."""
        patch = self.digest.outcome() | summaries.patch_of(self.digest)
        if self.digest.status == "running" and not self._has_new_message:
            # A rename or a repeated import must not remove the mark of a dead agent, or stop a live one.
            del patch["status"], patch["error"]
        elif self.digest.status:
            patch["status"] = self.digest.status if self._is_live else self.digest.final_status
            if "run" not in self._attributes:
                patch["run"] = self.digest.run

        has_ended = patch.get("status", "running") != "running"
        if has_ended:
            self._is_live = False

        try:
            if self.digest.labelled_prompts != self.digest.prompts:
                wanted = runs.attributes(FRAMEWORK, self._attributes, text=self.digest.title)
                await runs.label(self.stream, wanted | patch, ["long_id", *patch])
                self.digest.labelled_prompts = self.digest.prompts
            elif patch:
                await self.stream.update_attributes(patch)
        except UrsulaError as error:
            self._warn_once("the entries of %s are stored, but not its attributes: %s", error)
        else:
            self._note_labelled(has_ended)
        finally:
            if has_ended:
                liveness.conclude(self.stream, patch)

    def _note_labelled(self, has_ended: bool) -> None:
        if has_ended:
            liveness.stop(self.stream)
        elif self._has_new_message and self.digest.status:
            run = self._attributes.get("run", self.digest.run)
            liveness.begin(self.stream, run, self._store_ref, stops_with_owner=True)
        self._has_new_message = False

    def _warn_once(self, message: str, *details: object) -> None:
        """The cause usually lasts, and each turn would repeat the warning."""
        if message not in self._warned:
            self._warned.add(message)
            log.warning(message, self.stream.name, *details)


def chunks_of(batch: list[Entry]) -> Iterator[Chunk]:
    now = datetime.now(timezone.utc)
    chunk = Chunk()
    for entry in batch:
        try:
            if not isinstance(entry, dict):
                raise TypeError(f"an entry is a dict, not {type(entry).__name__}")
            size = len(json.dumps(entry, allow_nan=False))
        except (TypeError, ValueError, RecursionError) as error:
            if chunk.entries:
                yield chunk
            yield Chunk([None], error=UrsulaError(f"an entry cannot be stored: {error} (invalid_json)", code="invalid_json"))
            return
        if chunk.entries and chunk.bytes + len(chunk.entries) + size > CHUNK_BYTES:
            yield chunk
            chunk = Chunk()
        chunk.entries.append(entry)
        chunk.bytes += size
        chunk.is_live |= is_live(entry, now)
    yield chunk
