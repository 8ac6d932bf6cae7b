"""Streams for asyncio. `sync_stream.py` offers the same for threads."""

from __future__ import annotations

import hashlib
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping
from concurrent.futures import Future
from contextlib import aclosing
from dataclasses import dataclass, replace
from datetime import datetime
from typing import TYPE_CHECKING, Any, Generic, TypeVar
from urllib.parse import quote

from .aio_state import AsyncState
from .aio_writer import AsyncWriter as AsyncWriter
from .read import descriptions, events, finding
from .read.descriptions import Folded, SnapshotInfo, StreamInfo
from .read.events import Event, Position, T
from .read.filters import Filter, filter_query
from .read.finding import checked_count
from .read.folding import Folding
from .read.reader import Place, Reader, end_of_append, live_start, place_of, read_snapshot
from .transport import media
from .transport.cancellation import shield_cleanup
from .transport.encoding import MISSING, Encoder, Missing, body_of, within_limit
from .transport.errors import ConflictError, TrimmedError, UrsulaError
from .transport.media import JSON
from .transport.offsets import NOW, START, ZERO
from .transport.retries import Answer
from .transport.times import to_ms
from .write import attributes, timers
from .write.appends import Appends
from .write.attributes import Attributes
from .write.outbox import BUFFER_BYTES, Entry, Outbox
from .write.settings import StreamOptions, header_text, override, stream_headers
from .write.target import Target
from .write.timers import Duration, Request, TimerOptions, Timers

if TYPE_CHECKING:
    from typing_extensions import Unpack

S = TypeVar("S")


@dataclass(slots=True)
class Shared:
    """What the streams of one client share beside their session."""

    appends: Appends
    encoder: Encoder


class AsyncStream(Generic[T]):
    """One stream, whose messages have the type `T`. Nothing is sent before a method is called."""

    def __init__(self, shared: Shared, target: Target, settings: Mapping[str, str], decode: Callable[[Any], T] | None) -> None:
        self.name, self.content_type = target.name, target.content_type
        self._shared, self._target, self._decode = shared, target, decode
        self._session = target.session
        self._is_json = media.is_json(self.content_type)
        self._given = settings
        self._settings = settings
        """The headers with which an append creates the stream: the given ones, and those of the last `create`."""

    # Writing

    def writer(
        self,
        name: str | None = None,
        *,
        buffer_bytes: int = BUFFER_BYTES,
        abandon_after: Duration | None = None,
        sets_status: bool = False,
    ) -> AsyncWriter[T]:
        """A writer. Another one with the same name takes over, for example when a program starts again.

        With `abandon_after`, the server marks the stream as abandoned that many seconds after the writer has died.
        With `sets_status` as well, the attribute `status` is `running` until the orderly end of the latest such writer, and then `done`.
        """
        if sets_status and abandon_after is None:
            raise TypeError("sets_status needs abandon_after, or the run of a dead writer would stay running")

        return AsyncWriter(self, Outbox(self._target, name, buffer_bytes, is_writer=True), abandon_after, sets_status)

    async def append(self, data: T, *, if_match: Event | str | None = None) -> str:
        """Stores one message, and returns an offset after it. Creates a missing stream. Concurrent calls share requests.

        With `if_match`, the stream must end at this offset or after this event, or else be empty for `start`: see `ConflictError`.
        """
        return await self._store(self._entry(data), if_match)

    async def append_many(self, messages: Iterable[T], *, if_match: Event | str | None = None) -> str:
        """Stores messages as one append: all of them or none, and nothing between them. Otherwise like `append`."""
        return await self._store(self._entry_of_many(messages), if_match)

    async def create(self, *, closed: bool = False, messages: Iterable[T] = (), **settings: Unpack[StreamOptions]) -> bool:
        """Creates the stream, unless it exists with the same settings. Later appends create it with these, if it is missing by then.

        Returns False if it existed: then `messages`, the first ones of a new stream, were not stored by this request.
        """
        return await self._create(self._entry_of_many(messages), closed, self._headers(settings))

    async def finish(self, data: T | Missing = MISSING) -> None:
        """Closes the stream, after a last message if there is one. Readers then end."""
        await self._store(self._last_entry(data), None)

    async def close(self) -> str:
        """Closes the stream, and returns the offset where it ends. Readers then end."""
        return await self._store(self._last_entry(MISSING), None)

    async def fork(
        self,
        name: str,
        before: Position | None = None,
        *,
        closed: bool = False,
        messages: Iterable[T] = (),
        **settings: Unpack[StreamOptions],
    ) -> AsyncStream[T]:
        """Creates a stream that begins with the events of this one: all, or those before an event, offset or time.

        The other options are those of `create`. A lifetime or a retention that they do not name is that of this stream.
        """
        return await self._fork(name, before, self._entry_of_many(messages), closed, self._headers(settings))

    async def trim(self, before: Position, *, lose_state: bool = False) -> str:
        """Removes the events before an event, offset or time. Returns where the stream begins now.

        If the state of a fold of the server cannot be saved first, that is an error, except with `lose_state`.
        """
        offset = await self._cut(before)
        query = f"before={quote(offset)}" + ("&lose-state=true" if lose_state else "")
        answer = await self._session.ask("DELETE", f"{self._path}?{query}")
        return answer.header("stream-earliest-offset")

    async def delete(self) -> None:
        """Deletes the stream with its snapshots, after the earlier appends of this client."""
        await self._shared.appends.wait_for_earlier(self._session, self._target.bucket, lambda name: name == self.name)
        await self._session.delete(self._path)

    # Reading

    def read(
        self,
        start: Position = "start",
        stop: Position | None = None,
        *,
        limit: int | None = None,
        snapshots: bool = False,
        last: int | None = None,
        **filter: Unpack[Filter],
    ) -> AsyncGenerator[Event[T], None]:
        """The events from `start`, or the `last` ones, to `stop` or the tail.

        A trimmed offset is an error, and `start` is the earliest message, which has `after_trim` set after a trim. With `snapshots`,
        the newest snapshot replaces a trimmed beginning, as an event of the kind `snapshot`.
        With a filter, `last` and `limit` count matches.
        """
        query = self._filter(filter)
        return flatten(self._read(start, stop, checked_limit(limit), snapshots, checked_last(last, start), query), self._convert)

    def follow(
        self, start: Position = "start", *, snapshots: bool = False, last: int | None = None, **filter: Unpack[Filter]
    ) -> AsyncGenerator[Event[T], None]:
        """The events from `start`, or the `last` ones, and all that are stored later, until the stream is closed.

        Survives restarts of the server, and waits for a stream that does not exist yet. Snapshots are those of `read`.
        """
        return flatten(self._follow(start, snapshots, checked_last(last, start), self._filter(filter)), self._convert)

    async def last(self, count: int, before: Position | None = None, **filter: Unpack[Filter]) -> list[Event[T]]:
        """The newest `count` events or matches, oldest first. There are fewer only if the stream has no more.

        The first event is the `before` of the page before.
        """
        query = self._filter(filter)
        found, _ = await self._last(checked_count("count", count), before, query)
        return list(map(convert, found)) if (convert := self._convert) else found

    async def info(self) -> StreamInfo:
        """The type of the stream, its ends, its settings, its history, and whether it is closed."""
        return descriptions.stream_info(await self._session.ask("HEAD", self._path))

    # Attributes

    async def attributes(self) -> Attributes:
        """The attributes of the stream, and their `etag`."""
        return await attributes.read(self._target)

    async def update_attributes(self, patch: Mapping[str, Any], *, if_match: str | None = None) -> str:
        """Merges fields into the attributes; None removes one. Returns the new `etag`. With `if_match`, they must still have that one."""
        return await attributes.update(self._target, self._shared.encoder.encode_attributes(patch), condition(if_match))

    # Timers

    async def set_timer(self, id: str, *, key: str | None = None, **options: Unpack[TimerOptions]) -> None:
        """Sets or replaces a timer, which fires once. A `key` that the stream knows changes nothing."""
        await timers.ask(self._target, self._timer_setting(id, options, key))

    async def cancel_timer(self, id: str, *, key: str | None = None) -> None:
        """Cancels a timer if it is pending. The stream shows whether it has fired."""
        await timers.ask(self._target, timers.cancellation(id, key))

    async def renew_timer(self, id: str) -> bool:
        """Restarts the time of an idle timer. Returns False if it is not pending."""
        return await timers.renew(self._target, id)

    async def timers(self) -> Timers:
        """The pending timers."""
        return await timers.read(self._target)

    # States and snapshots

    def state(self, fold: Callable[[S, T], S], initial: S, *, checkpoint: str | None = None) -> AsyncState[S]:
        """The state of the stream: `fold` takes the state and the data of an event, and returns the next state.

        With the name of a checkpoint, states are stored as snapshots from time to time, so that other programs with the same fold
        continue there. Such a state must consist of JSON values. Change the name together with the fold.
        """
        return AsyncState(Folding(StreamSource(self), fold, initial, checkpoint, self._convert))

    async def folded(self, at: Position = "now", *, partial: bool = False) -> Folded:
        """The state that a fold of the server computes: now, after an event, at an offset, or at a time.

        If the fold has stopped, or lacks trimmed events, that is an error. With `partial` it returns that state, with an `error`.
        """
        position = at.next if isinstance(at, Event) else events.parse_position(at)
        query = f"at={to_ms(position)}" if isinstance(position, datetime) else f"offset={quote(position, safe='')}"
        query += "&partial=true" if partial else ""
        return descriptions.folded(await self._session.ask("GET", f"{self._target.bucket}/__ds/state/{quote(self.name)}?{query}"))

    async def publish(self, data: Any, position: Event | str, content_type: str = JSON, *, if_match: str | None = None) -> str:
        """Publishes the state after an event, or at an offset. Returns its `etag`. `if_match` is the `etag` of a snapshot to replace."""
        return await self._publish_encoded(self._shared.encoder.encode(content_type, data), position, content_type, if_match)

    async def snapshot(self, before: Position | None = None) -> Event | None:
        """The newest snapshot, or the newest one before an event, offset or time. Reading continues at its `next`."""
        offset = None if before is None else await self._offset(before)
        return await read_snapshot(self._session, self._path, self.name, offset)

    async def snapshots(self) -> list[SnapshotInfo]:
        """All snapshots without their content, oldest first."""
        return descriptions.snapshot_infos(await self._session.ask("GET", f"{self._path}/snapshot?list"))

    async def delete_snapshot(self, position: SnapshotInfo | Event | str, *, if_match: str | None = None) -> None:
        """Deletes a snapshot, or the one at an offset. With `if_match`, only if it has this `etag`."""
        offset = position.offset if isinstance(position, SnapshotInfo) else exact_offset(position)
        await self._session.delete(f"{self._path}/snapshot/{quote(offset, safe='')}", condition(if_match))

    # For this package. The client for threads encodes and decodes in the thread of its caller.

    @property
    def _path(self) -> str:
        return self._target.path

    def _writer_of(self, outbox: Outbox) -> AsyncWriter[T]:
        return AsyncWriter(self, outbox)

    def _headers(self, settings: Mapping[str, Any]) -> dict[str, str]:
        return stream_headers(settings, self._shared.encoder)

    def _filter(self, options: Mapping[str, Any]) -> str:
        return filter_query(options, self._shared.encoder)

    def _timer_setting(self, id: str, options: TimerOptions, key: str | None) -> Request:
        return timers.setting(id, timers.definition(options, self._shared.encoder), key)

    def _entry(self, data: Any) -> Entry:
        if self._is_json:
            # The path of nearly every message.
            message = self._shared.encoder.to_json(data).encode("utf-8", "backslashreplace")
            return Entry(within_limit(message, is_json=True), 1, self._settings)
        return self._entry_of([self._shared.encoder.encode(self.content_type, data)])

    def _entry_of_many(self, messages: Iterable[Any]) -> Entry:
        return self._entry_of(self._shared.encoder.encode_all(self.content_type, messages))

    def _last_entry(self, data: Any) -> Entry:
        entry = self._entry_of([]) if data is MISSING else self._entry(data)
        entry.closes = True
        return entry

    def _entry_of(self, parts: list[bytes]) -> Entry:
        body = within_limit((b"," if self._is_json else b"").join(parts), self._is_json)
        if parts and not body and not media.is_text(self.content_type):
            raise UrsulaError("a message cannot be empty (empty_body)", code="empty_body")
        return Entry(body, len(parts), self._settings)

    async def _store(self, entry: Entry, if_match: Event | str | None) -> str:
        if if_match is not None:
            with shield_cleanup():
                return await self._store_if(with_content(entry), exact_offset(if_match))
        outbox, stored = self._enqueue(entry)
        return await outbox.wait(stored)

    async def _store_if(self, entry: Entry, offset: str) -> str:
        stored = await self._shared.appends.store_if(self._target, entry, offset)
        if not stored.is_repeat:
            return stored.tail

        reader = self._reader(Place(offset), False, "")
        return await end_of_append(reader, entry.count if self._is_json else 1, stored.tail)

    def _enqueue(self, entry: Entry) -> tuple[Outbox, Future[str]]:
        return self._shared.appends.write(self._target, with_content(entry))

    async def _create(self, first: Entry, closed: bool, settings: Mapping[str, str]) -> bool:
        settings = override(self._given, settings)
        answer = await self._put({"content-type": self.content_type, **settings}, first, closed)
        self._settings = settings
        return answer.status == 201

    async def _fork(self, name: str, before: Position | None, first: Entry, closed: bool, settings: Mapping[str, str]) -> AsyncStream[T]:
        headers = {"stream-forked-from": await self._session.path_in_server(self._path), **settings}
        if before is not None:
            headers["stream-fork-offset"] = await self._cut(before)
        if first.body:
            headers["content-type"] = self.content_type
        fork = AsyncStream(self._shared, replace(self._target, name=name), {}, self._decode)
        await fork._put(headers, first, closed)
        inherited = {header: value for header, value in self._settings.items() if header != "stream-attributes"}
        fork._settings = override(inherited, settings)
        return fork

    async def _put(self, headers: Mapping[str, str], first: Entry, closed: bool) -> Answer:
        headers = {**headers, "stream-closed": "true"} if closed else headers
        answer = await self._session.ask("PUT", self._path, headers, body_of(self._is_json, [first.body] if first.body else []))
        answer.header("stream-next-offset")
        return answer

    @property
    def _convert(self) -> Callable[[Event], Event] | None:
        if (decode := self._decode) is None:
            return None

        def decoded(event: Event[Any]) -> Event[T]:
            try:
                return replace(event, data=decode(event.data)) if event.kind == "data" else event
            except (StopIteration, StopAsyncIteration) as error:
                # The loop of the caller would take it for the end of the stream.
                raise RuntimeError(f"decode raised {type(error).__name__} at {event.offset}") from error

        return decoded

    async def _read(
        self, start: Position, stop: Position | None, limit: int | None, snapshots: bool, last: int | None = None, filter: str = ""
    ) -> AsyncGenerator[list[Event], None]:
        if last is not None:
            found, _ = await self._last(last, stop, filter)
            yield found[:limit]
            return
        end = None if stop is None else await self._offset(stop)
        # The reader compares offsets with the end, which the server may never see.
        if end is not None and end not in (START, NOW) and "_" not in end:
            raise ValueError(f"the end of a read is an event, an offset, or a time such as 2030-01-31T12:00:00Z, not {end!r}")

        place = await self._start(start)
        reader = self._reader(place, snapshots, filter)
        async with aclosing(reader.read(None if end == NOW else end, limit)) as batches:
            async for batch in batches:
                yield batch

    async def _follow(self, start: Position, snapshots: bool, last: int | None, filter: str) -> AsyncGenerator[list[Event], None]:
        found: list[Event] = []

        async def position() -> Place:
            if last is None:
                return await self._start(start)
            # One response has a limited size and budget, so `last` in the live request could return too few.
            found[:], reached = await self._last(last, None, filter)
            return Place(reached)

        place = await live_start(position())
        reader = self._reader(place, snapshots, filter)
        if found:
            yield found
        async with aclosing(reader.follow()) as batches:
            async for batch in batches:
                yield batch

    async def _last(self, count: int, end: Position | None, filter: str) -> tuple[list[Event], str]:
        return await finding.last(self._session, self._path, self.name, count, end, filter)

    def _reader(self, start: Place, snapshots: bool, filter: str) -> Reader:
        return Reader(self._session, self._path, self.name, start.offset, snapshots, filter, after_trim=start.after_trim)

    async def _start(self, position: Position) -> Place:
        return Place(position.next) if isinstance(position, Event) else await self._place(position)

    async def _place(self, position: Position) -> Place:
        """The place before which everything is earlier than the position."""
        if isinstance(position, Event):
            return Place(position.offset)
        return await place_of(self._session, self._path, events.parse_position(position))

    async def _offset(self, position: Position) -> str:
        place = await self._place(position)
        return place.offset

    async def _cut(self, position: Position) -> str:
        """The offset of a fork or a trim, for which the server takes neither the start nor now."""
        place = await self._place(position)
        if place.offset == NOW:
            return (await self.info()).tail

        # A time that may be trimmed counts as the start, where the server refuses a fork and a trim changes nothing.
        return ZERO if place.offset == START or place.after_trim else place.offset

    async def _publish_encoded(self, body: bytes, position: Event | str, content_type: str, if_match: str | None) -> str:
        offset = offset_after(position)
        try:
            return (await self._publish(offset, {"content-type": content_type, **condition(if_match)}, body, ())).header("etag")
        except ConflictError as error:
            # After a lost response, a retry finds the snapshot of its first attempt.
            if error.may_be_applied and error.etag == (etag := f'"{hashlib.sha256(body).hexdigest()}"'):
                return etag
            raise

    async def _publish(self, offset: str, headers: Mapping[str, str], body: bytes, expected: tuple[str, ...]) -> Answer:
        answer = await self._session.ask("PUT", f"{self._path}/snapshot/{quote(offset)}", headers, body, expected=expected)
        if answer.code is None:
            answer.header("stream-snapshot-offset")
        return answer


class StreamSource:
    """A stream, as far as folds need it."""

    def __init__(self, stream: AsyncStream) -> None:
        self._stream = stream

    def batches(self, start: str, stop: str | None) -> AsyncGenerator[list[Event], None]:
        return self._stream._read(start, stop, None, False)

    async def offset_of(self, position: str | datetime, later_ms: int) -> str:
        place = await place_of(self._stream._session, self._stream._path, position, later_ms)
        if place.after_trim:
            message = f"the time is before the beginning of {self._stream.name}, which was trimmed (offset_gone)"
            raise TrimmedError(message, code="offset_gone", headers={"stream-earliest-offset": place.offset})

        return place.offset

    async def checkpoint(self, content_type: str, before: str | None) -> Event | None:
        found = await read_snapshot(self._stream._session, self._stream._path, self._stream.name, before)
        return found if found and found.content_type == content_type else None

    async def publish(self, offset: str, content_type: str, body: bytes) -> None:
        # Another program may have published a newer one, or a fold of the server may need its own. A program that may only read
        # folds without checkpoints.
        expected = ("snapshot_stale", "snapshot_differs", "state_not_saved", "forbidden")
        await self._stream._publish(offset, {"content-type": content_type}, body, expected)


async def flatten(batches: AsyncGenerator[list[S], None], convert: Callable[[S], S] | None = None) -> AsyncGenerator[S, None]:
    """The elements of all batches."""
    async with aclosing(batches):
        async for batch in batches:
            for element in batch:
                yield convert(element) if convert else element


def checked_limit(limit: int | None) -> int | None:
    if limit is not None and limit < 0:
        raise ValueError(f"limit counts from the start of the result, so it cannot be {limit}")
    return limit


def checked_last(last: int | None, start: Position) -> int | None:
    if last is not None and start != "start":
        raise TypeError("a read begins at start or with the last events, not both")
    return None if last is None else checked_count("last", last)


def with_content(entry: Entry) -> Entry:
    """An append without content has no offset to return."""
    if not entry.body and not entry.closes:
        raise UrsulaError("an append cannot be empty (empty_body)", code="empty_body")
    return entry


def offset_after(position: Event | str) -> str:
    if not isinstance(position, (Event, str)):
        raise TypeError(f"this position must be an event or an offset, not {type(position).__name__}")
    return position.next if isinstance(position, Event) else position


def exact_offset(position: Event | str) -> str:
    """The offset after an event, or one that needs no request to be known."""
    offset = events.parse_position(offset_after(position))
    if not isinstance(offset, str) or offset == NOW:
        raise ValueError(f'this position must be an offset, an event or "start", not {position!r}')
    return ZERO if offset == START else header_text("an offset", offset)


def condition(etag: str | None) -> dict[str, str]:
    return {} if etag is None else {"if-match": header_text("if_match", etag)}
