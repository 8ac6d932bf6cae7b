"""Requests about the deleted streams that a bucket keeps, and about erasures. `bucket` is the path of a bucket."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, TypedDict
from urllib.parse import quote

from ..read.filters import filter_query
from ..read.finding import listed
from ..transport.address import stream_path
from ..transport.encoding import Encoder
from ..transport.errors import UnavailableError, UrsulaError, malformed, parsing
from ..transport.retries import Answer
from ..transport.session import Attempts, Session
from ..transport.times import parse_time, to_ms

# The first pause between two requests for the status of an erasure, which doubles each time, and the longest one.
POLL_MIN_SECONDS = 0.1
POLL_MAX_SECONDS = 5.0
# The most streams that one request erases or lists. The server also limits its time.
PIECE_STREAMS = 10_000
PAGE_STREAMS = 1000
# The selector of an erasure by conditions.
MATCHING = "matching=true"


class EraseConditions(TypedDict, total=False):
    """Selects the streams to erase. An option that is None or empty is an error, because it would select more."""

    where: str | Iterable[str] | Mapping[str, Any]
    """Conditions on their attributes, as in a list."""
    before: datetime
    """Their last append is before this time."""
    within: str
    """Their names begin with this text. Needs `where` or `before`."""


@dataclass(slots=True)
class SelectedStream:
    """A stream that an erasure would remove."""

    name: str
    is_deleted: bool
    bucket: str | None
    """Only for a fork in another bucket."""


@dataclass(slots=True)
class DeletedStream:
    """A deleted stream that its bucket keeps."""

    name: str
    id: str
    """Tells apart the deleted streams of one name."""
    content_type: str
    bytes: int
    deleted_at: datetime
    kept_until: datetime


@dataclass(slots=True)
class Erasure:
    """An erasure, whose streams are gone for all clients."""

    id: str
    is_done: bool
    """Whether no file of a node and no object has the data any more."""
    requested_at: datetime
    deadline: datetime
    streams: int | None
    """Only from `erase`: how many streams it has removed, without those of requests that had to be retried."""


@dataclass(slots=True)
class Piece:
    """How far an erasure has come."""

    erasure: Erasure
    erased: int
    """The streams of this piece and of all earlier ones."""
    next: str | None


def list_deleted(session: Session, bucket: str, prefix: str) -> AsyncGenerator[list[DeletedStream], None]:
    def stream_of(found: Mapping[str, Any]) -> DeletedStream:
        times = parse_time(found["deleted_at"]), parse_time(found["kept_until"])
        return DeletedStream(found["name"], found["id"], found["content_type"], found["bytes"], *times)

    return listed(session, f"{bucket}/__ds/deleted?{query(prefix=prefix)}", "list of deleted streams", stream_of)


async def undelete(session: Session, bucket: str, name: str, id: str | None, as_name: str | None) -> str:
    target = f"{stream_path(f'{bucket}/__ds/undelete', name)}?{query(**{'id': id, 'as': as_name})}"
    # Without an id, a retry could bring back another stream of this name.
    attempts = Attempts(session, "POST", repeatable=id is not None)
    return (await session.ask("POST", target, attempts=attempts)).header("stream-next-offset")


def selector_of(
    stream: str | None, prefix: str | None, all: bool, forks: bool, open_ended: bool, conditions: Mapping[str, Any], encoder: Encoder
) -> str:
    """The parameters that say what to erase."""
    # A text such as "false" would count as true.
    if any(not isinstance(flag, bool) for flag in (all, forks, open_ended)):
        raise TypeError("all, forks and open_ended must be True or False")
    for name in conditions.keys() - EraseConditions.__annotations__.keys():
        raise TypeError(f"an erasure has no option {name!r}")
    if [stream is not None, prefix is not None, all, bool(conditions)].count(True) != 1:
        choices = "stream, prefix, all=True and conditions (where, before, and within for their prefix)"
        raise TypeError(f"exactly one of {choices} must say what to erase")
    if "" in (stream, prefix):
        raise ValueError("the stream or prefix is empty: all=True erases a whole bucket")
    if conditions:
        selector = MATCHING + conditions_query(conditions, encoder)
    else:
        selector = query(stream=stream, prefix=prefix, all="true" if all else None)

    selector += open_end_query(prefix or conditions.get("within"), open_ended)
    return f"{selector}&forks=true" if forks else selector


def open_end_query(prefix: str | None, is_allowed: bool) -> str:
    if prefix is None or prefix.endswith("/"):
        return ""
    if not is_allowed:
        danger = f"{prefix!r} also selects names such as {prefix + '0'!r}, so nothing was erased"
        raise ValueError(f"{danger}: use {prefix + '/'!r} for the folder, or pass open_ended=True")
    return "&open-ended=true"


def conditions_query(conditions: Mapping[str, Any], encoder: Encoder) -> str:
    parameters = ""
    if "where" in conditions:
        where = conditions["where"]
        parameters = filter_query({"where": where}, encoder)
        values = where.values() if isinstance(where, Mapping) else [where]
        if not parameters or any(value in (None, "") for value in values):
            raise ValueError("where or one of its values is empty: nothing was erased")
    if "before" in conditions:
        before = conditions["before"]
        if not isinstance(before, datetime):
            raise TypeError(f"before is a datetime, not {before!r}")
        parameters += f"&before={to_ms(before.astimezone())}"
    if not parameters:
        raise TypeError("within needs where or before: prefix erases all streams with a prefix")
    if "within" in conditions:
        if not conditions["within"]:
            raise ValueError("within is empty: leave it out to select in the whole bucket")
        parameters += f"&{query(within=conditions['within'])}"
    return parameters


async def erase_piece(session: Session, bucket: str, selector: str, previous: Piece | None) -> Piece:
    after = previous.next if previous else None
    try:
        answer = await session.ask("POST", f"{bucket}/__ds/erasures?{selector}&{query(limit=str(PIECE_STREAMS), after=after)}")
        erasure = erasure_of(answer)
        following = answer.json().get("next")
        if following is not None and following == after and not erasure.streams:
            raise malformed("the erasure does not advance")
    except UrsulaError as error:
        if previous:
            error.may_be_applied = True
        raise
    erased = (previous.erased if previous else 0) + (erasure.streams or 0)
    return Piece(replace(erasure, streams=erased), erased, following)


def preview(session: Session, bucket: str, selector: str) -> AsyncGenerator[list[SelectedStream], None]:
    target = f"{bucket}/__ds/erasures?{selector}&limit={PAGE_STREAMS}"
    return listed(session, target, "preview", lambda found: SelectedStream(found["name"], found["deleted"], found.get("bucket")))


async def describe(session: Session, bucket: str, id: str) -> Erasure:
    return erasure_of(await session.ask("GET", f"{bucket}/__ds/erasures/{quote(id, safe='')}"))


async def wait(session: Session, bucket: str, id: str, seconds: float | None) -> Erasure:
    async def poll() -> Erasure:
        pause = POLL_MIN_SECONDS
        while not (erasure := await describe(session, bucket, id)).is_done:
            await asyncio.sleep(pause)
            pause = min(pause * 2, POLL_MAX_SECONDS)
        return erasure

    if seconds is not None and not seconds > 0:
        raise ValueError(f"timeout must be more than 0, not {seconds!r}: `erasure` asks without waiting")
    try:
        return await asyncio.wait_for(poll(), seconds)
    except asyncio.TimeoutError:
        message = f"the erasure {id} was not reported as done within {seconds} s, and continues (erasure_pending)"
        raise UnavailableError(message, code="erasure_pending") from None


def erasure_of(answer: Answer) -> Erasure:
    with parsing("erasure"):
        found = answer.json()
        times = parse_time(found["requested_at"]), parse_time(found["deadline"])
        return Erasure(found["id"], found["status"] == "done", *times, found.get("streams"))


def query(**values: str | None) -> str:
    """The parameters that have a value, also an empty one."""
    return "&".join(f"{name}={quote(value, safe='')}" for name, value in values.items() if value is not None)
