"""Requests that find things, over all their pages: the last events of a stream, lists of streams, and searches.

`bucket` is the path of a bucket, and `filter` a result of `filter_query`.
"""

from __future__ import annotations

import json
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import dataclass
from datetime import datetime
from operator import itemgetter
from typing import Any, Literal, TypeVar
from urllib.parse import quote

from ..transport.errors import TrimmedError, malformed, parsing
from ..transport.offsets import NOW, START, ZERO, incarnation, is_start
from ..transport.session import Session
from ..transport.times import to_ms
from . import events
from .descriptions import StreamDetails, stream_details
from .events import Event, Position
from .filters import Filter, has_more

# The most that one request can ask for.
LAST_MAX = 100_000
LISTED_MAX = 1000
MATCHES_MAX = 100_000
LIST = "list of streams"

S = TypeVar("S")
Order = Literal["name", "recent"]
Time = str | datetime | None


class ListOptions(Filter, total=False):
    """Selects streams: `where` tests their attributes, and `contains` their names and attributes."""

    order: Order
    """`name`, or `recent` to begin with the stream that has the latest append."""
    at: Time
    """Only streams whose last append is of this time or later."""
    until: Time
    """Only streams whose last append is before this time."""
    limit: int | None
    """At most this many streams."""


@dataclass(slots=True)
class Folder:
    """What is directly below a prefix, by name."""

    folders: list[str]
    """The prefixes of the streams further below. Each ends with `/`."""
    streams: list[StreamDetails]


async def last(session: Session, path: str, name: str, count: int, end: Position | None, filter: str) -> tuple[list[Event], str]:
    """The newest events before a position, oldest first, and the offset up to which the server has looked."""
    position = NOW if end is None else end.offset if isinstance(end, Event) else events.parse_position(end)
    if position == START:
        return [], ZERO
    bound = f"&until={to_ms(position)}" if isinstance(position, datetime) else "" if position == NOW else before(position)
    newest_first: list[Event] = []
    start = reached = ""
    is_complete = False
    while len(newest_first) < count and not is_complete:
        target = f"{path}?format=records&last={min(count - len(newest_first), LAST_MAX)}{bound}{filter}"
        try:
            answer = await session.ask("GET", target)
        except TrimmedError as trimmed:
            # The rest was trimmed between two pages, unless the offset is of another stream with this name.
            if not start or incarnation(trimmed.earliest or "") != incarnation(start):
                raise
            break
        is_complete = not has_more(answer.headers)
        earlier = answer.header("stream-start-offset")
        if not is_complete and earlier == start:
            raise malformed(f"the offset does not go back from {start}")
        start, reached, bound = earlier, reached or answer.header("stream-next-offset"), before(earlier)
        with parsing("record"):
            newest_first += reversed(events.from_lines([line.decode() for line in answer.body.splitlines()], name))
    if 0 < len(newest_first) < count:
        newest_first[-1].after_trim = not is_start(start)
    return newest_first[::-1], reached


def before(offset: str) -> str:
    return f"&before={quote(offset, safe='')}"


def names(session: Session, bucket: str, prefix: str) -> AsyncGenerator[list[str], None]:
    return listed(session, list_target(bucket, prefix), LIST, itemgetter("name"), is_sorted=True)


async def streams(
    session: Session, bucket: str, prefix: str, order: Order, filter: str, limit: int | None
) -> AsyncGenerator[list[StreamDetails], None]:
    if limit == 0:
        return
    # Only a list by activity can repeat a stream.
    seen: set[str] = set()
    size = "" if limit is None else f"&limit={min(limit, LISTED_MAX)}"
    target = f"{list_target(bucket, prefix)}&order={quote(order, safe='')}{filter}{size}"
    async with aclosing(pages(session, target, LIST)) as arriving:
        async for page in arriving:
            with parsing(LIST):
                entries = [entry for entry in page["streams"] if not (entry.get("maybe_repeated") and entry["name"] in seen)]
                found = [stream_details(entry) for entry in entries[:limit]]
            if order == "recent":
                seen.update(stream.name for stream in found)
            yield found
            if limit is not None and (limit := limit - len(found)) == 0:
                return


async def folder(session: Session, bucket: str, prefix: str) -> Folder:
    found = Folder([], [])
    async for page in pages(session, f"{list_target(bucket, prefix)}&delimiter=%2F", LIST):
        with parsing(LIST):
            found.folders += page.get("folders", [])
            found.streams += map(stream_details, page["streams"])
    return found


def list_target(bucket: str, prefix: str) -> str:
    return f"{bucket}?list&prefix={quote(prefix, safe='')}"


async def listed(
    session: Session, target: str, what: str, stream_of: Callable[[Any], S], is_sorted: bool = False
) -> AsyncGenerator[list[S], None]:
    async with aclosing(pages(session, target, what, is_sorted)) as arriving:
        async for page in arriving:
            with parsing(what):
                streams = list(map(stream_of, page["streams"]))
            yield streams


async def pages(session: Session, target: str, what: str, is_sorted: bool = False) -> AsyncGenerator[dict[str, Any], None]:
    """The responses to a list, of which one can be empty before the end. Unless it is sorted by name, their `next` is opaque."""
    after: str | None = ""
    while after is not None:
        page = (await session.ask("GET", target + (f"&after={quote(after, safe='')}" if after else ""))).json()
        with parsing(what):
            following = page.get("next")
            if following is not None and (not isinstance(following, str) or following == after or (is_sorted and following < after)):
                raise malformed(f"the {what} does not advance")
        yield page
        after = following


def search_query(prefix: str, filter: str, having: str, join: str | None, last: int | None) -> str:
    """`having` is a result of `filter_query` with only conditions."""
    if not filter:
        raise ValueError("a search needs where or contains")
    query = f"prefix={quote(prefix, safe='')}{filter}{having.replace('&where=', '&having=')}"
    query += "" if join is None else f"&join={quote(join, safe='')}"
    return query + ("" if last is None else f"&last={checked_count('last', last)}")


def times_query(at: Time, until: Time) -> str:
    query = ""
    for name, given in (("at", at), ("until", until)):
        if given is not None:
            if not isinstance(given, (str, datetime)):
                raise TypeError(f"{name} of a search or list is a time, as a datetime or a text, not {type(given).__name__}")
            if not isinstance(time := events.parse_position(given), datetime):
                raise ValueError(f"{name} of a search or list is a time, not {given!r}: each stream has its own offsets")
            query += f"&{name}={to_ms(time)}"
    return query


async def search(session: Session, bucket: str, query: str, limit: int | None) -> AsyncGenerator[list[Event], None]:
    searched: set[str] = set()
    damage: TrimmedError | None = None
    after = ""
    while limit != 0:
        size = "" if limit is None else f"&limit={min(limit, MATCHES_MAX)}"
        answer = await session.ask("GET", f"{bucket}?{query}{size}" + (f"&after={quote(after, safe='')}" if after else ""))
        is_complete = not has_more(answer.headers)
        found, damage_here = matches(answer.body, searched)
        damage = damage or damage_here
        yield found
        if is_complete:
            break
        if after == (after := answer.header("stream-next-page")):
            raise malformed("the search does not advance")
        limit = None if limit is None else max(limit - len(found), 0)

    if damage:
        raise damage


def matches(body: bytes, searched: set[str]) -> tuple[list[Event], TrimmedError | None]:
    """The new matches of a page, and its first damage. `searched` has the streams whose lines came at their regular place."""
    found: list[Event] = []
    damage: TrimmedError | None = None
    with parsing("match"):
        for record in map(json.loads, body.splitlines()):
            stream = record["stream"]
            if not record.get("maybe_repeated"):
                searched.add(stream)
            elif stream in searched:
                continue
            if code := record.get("error"):
                message = f"the stream {stream} cannot be searched from {record['offset']} to {record['next']} ({code})"
                damage = damage or TrimmedError(message, code=code)
                continue
            found.append(events.from_record(record, stream))
            found[-1].joined = record.get("joined")
    return found, damage


def checked_count(name: str, count: int) -> int:
    if not isinstance(count, int) or isinstance(count, bool):
        raise TypeError(f"{name} is a number of events, not {type(count).__name__}")
    if count < 1:
        raise ValueError(f"{name} must be at least 1, not {count}")
    return count
