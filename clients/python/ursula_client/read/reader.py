"""Reads one stream: everything up to its tail, or also what follows. Continues after lost connections where it was."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator, Awaitable, Mapping
from contextlib import aclosing, suppress
from dataclasses import dataclass
from datetime import datetime
from itertools import groupby
from operator import attrgetter
from urllib.parse import quote

from ..transport import media, retries
from ..transport.connection import Lost
from ..transport.errors import NotFoundError, TrimmedError, UrsulaError, foreign, log, malformed, parsing
from ..transport.hedging.heartbeats import SILENCE_SECONDS
from ..transport.http import Response
from ..transport.live import connections
from ..transport.offsets import NOW, START, ZERO, are_comparable, have_same_check, without_check
from ..transport.session import IS_LIVE, Attempts, Session
from ..transport.sse import EVENT_BYTES_MAX, ServerEvent
from ..transport.times import to_ms
from . import events
from .events import RAW_RECORDS, RECORDS, Event
from .filters import has_more

# The most messages of a response.
PAGE = 1_000_000
# The errors for a stream that may still be created.
MISSING_CODES = ("stream_not_found", "bucket_not_found")
# How often a reader asks for a missing stream for which the server does not wait.
POLL_SECONDS = 0.5


@dataclass(slots=True, frozen=True)
class Place:
    """The offset of a position."""

    offset: str
    after_trim: bool = False
    """Whether the position is a time that has led to the earliest offset of a trimmed stream. It may lie among the trimmed events."""


class Reader:
    """A position in a stream, which moves with what was read."""

    def __init__(
        self, session: Session, path: str, name: str, start: str, has_snapshots: bool, filter: str = "", *, after_trim: bool = False
    ) -> None:
        self._session, self._path, self._name, self._filter = session, path, name, filter
        # From "-1" the server would leave out a trimmed beginning without a word.
        self._position = ZERO if start == START else start
        self._is_at_start = start == START
        """Whether the reader begins wherever the stream does, and has returned nothing yet."""
        self._after_trim = after_trim
        self._has_checked_end = self._has_warned = False
        self._has_snapshots = has_snapshots
        self._snapshot: str | None = None
        """The offset of the last snapshot that replaced trimmed events."""
        self._attempts = Attempts(session)

    @property
    def position(self) -> str:
        """Where the next read continues."""
        return self._position

    async def read(self, end: str | None, limit: int | None) -> AsyncGenerator[list[Event], None]:
        """The events up to an offset or the tail, in parts."""
        end = await self._comparable(end, self._position)
        while (limit is None or limit > 0) and (end is None or without_check(self._position) < without_check(end)):
            size = PAGE if limit is None else min(limit, PAGE)
            # Without matches, nothing in the response would show that the scan has passed the end.
            until = f"&until={quote(end, safe='')}" if self._filter and end else ""
            target = f"{self._path}?format=records&bytes=raw&limit={size}&offset={quote(self._position, safe='')}{until}{self._filter}"
            seconds = self._attempts.read_timeout(SILENCE_SECONDS)
            response = await self._session.attempt("GET", target, {}, seconds=seconds)
            if not isinstance(response, Response):
                try:
                    await self._attempts.failed(response)
                except TrimmedError as trimmed:
                    if snapshot := await self._replace(trimmed, end):
                        limit = None if limit is None else limit - 1
                        yield [snapshot]
                    end = await self._comparable(end, self._position)
                continue
            start = self._position
            try:
                if "stream-next-offset" not in response.headers or not has_records(response.headers):
                    raise foreign(response.status)
                is_scanned = bool(self._filter) and not has_more(response.headers)
                async for batch in self._records(response):
                    self._attempts.succeeded()
                    end = await self._comparable(end, batch[0].offset, batch[-1].next)
                    is_last = end is not None and batch[-1].next >= end
                    if end is not None and is_last:
                        batch = [event for event in batch if event.offset < end]
                    if batch := self._advance(batch)[:limit]:
                        limit = None if limit is None else limit - len(batch)
                        yield batch
                    # A response that is read to its end leaves its connection to the next request.
                    if is_last and end != response.headers["stream-next-offset"]:
                        return
            except Lost as error:
                await self._attempts.failed(retries.lost(f"the response broke off ({error})"))
                continue
            finally:
                response.close()
            if limit == 0:
                return
            self._position = response.headers["stream-next-offset"]
            if is_scanned or response.headers.get("stream-up-to-date") == "true":
                return
            if without_check(self._position) <= without_check(start) != NOW:
                raise malformed(f"the offset does not advance from {start}")
            self._attempts.succeeded()

    async def _comparable(self, end: str | None, *offsets: str) -> str | None:
        """An end that can be compared with offsets. Only the server knows whether another check belongs to the stream, so it is asked."""
        if end is None:
            return None

        has_known_check = self._has_checked_end or all(have_same_check(end, offset) for offset in offsets)
        if has_known_check and all(are_comparable(end, offset) for offset in offsets):
            return end

        self._has_checked_end = True
        offset, _ = await first_offset(self._session, f"{self._path}?offset={quote(end, safe='')}")
        return offset

    async def follow(self) -> AsyncGenerator[list[Event], None]:
        """The events up to the end of a closed stream, in parts, as they are stored."""
        self._attempts = Attempts(self._session, is_live=True)
        while True:
            arriving = connections(self._session, self._attempts, self._live_target, on_hint=self._warn_once)
            try:
                async with aclosing(arriving):
                    async for received in arriving:
                        batch, is_closed = self._accept(received)
                        if batch:
                            yield batch
                        if is_closed:
                            return
            except TrimmedError as trimmed:
                if snapshot := await self._replace(trimmed, None):
                    yield [snapshot]
            except NotFoundError as error:
                if self._position == NOW and error.code in MISSING_CODES:
                    self._position, self._is_at_start = ZERO, True
                elif self._position == ZERO and error.code == "stream_not_found" and self._name.endswith("/state"):
                    await asyncio.sleep(POLL_SECONDS)
                else:
                    raise

    def _warn_once(self, hint: str) -> None:
        if not self._has_warned:
            self._has_warned = True
            log.warning("%s", hint)

    def _accept(self, received: list[ServerEvent]) -> tuple[list[Event], bool]:
        """Moves behind a part of an event stream. Returns its messages, and whether the stream is closed."""
        batch: list[Event] = []
        is_closed = False
        for kind, group in groupby(received, attrgetter("event")):
            lines = [event.data for event in group]
            if kind == "data":
                with parsing("record"):
                    batch += self._advance(events.from_lines(lines, self._name))
            elif kind == "control":
                with parsing("event"):
                    control = json.loads(lines[-1])
                    self._position, is_closed = str(control["streamNextOffset"]), "streamClosed" in control

        return batch, is_closed

    def _live_target(self) -> str:
        # Only a stream that exists has a "now". After any other offset a missing stream was deleted, which the reader must learn at once.
        wait = "&missing=wait" if self._position == ZERO else ""
        return f"{self._path}?format=records&live=sse{wait}&offset={quote(self._position, safe='')}{self._filter}"

    async def _replace(self, trimmed: TrimmedError, end: str | None) -> Event | None:
        """Moves behind the events that were trimmed. Returns the snapshot that replaces them, if there is one."""
        earliest = trimmed.earliest or ""
        before = end if self._is_at_start else None
        snapshot = await read_snapshot(self._session, self._path, self._name, before) if self._has_snapshots else None
        if snapshot and snapshot.next >= earliest and snapshot.offset != self._snapshot:
            self._position, self._snapshot = snapshot.next, snapshot.offset
            self._is_at_start = self._after_trim = False
            return snapshot
        if not self._is_at_start or earliest <= self._position:
            raise trimmed
        self._position, self._after_trim = earliest, True
        return None

    def _advance(self, batch: list[Event]) -> list[Event]:
        """Moves behind these events. Removes one that begins before the position: the server starts with the message that contains it."""
        if not batch:
            return batch
        start, self._position = without_check(self._position), batch[-1].next
        if without_check(batch[0].offset) < start != NOW:
            batch = [event for event in batch if without_check(event.offset) >= start]
        if batch:
            batch[0].after_trim, self._after_trim, self._is_at_start = self._after_trim, False, False
        return batch

    async def _records(self, response: Response) -> AsyncGenerator[list[Event], None]:
        """The events of a response, as they arrive."""
        is_raw = media.media_type(response.headers["content-type"]) == RAW_RECORDS
        rest = bytearray()
        async for piece in response.pieces():
            rest += piece
            with parsing("record"):
                batch = events.take_raw(rest, self._name) if is_raw else events.take_lines(rest, len(piece), self._name)

            if len(rest) > EVENT_BYTES_MAX:
                raise malformed("a record has no end")
            if batch:
                yield batch

        if rest:
            raise malformed("the last record has no end")


def has_records(headers: Mapping[str, str]) -> bool:
    return media.media_type(headers.get("content-type", "")) in (RECORDS, RAW_RECORDS)


async def read_snapshot(session: Session, path: str, name: str, before: str | None = None) -> Event | None:
    """The newest snapshot, or the newest one up to an offset."""
    before = ZERO if before == START else before
    target = f"{path}/snapshot" + (f"?before={quote(before, safe='')}" if before and before != NOW else "")
    answer = await session.ask("GET", target, expected=["snapshot_not_found"])
    if answer.status != 200:
        return None
    content_type = answer.headers.get("content-type", "")
    offset, after = answer.header("stream-snapshot-offset"), answer.header("stream-next-offset")
    with parsing("snapshot"):
        data = media.decode(content_type, answer.body)
    return Event(data, offset, after, None, name, "snapshot", etag=answer.headers.get("etag"), content_type=content_type)


async def place_of(session: Session, path: str, position: str | datetime, later_ms: int = 0) -> Place:
    """The place of a position: for a time, that of the first stored event at or after it."""
    if isinstance(position, str):
        return Place(position)

    offset, earliest = await first_offset(session, f"{path}?at={to_ms(position) + later_ms}")
    return Place(offset, after_trim=offset == earliest)


async def first_offset(session: Session, target: str) -> tuple[str, str | None]:
    """The offset where a read begins, and the earliest offset if the stream is trimmed."""
    answer = await session.ask("GET", f"{target}&format=records&limit=1")
    if not has_records(answer.headers):
        raise foreign(answer.status)

    first = answer.body.partition(b"\n")[0]
    with parsing("record"):
        offset = str(json.loads(first)["offset"]) if first else answer.header("stream-next-offset")

    return offset, answer.headers.get("stream-earliest-offset")


async def live_start(place: Awaitable[Place]) -> Place:
    """Looks up where a live reader begins, with its patience. That is the start if the stream does not exist yet."""
    IS_LIVE.set(True)
    try:
        return await place
    except NotFoundError as error:
        if error.code not in MISSING_CODES:
            raise
        return Place(START)
    finally:
        IS_LIVE.set(False)


async def end_of_append(reader: Reader, count: int, tail: str) -> str:
    """The offset after the messages of a repeated append, whose response has only the tail. Their start if they cannot be read."""
    start = end = reader.position
    # The append is stored, so its caller must not get an error.
    with suppress(UrsulaError):
        async with aclosing(reader.read(None, count)) as batches:
            async for batch in batches:
                end, count = batch[-1].next, count - len(batch)

    # The start is also that of a new stream with this name.
    is_own = count == 0 and are_comparable(end, tail) and end <= tail
    return end if is_own else start
