"""What the server says about streams, snapshots and states."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from ..transport import media
from ..transport.errors import parsing
from ..transport.offsets import ZERO
from ..transport.retries import Answer
from ..transport.times import from_text


@dataclass(slots=True)
class StreamInfo:
    """What the server knows about a stream. The settings are those of `StreamOptions`."""

    content_type: str
    tail: str
    """The offset of the next append."""
    is_closed: bool
    earliest: str
    """Where the stream begins, after its beginning was trimmed."""
    snapshot: str | None
    """The offset of the newest snapshot."""
    ttl: int | None = None
    expires_at: datetime | None = None
    max_age: int | None = None
    max_bytes: int | None = None
    max_snapshots: int | None = None
    trims_at_snapshot: bool = False
    fold: str | None = None
    created_at: datetime | None = None
    """None if the server does not know it."""
    appended_at: datetime | None = None
    """The time of the last append with content, or else of the creation."""
    forked_from: str | None = None
    """The path of the source of a fork, if the token may read it."""
    fork_offset: str | None = None
    """Where the records of a fork itself begin."""


@dataclass(slots=True)
class StreamDetails:
    """A stream in a list. The fields that `StreamInfo` has, too, mean the same."""

    name: str
    content_type: str
    bytes: int
    """The size of what can be read, with what a fork has inherited."""
    tail: str
    is_closed: bool
    earliest: str
    created_at: datetime | None
    appended_at: datetime | None
    forked_from: str | None
    fork_offset: str | None
    attributes: dict[str, Any]
    timers: int = 0
    """How many are pending."""


@dataclass(slots=True)
class SnapshotInfo:
    """A snapshot without its content."""

    offset: str
    time: datetime | None
    """When it was published."""
    content_type: str
    bytes: int
    etag: str


@dataclass(slots=True)
class Folded:
    """The state that a fold of the server has computed."""

    data: Any
    next: str
    """The offset after the last event in the state."""
    fold: str
    version: str | None
    error: str | None
    """Why the state is not that of all events up to the position: the fold has stopped, or the beginning was trimmed."""
    start: str | None
    """Where the state begins, if earlier events were trimmed."""
    skipped: int
    """How many events the fold has refused and left out."""


def stream_info(answer: Answer) -> StreamInfo:
    headers = answer.headers
    with parsing("description of the stream"):
        return StreamInfo(
            headers.get("content-type", ""),
            answer.header("stream-next-offset"),
            headers.get("stream-closed") == "true",
            headers.get("stream-earliest-offset", ZERO),
            headers.get("stream-snapshot-offset"),
            number(headers, "stream-ttl"),
            from_text(headers.get("stream-expires-at")),
            number(headers, "stream-retention-max-age"),
            number(headers, "stream-retention-max-bytes"),
            number(headers, "stream-retention-max-snapshots"),
            headers.get("stream-retention-snapshot") == "true",
            headers.get("stream-fold"),
            from_text(headers.get("stream-created-at")),
            from_text(headers.get("stream-appended-at")),
            headers.get("stream-source"),
            headers.get("stream-source-offset"),
        )


def stream_details(entry: Mapping[str, Any]) -> StreamDetails:
    return StreamDetails(
        entry["name"],
        entry["content_type"],
        entry["bytes"],
        entry["tail"],
        entry["closed"],
        entry.get("earliest", ZERO),
        from_text(entry.get("created_at")),
        from_text(entry.get("appended_at")),
        entry.get("forked_from"),
        entry.get("fork_offset"),
        entry["attributes"],
        entry.get("timers", 0),
    )


def snapshot_infos(answer: Answer) -> list[SnapshotInfo]:
    with parsing("list of snapshots"):
        return [
            SnapshotInfo(found["offset"], from_text(found.get("time")), found["content_type"], found["bytes"], found["etag"])
            for found in answer.json()["snapshots"]
        ]


def folded(answer: Answer) -> Folded:
    headers = answer.headers
    with parsing("state"):
        return Folded(
            media.decode(headers.get("content-type", ""), answer.body),
            answer.header("stream-next-offset"),
            answer.header("stream-fold"),
            headers.get("stream-fold-version"),
            headers.get("stream-fold-error"),
            headers.get("stream-fold-start"),
            number(headers, "stream-fold-skipped") or 0,
        )


def number(headers: Mapping[str, str], name: str) -> int | None:
    return int(headers[name]) if name in headers else None
