"""What the store knows about the entries of a stream up to an offset. No I/O."""

from __future__ import annotations

import json
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from claude_agent_sdk import SessionKey, SessionSummaryEntry, fold_session_summary

from .. import runs

Entry = Any
# The type of the records that store an entry which exceeds an append. They count only if all follow each other.
PART = "ursula-part"
TOKENS = ("input_tokens", "cache_creation_input_tokens", "cache_read_input_tokens", "output_tokens")


@dataclass
class Digest:
    key: SessionKey
    tail: str = "start"
    uuids: set[str] = field(default_factory=set)
    title: str = ""
    prompts: int = 0
    status: runs.Status | None = None
    run: str | None = None
    """The `uuid` of the entry that has begun the last turn."""
    expects_more: bool = False
    """Whether the turn cannot be complete. An answer without a stop reason may be its end."""
    model: str = ""
    tokens: dict[str, int] = field(default_factory=dict)
    """By the id of an answer, each of whose blocks is an entry that repeats them."""
    error: str | None = None
    times: tuple[datetime, datetime] | None = None
    summary: SessionSummaryEntry | None = None
    parts: list[str] = field(default_factory=list)
    """The texts of an entry whose last part has not come yet."""

    def add(self, record: Any, tail: str) -> list[Entry]:
        """Returns the entry that the record is or completes."""
        self.tail = tail
        parts, self.parts = self.parts, []
        if isinstance(record, dict) and record.get("type") == PART:
            if record.get("number") not in (0, len(parts)):
                return []
            self.parts = [*parts[: record["number"]], record["text"]]
            if len(self.parts) < record["count"]:
                return []
            record, self.parts = json.loads("".join(self.parts)), []
        self._note(record)
        return [record]

    def _note(self, entry: Entry) -> None:
        if not isinstance(entry, dict):
            return
        if uuid := uuid_of(entry):
            self.uuids.add(uuid)
        self._count(entry)
        # Some versions of the SDK write the entries of subagents into their session.
        if "subpath" in self.key or not entry.get("isSidechain"):
            if prompt := prompt_of(entry):
                self.title, self.prompts = self.title or runs.title(prompt), self.prompts + 1
            if ends_turn(entry):
                if self.status == "running":
                    self.status = "stopped" if self.expects_more else "done"
                self.expects_more = False
            elif "tool_result" in _block_types(entry):
                self.expects_more = self.status == "running"
            if status := status_after(entry):
                if prompt or (status == "running" and self.run is None):
                    self.run = uuid
                self.expects_more = status == "running" and (bool(prompt) or is_unfinished(entry))
                self.status, self.error = status, runs.text_of(_field(entry, "message", "content")) if status == "failed" else None
        if "subpath" not in self.key:
            self.summary = fold_session_summary(self.summary, self.key, [entry])  # type: ignore[list-item]

    def _count(self, entry: Entry) -> None:
        if entry.get("type") not in ("user", "assistant"):
            return
        if isinstance(usage := _field(entry, "message", "usage"), dict):
            counts = (usage.get(kind) for kind in TOKENS)
            self.tokens[str(_field(entry, "message", "id") or len(self.tokens))] = sum(count for count in counts if type(count) is int)
        # The SDK's own messages have the model `<synthetic>`.
        if isinstance(model := _field(entry, "message", "model"), str) and not model.startswith("<"):
            self.model = model
        with suppress(TypeError, ValueError):
            time = datetime.strptime(entry.get("timestamp"), "%Y-%m-%dT%H:%M:%S.%f%z")
            first, last = self.times or (time, time)
            self.times = min(first, time), max(last, time)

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


def uuid_of(entry: Entry) -> str | None:
    uuid = entry.get("uuid")
    return uuid if uuid and isinstance(uuid, str) else None


def _field(entry: Entry, outer: str, inner: str) -> Any:
    return entry[outer].get(inner) if isinstance(entry.get(outer), dict) else None


def _user_text(entry: Entry) -> str:
    is_typed = entry.get("type") == "user" and not entry.get("isMeta") and not entry.get("isCompactSummary")
    return runs.text_of(_field(entry, "message", "content")) if is_typed else ""


def prompt_of(entry: Entry) -> str:
    """The text that a user has sent to the model. The SDK also writes commands and notes as messages of the user."""
    text = _user_text(entry)
    return "" if text.startswith(("<command-", "<local-command-", "[Request interrupted")) else text


def is_message(entry: Entry) -> bool:
    """Whether the entry shows an agent at work, which a new title or a command does not."""
    return status_after(entry) is not None or "tool_result" in _block_types(entry)


def ends_turn(entry: Entry) -> bool:
    """The SDK's program writes its costs when it exits in order."""
    attachment: object = _field(entry, "attachment", "type")
    return entry.get("type") == "cost-state" or attachment == "hook_stopped_continuation"


def is_unfinished(answer: Entry) -> bool:
    return any(kind in ("tool_use", "thinking", "redacted_thinking") for kind in _block_types(answer))


def _block_types(entry: Entry) -> list[object]:
    content = _field(entry, "message", "content")
    return [block.get("type") for block in content if isinstance(block, dict)] if isinstance(content, list) else []


def status_after(entry: Entry) -> runs.Status | None:
    """`None` if the entry does not tell."""
    if entry.get("type") == "assistant":
        if entry.get("isApiErrorMessage"):
            return "failed"
        return "done" if _field(entry, "message", "stop_reason") in ("end_turn", "stop_sequence", "refusal") else "running"
    if _user_text(entry).startswith("[Request interrupted") or _field(entry, "attachment", "type") == "max_turns_reached":
        return "stopped"
    return "running" if prompt_of(entry) else None
