"""Requests about the timers of a stream."""

from __future__ import annotations

import math
import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import Any, TypedDict
from urllib.parse import quote

from ..transport.address import stream_path
from ..transport.encoding import MISSING, Encoder
from ..transport.errors import parsing
from ..transport.media import JSON
from ..transport.retries import Answer
from ..transport.session import Attempts
from ..transport.times import parse_time, seconds_of
from .target import Target

Duration = float | timedelta
"""A number is in seconds."""


class TimerOptions(TypedDict, total=False):
    """When a timer fires, and what it does. It needs exactly one of `after`, `at` and `idle`."""

    after: Duration | None
    """It fires after this time. A number is in seconds."""
    at: datetime | None
    """It fires at this time, which needs a zone."""
    idle: Duration | None
    """It fires after this time without an append or a renewal."""
    data: Any
    """The message that it appends, which can be None. A text, unless the stream is JSON."""
    attributes: Mapping[str, Any] | None
    """It merges these into the attributes of the stream."""
    close: bool
    """It closes the stream."""
    while_: Mapping[str, Any] | None
    """It is cancelled as soon as the attributes lack these values."""


@dataclass(slots=True)
class Timer:
    """A pending timer."""

    id: str
    due_at: datetime
    idle: float | None
    """In seconds."""
    data: Any
    """`MISSING` if it appends nothing."""
    attributes: dict[str, Any] | None
    close: bool
    while_: dict[str, Any] | None


@dataclass(slots=True)
class Timers:
    """The pending timers of a stream, the next one first."""

    timers: list[Timer]
    now: datetime
    """The time of the server."""
    incomplete: str | None
    """The id of the last timer that skipped its attributes, because they no longer fitted."""


@dataclass(slots=True, frozen=True)
class Request:
    """Each is safe to repeat."""

    method: str
    query: str = ""
    body: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)

    def path(self, target: Target) -> str:
        return stream_path(f"{target.bucket}/__ds/timers", target.name) + self.query


def setting(id: str, definition: bytes, key: str | None = None) -> Request:
    return Request("PUT", keyed_query(id, key), definition, {"content-type": JSON})


def cancellation(id: str, key: str | None = None) -> Request:
    return Request("DELETE", keyed_query(id, key))


def renewal(id: str) -> Request:
    return Request("POST", f"?id={parameter('id', id)}")


async def ask(
    target: Target,
    request: Request,
    producer: Mapping[str, str] | None = None,
    expected: tuple[str, ...] = (),
    attempts: Attempts | None = None,
) -> Answer:
    headers = {**request.headers, **(producer or {})}
    path = request.path(target)
    return await target.session.ask(request.method, path, headers, request.body, expected=expected, attempts=attempts)


async def renew(target: Target, id: str) -> bool:
    answer = await ask(target, renewal(id), expected=("timer_not_found",))
    return answer.code is None


async def read(target: Target) -> Timers:
    answer = await ask(target, Request("GET"))
    with parsing("list of timers"):
        found = answer.json()
        return Timers(list(map(timer_of, found["timers"])), parse_time(found["now"]), found.get("incomplete"))


def timer_of(entry: Mapping[str, Any]) -> Timer:
    return Timer(
        entry["id"],
        parse_time(entry["due_at"]),
        entry["idle_ms"] / 1000 if "idle_ms" in entry else None,
        entry.get("data", MISSING),
        entry.get("attributes"),
        entry.get("close", False),
        entry.get("while"),
    )


def definition(options: Mapping[str, Any], encoder: Encoder) -> bytes:
    """The body that sets a timer."""
    for name in options.keys() - TimerOptions.__annotations__.keys():
        raise TypeError(f"a timer has no option {name!r}: it has {', '.join(TimerOptions.__annotations__)}")
    times = [name for name in ("after", "at", "idle") if options.get(name) is not None]
    if len(times) != 1:
        raise TypeError("a timer needs exactly one of after, at and idle")
    [time] = times
    fields: dict[str, Any] = {}
    if time == "at":
        fields["at"] = time_text(options["at"])
    else:
        fields[f"{time}_ms"] = milliseconds(time, options[time])
    if options.get("data", MISSING) is not MISSING:
        fields["data"] = options["data"]
    for name in ("attributes", "close", "while_"):
        if options.get(name) is not None:
            fields[name.removesuffix("_")] = options[name]
    return encoder.encode(JSON, fields)


def milliseconds(name: str, duration: Duration) -> int:
    """Rounds up, so that no timer is early."""
    seconds = seconds_of(name, duration)
    if seconds < 0:
        raise ValueError(f"{name} cannot be negative, as {duration!r} is")
    return math.ceil(round(seconds * 1000, 3))


def time_text(time: object) -> str:
    if not isinstance(time, datetime):
        raise TypeError(f"at is a datetime with a zone, not {time!r}: use after for a duration")
    if time.utcoffset() is None:
        raise ValueError("at needs a time zone, as in datetime.now(timezone.utc)")
    rounded_up = time.astimezone(timezone.utc) + timedelta(microseconds=-time.microsecond % 1000)
    return rounded_up.isoformat(timespec="milliseconds")


def keyed_query(id: str, key: str | None) -> str:
    key = secrets.token_hex(16) if key is None else key
    return f"?id={parameter('id', id)}&key={parameter('key', key)}"


def parameter(name: str, value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"the {name} of a timer is a text, not {value!r}")
    return quote(value, safe="")
