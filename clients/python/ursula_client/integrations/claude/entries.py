"""What one entry of a transcript means. Pure. clients/testing/vectors/run_claude.json tests the rules, which TypeScript shares."""

from __future__ import annotations

import re
from datetime import datetime, timedelta
from typing import Any

from ...transport.times import parse_time
from .. import runs

Entry = Any

# The SDK imports old sessions through the same call as live ones, so only the age of a message tells them apart.
LIVE_AGE_MAX = timedelta(minutes=5)
INTERRUPT = "[Request interrupted"
# How the SDK's program begins a message about something that it has done without the model.
LOCAL = ("<command-", "<local-command-", "<bash-", "<user-memory-input>", INTERRUPT)
# The start of a note, which is an element that the program adds to a user's text, such as `<ide_selection>` or `<system-reminder>`.
NOTE = r"[ \t]*<(ide_[a-z_]+|tick|goal|[a-z]+-[a-z-]+)(?: [^<>]*)?>"
NEXT_NOTE = re.compile(NOTE)
NOTE_ON_NEW_LINE = re.compile(rf"\n{NOTE}")


def question_of(entry: Entry) -> str:
    """What the user has typed, without the notes of the SDK's program."""
    if has_result(entry):
        return ""

    texts = [without_notes(text) for text in _user_texts(entry) if not text.startswith(INTERRUPT)]
    return " ".join(texts).strip()


def without_notes(text: str) -> str:
    """A note begins a line, or follows another note. From an element without an end, all is the user's text."""
    kept: list[str] = []
    position = 0
    while note := NEXT_NOTE.match(text, position) or NOTE_ON_NEW_LINE.search(text, position):
        end_tag = f"</{note[1]}>"
        end = text.find(end_tag, note.end())
        if end < 0:
            break

        kept.append(text[position : note.start()])
        position = end + len(end_tag)

    return " ".join([*kept, text[position:]])


def begins_turn(entry: Entry) -> bool:
    """Whether this message goes to the model. A note can do so too, such as the notification of a task."""
    has_note_for_model = any(text and not text.startswith(LOCAL) for text in _user_texts(entry))
    return not has_result(entry) and (has_note_for_model or bool(question_of(entry)))


def ends_turn(entry: Entry) -> bool:
    """The SDK's program writes its costs when it exits in order."""
    attachment: object = field_of(entry, "attachment", "type")
    return entry.get("type") == "cost-state" or attachment == "hook_stopped_continuation"


def status_after(entry: Entry) -> runs.Status | None:
    """`None` if the entry does not tell."""
    if entry.get("type") == "assistant":
        if entry.get("isApiErrorMessage"):
            return "failed"
        return "done" if field_of(entry, "message", "stop_reason") in ("end_turn", "stop_sequence", "refusal") else "running"

    if begins_turn(entry):
        return "running"

    is_interrupt = any(text.startswith(INTERRUPT) for text in _user_texts(entry))
    return "stopped" if is_interrupt or field_of(entry, "attachment", "type") == "max_turns_reached" else None


def is_message(entry: Entry) -> bool:
    """Whether the entry shows an agent at work, which a new title or a command does not."""
    return status_after(entry) is not None or has_result(entry)


def is_live(entry: Entry, now: datetime) -> bool:
    """Whether the entry shows an agent that is at work now."""
    return is_message(entry) and now - (time_of(entry) or now) <= LIVE_AGE_MAX


def is_unfinished(answer: Entry) -> bool:
    return any(kind in ("tool_use", "thinking", "redacted_thinking") for kind in _block_types(answer))


def has_result(entry: Entry) -> bool:
    return "tool_result" in _block_types(entry)


def uuid_of(entry: Entry) -> str | None:
    uuid = entry.get("uuid")
    return uuid if uuid and isinstance(uuid, str) else None


def time_of(entry: Entry) -> datetime | None:
    try:
        time = parse_time(str(entry.get("timestamp")))
    except ValueError:
        return None
    return time if time.tzinfo else None


def field_of(entry: Entry, outer: str, inner: str) -> Any:
    return entry[outer].get(inner) if isinstance(entry.get(outer), dict) else None


def _user_texts(entry: Entry) -> list[str]:
    if entry.get("type") != "user" or entry.get("isMeta") or entry.get("isCompactSummary"):
        return []

    content = field_of(entry, "message", "content")
    blocks = content if isinstance(content, list) else [content]
    return [runs.text_of([block]).strip() for block in blocks]


def _block_types(entry: Entry) -> list[object]:
    content = field_of(entry, "message", "content")
    return [block.get("type") for block in content if isinstance(block, dict)] if isinstance(content, list) else []
