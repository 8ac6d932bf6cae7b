"""Requests about the deleted streams that a bucket keeps, and about erasures. `bucket` is the path of a bucket."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from datetime import datetime
from urllib.parse import quote

from .errors import UnavailableError, malformed, parsing
from .events import parse_time
from .producer import stream_path
from .session import Answer, Attempts, Session

# The first pause between two requests for the status of an erasure, which doubles each time, and the longest one.
POLL_MIN_SECONDS = 0.1
POLL_MAX_SECONDS = 5.0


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
    """Only from `erase`: how many streams its last attempt has removed."""


async def list_deleted(session: Session, bucket: str, prefix: str) -> AsyncGenerator[list[DeletedStream], None]:
    after: str | None = None
    while True:
        page = (await session.ask("GET", f"{bucket}/__ds/deleted?{query(prefix=prefix, after=after)}")).json()
        with parsing("list of deleted streams"):
            streams = [
                DeletedStream(s["name"], s["id"], s["content_type"], s["bytes"], parse_time(s["deleted_at"]), parse_time(s["kept_until"]))
                for s in page["streams"]
            ]
            following = page.get("next")
        if following is not None and (following == after or not isinstance(following, str)):
            raise malformed("the list of deleted streams does not advance")
        yield streams
        if (after := following) is None:
            return


async def undelete(session: Session, bucket: str, name: str, id: str | None, as_name: str | None) -> str:
    target = f"{stream_path(f'{bucket}/__ds/undelete', name)}?{query(**{'id': id, 'as': as_name})}"
    # Without an id, a retry could bring back another stream of this name.
    attempts = Attempts(session, "POST", repeatable=id is not None)
    return (await session.ask("POST", target, attempts=attempts)).header("stream-next-offset")


async def erase(session: Session, bucket: str, stream: str | None, prefix: str | None, all: bool, forks: bool) -> Erasure:
    # A text such as "false" would count as true.
    if not isinstance(all, bool) or not isinstance(forks, bool):
        raise TypeError("all and forks must be True or False")
    if [stream is not None, prefix is not None, all].count(True) != 1:
        raise TypeError("exactly one of stream, prefix and all=True must say what to erase")
    if "" in (stream, prefix):
        raise ValueError("the stream or prefix is empty: all=True erases a whole bucket")
    names = query(stream=stream, prefix=prefix, all="true" if all else None, forks="true" if forks else None)
    return erasure_of(await session.ask("POST", f"{bucket}/__ds/erasures?{names}"))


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
