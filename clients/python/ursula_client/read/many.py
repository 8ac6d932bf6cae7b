"""Follows many streams of a bucket: those with a prefix, and those of a list."""

from __future__ import annotations

import json
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from datetime import datetime
from typing import Any
from urllib.parse import quote

from ..transport.errors import TrimmedError, UrsulaError, log, parsing
from ..transport.live import connections
from ..transport.offsets import NOW, START
from ..transport.session import Attempts, Session
from ..transport.sse import ServerEvent
from ..transport.times import to_ms
from . import events
from .events import Event
from .received import Received

CHANGES = {"created", "closed", "trimmed", "deleted"}
# What the query of one request can have.
PARAMETERS_MAX = 4096
QUERY_BYTES_MAX = 60 << 10
# Proxies refuse long URLs, so more names than these go into the body.
URL_NAMES_BYTES_MAX = 4 << 10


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

    def has(self, stream: str) -> bool:
        """Whether a stream that the server has reported is selected. It reports others only for a list of names."""
        return not self.names or stream in self.names or (self.prefix is not None and stream.startswith(self.prefix))

    def names_query(self) -> str:
        """The parameters `stream` and `prefix`. Names that are too many for a request are cut to the longest prefixes that fit."""
        fits, too_long = 0, max(map(len, self.names), default=0)
        if whole := self._cut(too_long):
            return whole
        while too_long - fits > 1:
            middle = (fits + too_long) // 2
            fits, too_long = (middle, too_long) if self._cut(middle) else (fits, middle)
        return self._cut(fits) or "prefix="

    def _cut(self, length: int) -> str | None:
        parameters = {("prefix", name[:length]) if len(name) > length else ("stream", name) for name in self.names}
        if self.prefix is not None:
            parameters.add(("prefix", self.prefix))
        query = "&".join(f"{kind}={quote(value, safe='')}" for kind, value in sorted(parameters))
        return query if len(parameters) <= PARAMETERS_MAX and len(query) + len(self.options) <= QUERY_BYTES_MAX else None


async def follow(session: Session, bucket: str, selection: Selection, start: str | datetime) -> AsyncGenerator[list[Event], None]:
    """The events from `start`: a time, or the token of an event."""
    if selection.prefix is None and not selection.names:
        return

    after, brace, marks = start.partition("{") if isinstance(start, str) else (start, "", "")
    feed = Feed(session, bucket, selection, events.parse_position(after), json.loads(brace + marks) if brace else {})
    async with aclosing(feed.follow()) as batches:
        async for batch in batches:
            yield batch


class Feed:
    """One event stream of the server for all streams, and the position to continue it."""

    def __init__(
        self, session: Session, bucket: str, selection: Selection, start: str | datetime, marks: dict[str, Any]
    ) -> None:
        self._session, self._selection, self._start = session, selection, start
        self._received = Received(marks)

        names = selection.names_query()
        is_long = len(names) > URL_NAMES_BYTES_MAX
        self._form = names.encode() if is_long else b""
        self._target = f"{bucket}?live=sse{'' if is_long else f'&{names}'}{selection.options}"

    async def follow(self) -> AsyncGenerator[list[Event], None]:
        attempts = Attempts(self._session, is_live=True)
        async with aclosing(connections(self._session, attempts, self._reconnect, self._form)) as arriving:
            async for received in arriving:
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

    def _reconnect(self) -> str:
        """The target of the next connection."""
        self._received.reconnect()
        if isinstance(self._start, datetime):
            return f"{self._target}&at={to_ms(self._start)}"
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
            if skipped.get("lost"):
                log.warning("%s", skipped["message"])
                return None
            if skipped["code"] != "old_position":
                raise TrimmedError(skipped["message"], code=skipped["code"])
            log.warning("%s", skipped["message"])
            received.skip()
            return change("skipped", "")
        if event.event == "control":
            received.end_repeats()
        return None


def change(kind: Any, stream: str, offset: str = "", **_: Any) -> Event:
    return Event(None, offset, offset, None, stream, kind)
