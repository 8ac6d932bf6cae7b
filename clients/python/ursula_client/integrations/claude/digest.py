"""What the store knows about the entries of a stream up to an offset."""

from __future__ import annotations

import json
from collections.abc import Iterable
from datetime import datetime
from typing import Any

from claude_agent_sdk import SessionKey, SessionSummaryEntry, fold_session_summary

from ...aio_stream import AsyncStream
from ...read.events import Event
from .. import runs
from ..conditional_log import ConditionalLog
from ..parts import Joiner
from .entries import Entry, begins_turn, ends_turn, field_of, has_result, is_unfinished, question_of, status_after, time_of, uuid_of

# The type of the records that store an entry which exceeds an append. They count only if all follow each other.
PART = "ursula-part"
TOKENS = ("input_tokens", "cache_creation_input_tokens", "cache_read_input_tokens", "output_tokens")


class Digest(ConditionalLog):
    def __init__(self, stream: AsyncStream, key: SessionKey) -> None:
        self.key = key
        super().__init__(stream)

    def forget(self) -> None:
        super().forget()
        self.joiner = Joiner()
        self.uuids: set[str] = set()
        self.title = ""
        self.prompts = 0
        self.labelled_prompts: int | None = None
        """Their number when all attributes were last checked."""
        self.status: runs.Status | None = None
        self.run: str | None = None
        """The `uuid` of the entry that has begun the last turn."""
        self.expects_more = False
        """Whether a running turn cannot be complete. An answer without a stop reason may be its end."""
        self.model = ""
        self.tokens: dict[str, int] = {}
        """By the id of an answer, each of whose blocks is an entry that repeats them."""
        self.error: str | None = None
        self.times: tuple[datetime, datetime] | None = None
        self.summary: SessionSummaryEntry | None = None
        self._loaded: list[Entry] | None = None

    async def load(self) -> list[Entry]:
        """Reads all entries again."""

        async def read() -> None:
            self._loaded = []
            await self.read_on()

        self.forget()
        try:
            await self.catch_up(read)
            return self._loaded or []
        finally:
            self._loaded = None

    def _apply(self, event: Event) -> None:
        entry = event.data
        if isinstance(entry, dict) and entry.get("type") == PART:
            if (text := self.joiner.add(entry)) is None:
                return
            entry = json.loads(text)
        self.joiner.interrupt()

        self._note(entry)
        if self._loaded is not None:
            self._loaded.append(entry)

    def _note(self, entry: Entry) -> None:
        if not isinstance(entry, dict):
            return

        if uuid := uuid_of(entry):
            self.uuids.add(uuid)
        if entry.get("type") in ("user", "assistant"):
            self._count(entry)
        # Some versions of the SDK write the entries of subagents into their session.
        if "subpath" in self.key or not entry.get("isSidechain"):
            self._follow_turn(entry)
        if "subpath" not in self.key:
            self.summary = fold_session_summary(self.summary, self.key, [entry])  # type: ignore[list-item]

    def _follow_turn(self, entry: Entry) -> None:
        is_prompt = begins_turn(entry)
        if is_prompt:
            self.title = self.title or runs.title(question_of(entry))
            self.prompts += 1

        if ends_turn(entry):
            self.status = self.final_status
        elif has_result(entry):
            self.expects_more = True

        if status := status_after(entry):
            if is_prompt or (status == "running" and self.run is None):
                self.run = uuid_of(entry)
            self.status = status
            self.expects_more = is_prompt or is_unfinished(entry)
            self.error = runs.text_of(field_of(entry, "message", "content")) if status == "failed" else None

    def _count(self, message: Entry) -> None:
        if isinstance(usage := field_of(message, "message", "usage"), dict):
            counts = (usage.get(kind) for kind in TOKENS)
            answer = str(field_of(message, "message", "id") or len(self.tokens))
            self.tokens[answer] = sum(count for count in counts if type(count) is int)

        # The SDK's own messages have the model `<synthetic>`.
        if isinstance(model := field_of(message, "message", "model"), str) and not model.startswith("<"):
            self.model = model

        if time := time_of(message):
            first, last = self.times or (time, time)
            self.times = min(first, time), max(last, time)

    @property
    def final_status(self) -> runs.Status | None:
        """The status if no entry follows."""
        if self.status != "running":
            return self.status
        return "stopped" if self.expects_more else "done"

    def outcome(self) -> dict[str, Any]:
        """The attributes that follow from the entries."""
        duration_ms = round((self.times[1] - self.times[0]).total_seconds() * 1000) if self.times else 0
        known = {key: value for key, value in {"status": self.status, "duration_ms": duration_ms}.items() if value}
        return known and known | runs.outcome(self.model, sum(self.tokens.values()), self.error)

    def unseen(self, entries: Iterable[Entry]) -> list[Entry]:
        """The entries without a `uuid`, and the first with each new one."""
        seen: set[str | None] = set()
        result = []
        for entry in entries:
            uuid = uuid_of(entry)
            if uuid is None or not (uuid in self.uuids or uuid in seen):
                seen.add(uuid)
                result.append(entry)
        return result
