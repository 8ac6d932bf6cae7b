"""Streams and writers for threads: the counterpart of `aio_stream.py`.

Messages are encoded and decoded in the thread of the caller, so that the thread of the client runs no code of the program.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Generator, Iterable, Mapping
from types import TracebackType
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from .aio_stream import AsyncStream, AsyncWriter, checked_last, checked_limit, condition
from .read.descriptions import Folded, SnapshotInfo, StreamInfo
from .read.events import Event, Position, T
from .read.filters import Filter
from .read.finding import checked_count
from .read.folding import Folding
from .sync_state import Blocking, State
from .transport.encoding import MISSING, Missing
from .transport.media import JSON
from .transport.portal import portal
from .write import attributes, ending, timers
from .write.attributes import Attributes
from .write.outbox import BUFFER_BYTES, Entry
from .write.settings import StreamOptions
from .write.timers import Duration, TimerOptions, Timers

if TYPE_CHECKING:
    from typing_extensions import Unpack

S = TypeVar("S")

ending.before_exit.append(portal.await_deferred)


class Stream(Generic[T]):
    """One stream, whose messages have the type `T`. Nothing is sent before a method is called."""

    def __init__(self, stream: AsyncStream[T]) -> None:
        self._stream = stream
        self.name, self.content_type = stream.name, stream.content_type

    # Writing

    def writer(
        self,
        name: str | None = None,
        *,
        buffer_bytes: int = BUFFER_BYTES,
        abandon_after: Duration | None = None,
        sets_status: bool = False,
    ) -> Writer[T]:
        """A writer. Another one with the same name takes over, for example when a program starts again.

        With `abandon_after`, the server marks the stream as abandoned that many seconds after the writer has died.
        With `sets_status` as well, the attribute `status` is `running` until the orderly end of the latest such writer, and then `done`.
        """
        return Writer(self, self._stream.writer(name, buffer_bytes=buffer_bytes, abandon_after=abandon_after, sets_status=sets_status))

    def append(self, data: T, *, if_match: Event | str | None = None) -> str:
        """Stores one message, and returns an offset after it. Creates a missing stream. Concurrent calls share requests.

        With `if_match`, the stream must end at this offset or after this event, or else be empty for `start`: see `ConflictError`.
        """
        return self._store(self._stream._entry(data), if_match)

    def append_many(self, messages: Iterable[T], *, if_match: Event | str | None = None) -> str:
        """Stores messages as one append: all of them or none, and nothing between them. Otherwise like `append`."""
        return self._store(self._stream._entry_of_many(messages), if_match)

    def create(self, *, closed: bool = False, messages: Iterable[T] = (), **settings: Unpack[StreamOptions]) -> bool:
        """Creates the stream, unless it exists with the same settings. Later appends create it with these, if it is missing by then.

        Returns False if it existed: then `messages`, the first ones of a new stream, were not stored by this request.
        """
        return portal.call(self._stream._create(self._stream._entry_of_many(messages), closed, self._stream._headers(settings)))

    def finish(self, data: T | Missing = MISSING) -> None:
        """Closes the stream, after a last message if there is one. Readers then end."""
        self._store(self._stream._last_entry(data), None)

    def close(self) -> str:
        """Closes the stream, and returns the offset where it ends. Readers then end."""
        return self._store(self._stream._last_entry(MISSING), None)

    def fork(
        self,
        name: str,
        before: Position | None = None,
        *,
        closed: bool = False,
        messages: Iterable[T] = (),
        **settings: Unpack[StreamOptions],
    ) -> Stream[T]:
        """Creates a stream that begins with the events of this one: all, or those before an event, offset or time.

        The other options are those of `create`. A lifetime or a retention that they do not name is that of this stream.
        """
        first = self._stream._entry_of_many(messages)
        return Stream(portal.call(self._stream._fork(name, before, first, closed, self._stream._headers(settings))))

    def trim(self, before: Position, *, lose_state: bool = False) -> str:
        """Removes the events before an event, offset or time. Returns where the stream begins now.

        If the state of a fold of the server cannot be saved first, that is an error, except with `lose_state`.
        """
        return portal.call(self._stream.trim(before, lose_state=lose_state))

    def delete(self) -> None:
        """Deletes the stream with its snapshots, after the earlier appends of this client."""
        portal.call(self._stream.delete())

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
    ) -> Generator[Event[T], None, None]:
        """The events from `start`, or the `last` ones, to `stop` or the tail.

        A trimmed offset is an error, and `start` is the earliest message, which has `after_trim` set after a trim. With `snapshots`,
        the newest snapshot replaces a trimmed beginning, as an event of the kind `snapshot`.
        With a filter, `last` and `limit` count matches.
        """
        query = self._stream._filter(filter)
        return portal.iterate(
            self._stream._read(start, stop, checked_limit(limit), snapshots, checked_last(last, start), query), self._stream._convert
        )

    def follow(
        self, start: Position = "start", *, snapshots: bool = False, last: int | None = None, **filter: Unpack[Filter]
    ) -> Generator[Event[T], None, None]:
        """The events from `start`, or the `last` ones, and all that are stored later, until the stream is closed.

        Survives restarts of the server, and waits for a stream that does not exist yet. Snapshots are those of `read`.
        """
        batches = self._stream._follow(start, snapshots, checked_last(last, start), self._stream._filter(filter))
        return portal.iterate(batches, self._stream._convert, is_live=True)

    def last(self, count: int, before: Position | None = None, **filter: Unpack[Filter]) -> list[Event[T]]:
        """The newest `count` events or matches, oldest first. There are fewer only if the stream has no more.

        The first event is the `before` of the page before.
        """
        query = self._stream._filter(filter)
        found, _ = portal.call(self._stream._last(checked_count("count", count), before, query))
        return list(map(convert, found)) if (convert := self._stream._convert) else found

    def info(self) -> StreamInfo:
        """The type of the stream, its ends, its settings, its history, and whether it is closed."""
        return portal.call(self._stream.info())

    # Attributes

    def attributes(self) -> Attributes:
        """The attributes of the stream, and their `etag`."""
        return portal.call(self._stream.attributes())

    def update_attributes(self, patch: Mapping[str, Any], *, if_match: str | None = None) -> str:
        """Merges fields into the attributes; None removes one. Returns the new `etag`. With `if_match`, they must still have that one."""
        return portal.call(
            attributes.update(self._stream._target, self._stream._shared.encoder.encode_attributes(patch), condition(if_match))
        )

    # Timers

    def set_timer(self, id: str, *, key: str | None = None, **options: Unpack[TimerOptions]) -> None:
        """Sets or replaces a timer, which fires once. A `key` that the stream knows changes nothing."""
        portal.call(timers.ask(self._stream._target, self._stream._timer_setting(id, options, key)))

    def cancel_timer(self, id: str, *, key: str | None = None) -> None:
        """Cancels a timer if it is pending. The stream shows whether it has fired."""
        portal.call(self._stream.cancel_timer(id, key=key))

    def renew_timer(self, id: str) -> bool:
        """Restarts the time of an idle timer. Returns False if it is not pending."""
        return portal.call(self._stream.renew_timer(id))

    def timers(self) -> Timers:
        """The pending timers."""
        return portal.call(self._stream.timers())

    # States and snapshots

    def state(self, fold: Callable[[S, T], S], initial: S, *, checkpoint: str | None = None) -> State[S]:
        """The state of the stream: `fold` takes the state and the data of an event, and returns the next state.

        With the name of a checkpoint, states are stored as snapshots from time to time, so that other programs with the same fold
        continue there. Such a state must consist of JSON values. Change the name together with the fold.
        """
        return State(Folding(Blocking(self._stream), fold, initial, checkpoint, self._stream._convert))

    def folded(self, at: Position = "now", *, partial: bool = False) -> Folded:
        """The state that a fold of the server computes: now, after an event, at an offset, or at a time.

        If the fold has stopped, or lacks trimmed events, that is an error. With `partial` it returns that state, with an `error`.
        """
        return portal.call(self._stream.folded(at, partial=partial))

    def publish(self, data: Any, position: Event | str, content_type: str = JSON, *, if_match: str | None = None) -> str:
        """Publishes the state after an event, or at an offset. Returns its `etag`. `if_match` is the `etag` of a snapshot to replace."""
        body = self._stream._shared.encoder.encode(content_type, data)
        return portal.call(self._stream._publish_encoded(body, position, content_type, if_match))

    def snapshot(self, before: Position | None = None) -> Event | None:
        """The newest snapshot, or the newest one before an event, offset or time. Reading continues at its `next`."""
        return portal.call(self._stream.snapshot(before))

    def snapshots(self) -> list[SnapshotInfo]:
        """All snapshots without their content, oldest first."""
        return portal.call(self._stream.snapshots())

    def delete_snapshot(self, position: SnapshotInfo | Event | str, *, if_match: str | None = None) -> None:
        """Deletes a snapshot, or the one at an offset. With `if_match`, only if it has this `etag`."""
        portal.call(self._stream.delete_snapshot(position, if_match=if_match))

    def _store(self, entry: Entry, if_match: Event | str | None) -> str:
        if if_match is not None:
            return portal.call(self._stream._store(entry, if_match))
        if portal.must_defer():
            portal.finish(self._stream._store(entry, None))
            return ""

        outbox, stored = self._stream._enqueue(entry)
        return outbox.block(stored)


class Writer(Generic[T]):
    """Appends messages in the background, in order, each stored once. Made by `Stream.writer`.

    `append` returns when there is room for the message, `flush` when everything is stored. An error is raised by the next call, and at
    the latest by `flush`, which the end of a `with` block calls. Threads can share a writer.
    """

    def __init__(self, stream: Stream[T], writer: AsyncWriter[T]) -> None:
        self.stream = stream
        self._writer, self._outbox = writer, writer._outbox
        self._deferred = asyncio.Lock()
        """Keeps the order of the calls that cannot wait."""

    def append(self, data: T) -> None:
        """Takes a message. Waits only while the buffer is full."""
        self._write(self._writer.stream._entry(data))

    def append_many(self, messages: Iterable[T]) -> None:
        """Takes messages that are stored in one append: all of them or none, and nothing between them."""
        self._write(self._writer.stream._entry_of_many(messages))

    def flush(self) -> str | None:
        """Returns when everything is stored, with the offset after it."""
        if portal.must_defer():
            self._defer(self._writer.flush())
        elif flushed := self._outbox.flushed():
            self._outbox.block(flushed)
        elif self._writer._keepalive:
            portal.call(self._writer._keepalive.begun())
        return self._outbox.offset

    def finish(self, data: T | Missing = MISSING) -> None:
        """Stores everything, with a last message if there is one, and closes the stream."""
        if portal.must_defer():
            self._defer(self._writer.finish(data))
            return

        keepalive = self._writer._keepalive
        if keepalive and keepalive.has_status_to_set:
            portal.call(self._writer.finish(data))
            return

        self._write(self._writer.stream._last_entry(data))
        self.flush()
        self._writer._stop_renewing()

    def __enter__(self) -> Writer[T]:
        if self._writer._keepalive:
            portal.call(self._writer.__aenter__())
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        leave = self._defer if portal.must_defer() else portal.finish
        leave(self._writer.__aexit__(kind, error, trace))

    def _write(self, entry: Entry) -> None:
        if portal.must_defer():
            self._defer(self._writer._write(entry))
        elif room := self._outbox.write(entry):
            self._outbox.block(room)

    def _defer(self, work: Coroutine[Any, Any, object]) -> None:
        async def in_order() -> None:
            async with self._deferred:
                await work

        portal.finish(in_order())
