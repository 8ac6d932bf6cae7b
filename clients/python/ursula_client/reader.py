"""Reads one stream: everything up to its tail, or also what follows. Continues after lost connections where it was."""

from __future__ import annotations

import json
from collections.abc import AsyncGenerator, Awaitable
from contextlib import aclosing
from datetime import datetime

from . import events, retries
from .errors import NotFoundError, TrimmedError, UnsupportedError
from .events import NOW, RECORDS, START, Event
from .http import Lost, Response
from .live import SILENCE_SECONDS, connections
from .session import Attempts, Session
from .sse import ServerEvent

# The limit of a response: messages, or bytes from servers without the format `records`.
PAGE = 1_000_000
# The errors for a stream that may still be created.
MISSING_CODES = ("stream_not_found", "bucket_not_found")


class Reader:
    """A position in a stream, which moves with what was read."""

    def __init__(self, session: Session, path: str, name: str, start: str, has_snapshots: bool) -> None:
        self._session, self._path, self._name = session, path, name
        self._position = start
        self._has_snapshots = has_snapshots
        self._snapshot: str | None = None
        """The offset of the last snapshot that replaced trimmed events."""
        self._attempts = Attempts(session)

    async def read(self, end: str | None, limit: int | None, is_live: bool = False) -> AsyncGenerator[list[Event], None]:
        """The events up to an offset or the tail, in parts. If it is live, up to the end of a closed stream."""
        while (limit is None or limit > 0) and (end is None or self._position < end):
            size = "live=long-poll" if is_live else f"limit={PAGE if limit is None else min(limit, PAGE)}"
            target = f"{self._path}?format=records&{size}&offset={self._position}"
            response = await self._session.attempt("GET", target, {}, seconds=SILENCE_SECONDS)
            if not isinstance(response, Response):
                try:
                    await self._attempts.failed(response)
                except TrimmedError as trimmed:
                    yield [await self._replace(trimmed)]
                continue
            try:
                async for batch in self._records(response, end):
                    self._attempts.succeeded()
                    is_last = end is not None and batch[-1].next >= end
                    if end is not None and is_last:
                        batch = [event for event in batch if event.offset < end]
                    if batch := self._advance(batch)[:limit]:
                        limit = None if limit is None else limit - len(batch)
                        yield batch
                    if is_last:
                        return
            except Lost as error:
                await self._attempts.failed(retries.lost(f"the response broke off ({error})"))
                continue
            finally:
                response.close()
            self._position = response.headers.get("stream-next-offset", self._position)
            if response.headers.get("stream-closed" if is_live else "stream-up-to-date") == "true":
                return

    async def follow(self) -> AsyncGenerator[list[Event], None]:
        """The events up to the end of a closed stream, in parts, as they are stored."""
        has_records = True
        while has_records:
            arriving = connections(self._session, self._attempts, self._live_target)
            try:
                async with aclosing(arriving):
                    async for received in arriving:
                        batch: list[Event] = []
                        is_closed = False
                        for event in received:
                            if event.event == "control":
                                control = json.loads(event.data)
                                self._position, is_closed = control["streamNextOffset"], "streamClosed" in control
                            elif event.event == "data":
                                record = parse_record(event, self._name)
                                if record is None:
                                    has_records = False
                                    break
                                batch += self._advance([record])
                        if batch:
                            yield batch
                        if not has_records:
                            break
                        if is_closed:
                            return
            except TrimmedError as trimmed:
                yield [await self._replace(trimmed)]
            except NotFoundError as error:
                if self._position != NOW or error.code not in MISSING_CODES:
                    raise
                self._position = START
        # A server without the format returns content without offsets, and pages with more details.
        async with aclosing(self.read(None, None, is_live=True)) as batches:
            async for batch in batches:
                yield batch

    def _live_target(self) -> str:
        # Only a stream that exists has a "now". All events of one that is missing are new.
        wait = "" if self._position == NOW else "&missing=wait"
        return f"{self._path}?format=records&live=sse{wait}&offset={self._position}"

    async def _replace(self, trimmed: TrimmedError) -> Event:
        """The newest snapshot, which replaces the events that were trimmed."""
        found = await read_snapshot(self._session, self._path, self._name) if self._has_snapshots else None
        if found is None or found[1].offset == self._snapshot:
            raise trimmed
        snapshot = found[1]
        self._position, self._snapshot = snapshot.next, snapshot.offset
        return snapshot

    def _advance(self, batch: list[Event]) -> list[Event]:
        """Moves behind these events. Removes those before the position: some servers begin with the append that contains it."""
        if not batch:
            return batch
        start, self._position = self._position, batch[-1].next
        return batch if batch[0].offset >= start or start == NOW else [event for event in batch if event.offset >= start]

    async def _records(self, response: Response, end: str | None) -> AsyncGenerator[list[Event], None]:
        """The events of a response, as they arrive. Without the format `records`, they are known when all have arrived."""
        content_type = response.headers.get("content-type", "")
        is_records, is_first, rest = events.media_type(content_type) == RECORDS, True, b""
        whole = []
        async for piece in response.pieces():
            if is_records:
                *lines, rest = (rest + piece).split(b"\n")
                if not lines:
                    continue
                try:
                    batch = [events.from_record(json.loads(line), self._name) for line in lines]
                except (ValueError, LookupError, TypeError):
                    if not is_first:
                        raise
                    # The content itself has this type, and the server does not know the format.
                    is_records, piece = False, b"\n".join((*lines, rest))
                else:
                    is_first = False
                    yield batch
                    continue
            whole.append(piece)
        after = response.headers.get("stream-next-offset", self._position)
        if not is_records and (page := events.from_page(content_type, b"".join(whole), after, self._name)):
            yield page


def parse_record(event: ServerEvent, name: str) -> Event | None:
    """The event in `data` of an event stream. Only records contain the id of their event."""
    if not event.data.startswith("{"):
        return None
    try:
        record = json.loads(event.data)
    except ValueError:
        return None
    return events.from_record(record, name) if record.get("next") == event.id else None


async def read_snapshot(session: Session, path: str, name: str, before: str | None = None) -> tuple[str, Event] | None:
    """The newest snapshot, or the newest one up to an offset, with its type."""
    target = f"{path}/snapshot" + (f"?before={before}" if before and before != NOW else "")
    answer = await session.ask("GET", target, expected=["snapshot_not_found"])
    if answer.status != 200:
        return None
    content_type = answer.headers.get("content-type", "")
    offset, after = answer.headers["stream-snapshot-offset"], answer.headers["stream-next-offset"]
    if before and after > before:
        # A server that keeps only one snapshot returns it in any case.
        return None
    return content_type, Event(events.decode(content_type, answer.body), offset, after, None, name, "snapshot")


async def offset_of(session: Session, path: str, position: str | datetime, later_ms: int = 0) -> str:
    """The offset of a position: for a time, that of the first event at or after it."""
    if isinstance(position, str):
        return position
    target = f"{path}?at={events.to_ms(position) + later_ms}&format=records&limit=1"
    answer = await session.ask("GET", target)
    if events.media_type(answer.headers.get("content-type", "")) != RECORDS:
        raise UnsupportedError("the server does not know when events were stored: use an offset instead of a time")
    first = answer.body.partition(b"\n")[0]
    return str(json.loads(first)["offset"]) if first else answer.headers["stream-next-offset"]


async def or_start(offset: Awaitable[str]) -> str:
    """The offset that is being looked up, or the start if the stream does not exist yet."""
    try:
        return await offset
    except NotFoundError as error:
        if error.code not in MISSING_CODES:
            raise
        return START
