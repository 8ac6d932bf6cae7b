"""Follows many streams of a bucket: those with a prefix, and those of a list."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator, Callable, Iterable
from contextlib import aclosing
from datetime import datetime
from typing import Any
from urllib.parse import quote

from . import events
from .errors import NotFoundError, TrimmedError, UnsupportedError, UrsulaError, log, parsing
from .events import NOW, START, ZERO, Event, Place
from .live import connections
from .reader import Reader
from .received import Received
from .retries import Failure
from .session import Attempts, Session
from .sse import ServerEvent

# Servers that follow only single streams are asked for new ones this often, and need a connection for each.
LIST_SECONDS = 1.0
CHANGES = {"created", "closed", "trimmed", "deleted"}
# What the query of one request can have.
PARAMETERS_MAX = 4096
QUERY_BYTES_MAX = 60 << 10

Names = Callable[[str], AsyncGenerator[list[str], None]]


class Selection:
    """The streams to follow, and which of their events. Beside a list of names, an empty prefix selects nothing more."""

    def __init__(self, prefix: str, streams: Iterable[str] | None, filter: str, changes: bool, attributes: bool) -> None:
        if not isinstance(prefix, str):
            raise TypeError(f"a prefix is a text, not {type(prefix).__name__}: pass a list of names as streams=")
        if isinstance(streams, str):
            raise TypeError("streams is a list of names, not one name")
        self.names = frozenset(streams or ())
        self.prefix = prefix if prefix or streams is None else None
        self.is_filtered, self.has_changes = bool(filter), changes
        self.options = filter + ("&attributes=true" if attributes else "")
        """The parameters that earlier servers ignore."""

    def has(self, stream: str) -> bool:
        """Whether a stream that the server has reported is selected. It reports others only for a list of names."""
        return not self.names or stream in self.names or (self.prefix is not None and stream.startswith(self.prefix))

    def query(self) -> str:
        """The parameters of the request. Names that are too many for it are cut to the longest prefixes that fit."""
        fits, too_long = 0, max(map(len, self.names), default=0)
        if whole := self._cut(too_long):
            return whole
        while too_long - fits > 1:
            middle = (fits + too_long) // 2
            fits, too_long = (middle, too_long) if self._cut(middle) else (fits, middle)
        return self._cut(fits) or f"prefix={self.options}"

    def _cut(self, length: int) -> str | None:
        parameters = {("prefix", name[:length]) if len(name) > length else ("stream", name) for name in self.names}
        if self.prefix is not None:
            parameters.add(("prefix", self.prefix))
        query = "&".join(f"{kind}={quote(value, safe='')}" for kind, value in sorted(parameters)) + self.options
        return query if len(parameters) <= PARAMETERS_MAX and len(query) <= QUERY_BYTES_MAX else None


async def follow(
    session: Session, bucket: str, selection: Selection, start: str | datetime, names: Names
) -> AsyncGenerator[list[Event], None]:
    """The events from `start`: a time, or the token of an event."""
    if selection.prefix is None and not selection.names:
        return
    if not (isinstance(start, str) and start.startswith("{")):
        after, brace, marks = start.partition("{") if isinstance(start, str) else (start, "", "")
        start = events.parse_position(after)
        feed = Feed(session, bucket, selection, start, json.loads(brace + marks) if brace else {})
        try:
            async with aclosing(feed.follow()) as batches:
                async for batch in batches:
                    yield batch
        except UnsupportedError:
            if feed.is_open or selection.options:
                raise
    if selection.options:
        raise UnsupportedError("this token is from an earlier server, and cannot continue with a filter or attributes")
    async with aclosing(Readers(session, bucket, selection, names).follow(start)) as batches:
        async for batch in batches:
            yield batch


class Feed:
    """One event stream of the server for all streams, and the position to continue it."""

    def __init__(
        self, session: Session, bucket: str, selection: Selection, start: str | datetime, marks: dict[str, Any]
    ) -> None:
        self.session, self._selection, self._start = session, selection, start
        self._target = f"{bucket}?live=sse&{selection.query()}"
        self.is_open = False
        self._received = Received(marks)

    async def follow(self) -> AsyncGenerator[list[Event], None]:
        async with aclosing(connections(self.session, FeedAttempts(self), self._reconnect, bool(self._selection.options))) as arriving:
            async for received in arriving:
                self.is_open = True
                batch: list[Event] = []
                try:
                    with parsing("event"):
                        batch.extend(found for event in received if (found := self._accept(event)))
                except UrsulaError:
                    # The events before the error are valid.
                    yield batch
                    raise
                if batch:
                    yield batch

    @property
    def has_position(self) -> bool:
        """Whether only this event stream can continue."""
        return self.is_open or self._start not in (START, NOW) or bool(self._selection.options)

    def _reconnect(self) -> str:
        """The target of the next connection."""
        self._received.reconnect()
        if isinstance(self._start, datetime):
            return f"{self._target}&at={events.to_ms(self._start)}"
        if self._start == NOW:
            return self._target
        return f"{self._target}&after={'start' if self._start == START else quote(self._start, safe='')}"

    def _accept(self, event: ServerEvent) -> Event | None:
        found = self._parse(event)
        # Events that are sent together have one id, at the last of them. An event without an id arrives with the previous one.
        if event.id not in ("", self._start):
            self._start = event.id
            self._received.pass_id()
        if found:
            found._place = self._received.place(self._start if isinstance(self._start, str) else self._start.isoformat())
        return found

    def _parse(self, event: ServerEvent) -> Event | None:
        """The event, if it is selected and new."""
        selection, received = self._selection, self._received
        if event.event == "data":
            found = events.from_record(json.loads(event.data), "")
            if not (selection.has(found.stream) and received.add_message(found)):
                return None
            found.after_trim = received.ends_gap(found, selection.is_filtered)
            return found
        if event.event in CHANGES:
            found = change(event.event, **json.loads(event.data))
            return found if selection.has(found.stream) and received.add_change(found, selection.has_changes) else None
        if event.event == "attributes":
            changed = json.loads(event.data)
            found = Event(changed["attributes"], "", "", None, changed["stream"], "attributes")
            return found if selection.has(found.stream) else None
        if event.event == "skipped":
            skipped = json.loads(event.data)
            if "stream" in skipped and not selection.has(skipped["stream"]):
                return None
            if skipped["code"] != "old_position":
                raise TrimmedError(skipped["message"], code=skipped["code"])
            log.warning("%s", skipped["message"])
            received.skip()
            return change("skipped", "")
        if event.event == "control":
            received.end_repeats()
        return None


class FeedAttempts(Attempts):
    """While some nodes of the cluster have an earlier version, a new reader does not wait for them."""

    def __init__(self, feed: Feed) -> None:
        super().__init__(feed.session)
        self._feed = feed

    async def failed(self, failure: Failure, is_live: bool = False) -> None:
        if failure.code == "upgrade_pending" and not self._feed.has_position:
            raise UnsupportedError(failure.message, code=failure.code)
        await super().failed(failure, is_live)


class Readers:
    """A reader for each stream, for servers that follow only single streams. The token has the offsets of all streams."""

    def __init__(self, session: Session, bucket: str, selection: Selection, names: Names) -> None:
        self._session, self._bucket, self._selection, self._names = session, bucket, selection, names
        self._arrived: asyncio.Queue[list[Event] | Exception] = asyncio.Queue(1)
        self._offsets: dict[str, str] = {}
        self._tasks: dict[str, asyncio.Task[None]] = {}

    async def follow(self, start: str | datetime) -> AsyncGenerator[list[Event], None]:
        if isinstance(start, datetime):
            raise UnsupportedError("the server does not know when events were stored: use a token instead of a time")
        self._offsets = json.loads(start) if start.startswith("{") else {}
        arriving = asyncio.ensure_future(self._arrived.get())
        try:
            await self._find(START if start != NOW else NOW)
            listed = arriving.get_loop().time()
            while True:
                await asyncio.wait({arriving}, timeout=LIST_SECONDS)
                if arriving.get_loop().time() - listed >= LIST_SECONDS:
                    await self._find(START)
                    listed = arriving.get_loop().time()
                if not arriving.done():
                    continue
                batch = arriving.result()
                if isinstance(batch, Exception):
                    raise batch
                arriving = asyncio.ensure_future(self._arrived.get())
                yield self._advance(batch)
        finally:
            tasks = [arriving, *self._tasks.values()]
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    def _advance(self, batch: list[Event]) -> list[Event]:
        last = batch[-1]
        others = json.dumps({name: offset for name, offset in self._offsets.items() if name != last.stream})[:-1]
        for event in batch:
            event._place = Place(f"{others}{', ' if len(others) > 1 else ''}{json.dumps(event.stream)}: {json.dumps(event.next)}}}")
        if last.kind == "deleted":
            last._place = Place(f"{others}}}")
            del self._offsets[last.stream], self._tasks[last.stream]
        else:
            self._offsets[last.stream] = last.next
        return batch

    async def _find(self, start: str) -> None:
        """Starts to read streams that are new."""
        selection = self._selection
        listed = "" if selection.names else selection.prefix or ""
        for name in [name async for page in self._names(listed) for name in page if selection.has(name) and name not in self._tasks]:
            path = f"{self._bucket}/{quote(name)}"
            if name not in self._offsets:
                head = await self._session.ask("HEAD", path, expected=["stream_not_found"]) if start == NOW else None
                self._offsets[name] = head.headers.get("stream-next-offset", ZERO) if head else ZERO
            self._tasks[name] = asyncio.create_task(self._read(name, Reader(self._session, path, name, self._offsets[name], False)))

    async def _read(self, name: str, reader: Reader) -> None:
        try:
            async with aclosing(reader.follow()) as batches:
                async for batch in batches:
                    await self._arrived.put(batch)
            await self._arrived.put([change("closed", name, self._offsets[name])])
        except (NotFoundError, TrimmedError):
            await self._arrived.put([change("deleted", name, self._offsets[name])])
        except Exception as error:
            await self._arrived.put(error)


def change(kind: Any, stream: str, offset: str = "", **_: Any) -> Event:
    return Event(None, offset, offset, None, stream, kind)
