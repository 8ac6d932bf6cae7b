"""Events of a stream, and where they stand. Pure."""

from __future__ import annotations

import base64
import json
import re
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Generic, Literal

from ..transport.offsets import START
from ..transport.times import parse_time

# The type of messages. Only type checkers need its default, which `typing` has from Python 3.13 on.
if TYPE_CHECKING:
    from typing_extensions import TypeVar

    T = TypeVar("T", default=Any)
else:
    from typing import TypeVar

    T = TypeVar("T")

RECORDS = "application/x-ndjson"
# Each line is followed by the bytes of its record.
RAW_RECORDS = "application/vnd.ursula.records"

DATE = re.compile(r"\d{4}-\d\d-\d\d([T ].*)?")
TIME_OF_DAY = re.compile(r"\d\d:\d\d(:\d\d)?")

Kind = Literal["data", "snapshot", "created", "closed", "trimmed", "deleted", "skipped", "attributes"]


@dataclass(slots=True)
class Event(Generic[T]):
    """A message of a JSON stream, a record of another one, or a change of the stream."""

    data: T
    """The JSON value; text for streams of text, unless it is damaged; otherwise bytes."""
    offset: str
    """Where it begins. A fork at this offset has everything before it."""
    next: str
    """Where the following event begins: store it to continue there."""
    time: datetime | None = None
    """When it was stored. None if it is stored without a time, and for a snapshot or a change."""
    stream: str = ""
    """The name of the stream."""
    kind: Kind = "data"
    """`snapshot`, only on request: `data` is the state that replaces all events before. Only readers of several streams receive
    the others, of which only `attributes` has data. `skipped` has no stream: deletions and trims before it are unknown."""
    _place: Place | None = field(default=None, repr=False, compare=False)
    """Where the event is among those of several streams."""
    after_trim: bool = False
    """Whether messages right before this one were trimmed, so that the reader has not received them."""
    etag: str | None = field(default=None, repr=False, compare=False)
    """That of a snapshot, for `if_match`."""
    content_type: str | None = field(default=None, repr=False, compare=False)
    """That of a snapshot."""
    joined: str | None = field(default=None, repr=False, compare=False)
    """Of a match of a search in a streamed text: its delta with those around it."""

    if TYPE_CHECKING:
        # With `data: T`, a list of events that a program builds from different data would have the type `list[object]`.
        def __init__(
            self,
            data: Any,
            offset: str,
            next: str,
            time: datetime | None = None,
            stream: str = "",
            kind: Kind = "data",
            _place: Place | None = None,
            after_trim: bool = False,
            etag: str | None = None,
            content_type: str | None = None,
            joined: str | None = None,
        ) -> None: ...

    @property
    def token(self) -> str:
        """For readers of several streams: store it to continue there."""
        return self._place.token() if self._place else ""


@dataclass(slots=True)
class Place:
    """A position in several streams: what the server calls it, and the first `count` marks of the events after it."""

    after: str
    marks: list[tuple[str, str]] = field(default_factory=list)
    count: int = 0

    def token(self) -> str:
        return f"{self.after}{json.dumps(dict(self.marks[: self.count]))}" if self.count else self.after


Position = str | datetime | Event
"""An offset, `start`, `now`, a time, an event, or a text with a time: `2030-01-31T12:00:00Z`, or `14:32` for the last time of this day
or the day before. An event as a start means what follows it, and as an end what is before it."""


def parse_position(value: str | datetime, now: datetime | None = None) -> str | datetime:
    """The offset, or the time with its zone."""
    if isinstance(value, datetime):
        return value.astimezone(timezone.utc)
    if not isinstance(value, str):
        raise TypeError(f'a position is an event, its offset, a time, "start" or "now", not {type(value).__name__}')
    if value == "start":
        return START
    if not value:
        raise ValueError("a position is an offset or a time, not an empty text")
    if DATE.fullmatch(value):
        return parse_time(value).astimezone(timezone.utc)
    if TIME_OF_DAY.fullmatch(value):
        now = (now or datetime.now()).astimezone()
        hours, minutes, *seconds = map(int, value.split(":"))
        # Without a zone, because the offset from UTC may have changed since then.
        clock = now.replace(hour=hours, minute=minutes, second=seconds[0] if seconds else 0, microsecond=0, tzinfo=None)
        is_today = clock.astimezone() <= now
        return (clock if is_today else clock - timedelta(days=1)).astimezone(timezone.utc)
    return value


def from_record(record: dict[str, Any], stream: str) -> Event:
    """An object of the format `records`."""
    data = base64.b64decode(record["base64"]) if "base64" in record else record.get("data")
    return Event(data, record["offset"], record["next"], time_of_record(record.get("time")), record.get("stream", stream))


@lru_cache(maxsize=1)
def time_of_record(text: str | None) -> datetime | None:
    """The messages of an append have the same time."""
    return parse_time(text) if text else None


def from_lines(lines: list[str], stream: str) -> list[Event]:
    """Objects of the format `records`."""
    # One call of the parser for all lines is several times faster than one for each.
    records = json.loads(f"[{','.join(lines)}]")
    if len(records) != len(lines):
        raise ValueError("each line must have one record")

    return [from_record(record, stream) for record in records]


def take_lines(received: bytearray, new: int, stream: str) -> list[Event]:
    """Removes the whole lines from the beginning of a body, of which only the last `new` bytes can have a line feed."""
    end = received.rfind(b"\n", len(received) - new)
    if end < 0:
        return []

    lines = received[:end].decode().split("\n")
    del received[: end + 1]
    return from_lines(lines, stream)


def take_raw(received: bytearray, stream: str) -> list[Event]:
    """Removes the whole records from the beginning of a body with raw bytes."""
    batch: list[Event] = []
    start = 0
    while (line_end := received.find(b"\n", start)) >= 0:
        record = json.loads(received[start:line_end])
        end = line_end + 1 + record["bytes"]
        if not line_end < end <= len(received):
            break

        record["data"] = bytes(memoryview(received)[line_end + 1 : end])
        batch.append(from_record(record, stream))
        start = end

    del received[:start]
    return batch
