"""The client for threads. Each method does what the same method in `aio.py` does; a test compares their signatures and descriptions."""

from __future__ import annotations

import ssl
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterator
from contextlib import closing
from datetime import datetime
from types import TracebackType
from typing import Any, Generic, TypeVar

from .aio import BUFFER_BYTES, JSON, AsyncStream, AsyncSubscription, AsyncUrsula, StreamInfo, StreamSource
from .events import Event, Position
from .folding import Folding
from .outbox import Outbox
from .portal import portal
from .session import Token
from .state import MISSING, Change

S = TypeVar("S")
T = TypeVar("T")


class Ursula:
    """A client for the streams of one bucket.

    Args:
        url: where the server is, such as `https://streams.example.com`.
        token: an access token, or a function that returns one. It is called again when the token has expired.
        bucket: the bucket of the streams.
        tls: a file with the certificate of a private authority, or a context for anything else.
        retry_seconds: how long a request, a writer or a reader tries again without success.
        timeout: how long a response can take, in seconds.
    """

    def __init__(
        self,
        url: str = "http://127.0.0.1:4437",
        *,
        token: Token = None,
        bucket: str = "default",
        tls: ssl.SSLContext | str | None = None,
        retry_seconds: float = 120.0,
        timeout: float = 30.0,
    ) -> None:
        self._client = AsyncUrsula(url, token=token, bucket=bucket, tls=tls, retry_seconds=retry_seconds, timeout=timeout)
        self._client._session.start = portal.start  # type: ignore[method-assign]
        self.bucket = bucket

    def stream(self, name: str, content_type: str = JSON) -> Stream:
        """A stream, which the first append creates with this type."""
        return Stream(self._client.stream(name, content_type))

    def streams(self, prefix: str = "") -> Iterator[str]:
        """The names of the streams that begin with `prefix`, in order."""
        return portal.iterate(self._client._streams(prefix))

    def follow(self, prefix: str = "", start: Position = "now", *, changes: bool = False) -> Iterator[Event]:
        """The events of all streams whose names begin with `prefix`, also of new ones, on one connection.

        To continue after a restart, pass the `token` of the last event, or the event, as `start`. With `changes`, there are also events
        of the kinds `created`, `closed`, `trimmed` and `deleted`, and `skipped` if the reader was away for so long that some are unknown.
        """
        return portal.iterate(self._client._follow(prefix, start, changes))

    def subscription(self, name: str) -> Subscription:
        """A subscription that exists, for its workers."""
        return Subscription(self._client.subscription(name))

    def close(self) -> None:
        """Closes idle connections. Writers flush on their own."""
        portal.call(self._client.close())

    def __enter__(self) -> Ursula:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()


class Stream:
    """One stream. Nothing is sent before a method is called."""

    def __init__(self, stream: AsyncStream) -> None:
        self._stream = stream
        self.name, self.content_type = stream.name, stream.content_type

    # Writing

    def writer(self, name: str | None = None, *, buffer_bytes: int = BUFFER_BYTES) -> Writer:
        """A writer. Another one with the same name takes over, for example when a program starts again."""
        return Writer(self, self._stream._outbox(name, buffer_bytes))

    def append(self, data: Any) -> None:
        """Stores one message. Returns when it is stored; concurrent calls share requests."""
        # The thread of the client must not encode messages of others.
        outbox = self._stream._appender()
        write(outbox, self._stream._encode(data))
        stored(outbox)

    def create(
        self,
        *,
        ttl: int | None = None,
        expires_at: datetime | None = None,
        retention_max_age: int | None = None,
        retention_max_bytes: int | None = None,
        retention_snapshot: bool = False,
        retention_max_snapshots: int | None = None,
        fold: str | None = None,
    ) -> None:
        """Creates the stream, unless it exists with the same settings. Times are in seconds.

        Args:
            ttl: the stream is deleted after this time without a read or an append.
            expires_at: the stream is deleted at this time.
            retention_max_age: older records are trimmed.
            retention_max_bytes: the oldest records beyond this size are trimmed.
            retention_snapshot: what is older than the newest snapshot is trimmed.
            retention_max_snapshots: how many snapshots are kept, 1 by default.
            fold: the fold of the bucket with which the server computes the state of the stream.
        """
        portal.call(
            self._stream.create(
                ttl=ttl,
                expires_at=expires_at,
                retention_max_age=retention_max_age,
                retention_max_bytes=retention_max_bytes,
                retention_snapshot=retention_snapshot,
                retention_max_snapshots=retention_max_snapshots,
                fold=fold,
            )
        )

    def finish(self, data: Any = MISSING) -> None:
        """Closes the stream, after a last message if there is one. Readers then end."""
        portal.call(self._stream.finish(data))

    def fork(self, name: str, before: Position | None = None) -> Stream:
        """Creates a stream that begins with the events of this one: all, or those before an event, offset or time."""
        return Stream(portal.call(self._stream.fork(name, before)))

    def trim(self, before: Position) -> str:
        """Removes the events before an event, offset or time. Returns where the stream begins now."""
        return portal.call(self._stream.trim(before))

    def delete(self) -> None:
        """Deletes the stream with its snapshots."""
        portal.call(self._stream.delete())

    # Reading

    def read(
        self,
        start: Position = "start",
        stop: Position | None = None,
        *,
        limit: int | None = None,
        snapshots: bool = True,
    ) -> Iterator[Event]:
        """The events from `start` to `stop`, or up to the tail.

        If `start` was trimmed, the newest snapshot comes first, as an event of the kind `snapshot`. Without a snapshot, or with
        `snapshots=False`, that is an error.
        """
        return portal.iterate(self._stream._read(start, stop, limit, snapshots))

    def follow(self, start: Position = "start", *, snapshots: bool = True) -> Iterator[Event]:
        """The events from `start`, and all that are stored later, until the stream is closed. Survives restarts of the server.

        Waits for a stream that does not exist yet. Snapshots are those of `read`.
        """
        return portal.iterate(self._stream._follow(start, snapshots))

    def info(self) -> StreamInfo:
        """The type of the stream, its ends, and whether it is closed."""
        return portal.call(self._stream.info())

    def snapshot(self, before: Position | None = None) -> Event | None:
        """The newest snapshot, or the newest one before an event, offset or time. Reading continues at its `next`."""
        return portal.call(self._stream.snapshot(before))

    def publish(self, data: Any, position: Event | str, content_type: str = JSON) -> None:
        """Publishes the state after an event, or at an offset."""
        portal.call(self._stream.publish(data, position, content_type))

    def state(self, fold: Callable[[S, Any], S], initial: S, *, checkpoint: str | None = None) -> State[S]:
        """The state of the stream: `fold` takes the state and the data of an event, and returns the next state.

        With the name of a checkpoint, states are stored as snapshots from time to time, so that other programs with the same fold
        continue there. Such a state must consist of JSON values. Change the name together with the fold.
        """
        return State(Folding(Blocking(self._stream), fold, initial, checkpoint))


class Writer:
    """Appends messages in the background, in order, each stored once. Made by `Stream.writer`.

    `append` returns when there is room for the message, `flush` when everything is stored. An error is raised by the next call, and at
    the latest by `flush`, which the end of a `with` block calls. Threads can share a writer.
    """

    def __init__(self, stream: Stream, outbox: Outbox) -> None:
        self.stream = stream
        self._outbox = outbox
        self._encode = stream._stream._encode

    def append(self, data: Any) -> None:
        """Takes a message. Waits only while the buffer is full."""
        write(self._outbox, self._encode(data))

    def flush(self) -> str | None:
        """Returns when everything is stored, with the offset after it."""
        stored(self._outbox)
        return self._outbox.offset

    def finish(self, data: Any = MISSING) -> None:
        """Stores everything, with a last message if there is one, and closes the stream."""
        if data is not MISSING:
            self.append(data)
        self._outbox.close_stream()
        self.flush()

    def __enter__(self) -> Writer:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.flush()


class State(Generic[S]):
    """The state of a stream, now and earlier. Made by `Stream.state`."""

    def __init__(self, folding: Folding[S]) -> None:
        self._folding = folding
        self._lock = threading.Lock()

    def now(self) -> S:
        """The state after all events. Only those since the last call are read."""
        return self._run(self._folding.now())

    def at(self, position: Position) -> S:
        """The state after an event, at an offset, or at a time."""
        return self._run(self._folding.at(position))

    def diff(self, before: Position, after: Position) -> list[Change]:
        """What differs between two states."""
        return self._run(self._folding.diff(before, after))

    def first(self, predicate: Callable[[S], bool]) -> Event | None:
        """The first event after which the state satisfies the predicate."""
        return self._run(self._folding.first(predicate))

    def save(self) -> None:
        """Stores a checkpoint of the last state of `now`."""
        self._run(self._folding.save())

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine in this thread. It never waits for an event loop, because its source is `Blocking`."""
        with self._lock:
            try:
                work.send(None)
            except StopIteration as done:
                result: T = done.value
                return result
            raise AssertionError("a fold waits for an event loop")


class Subscription:
    """A subscription of the type `pull-wake`. Made by `Ursula.subscription`."""

    def __init__(self, subscription: AsyncSubscription) -> None:
        self.name = subscription.name
        self._subscription = subscription

    def work(self, handler: Callable[[Event], Any], *, worker: str | None = None, until_idle: bool = False) -> None:
        """Calls `handler` for each new message of the linked streams, one after the other, until an exception ends it.

        Any number of workers can share a subscription: one of them works at a time, and another one continues if it is lost. A message
        is done when the handler returns. A message can come twice, also after an exception.

        Args:
            handler: takes an event, whose `stream` is the name of its stream.
            worker: the name of this worker, which others see while it holds the lease. Random by default.
            until_idle: returns when nothing is left to do, instead of waiting for more.
        """
        # After an exception, the lease must not last as long as the traceback.
        with closing(portal.batches(self._subscription._events(worker, until_idle), wait_for_end=True)) as arriving:
            for event in arriving:
                handler(event)


class Blocking:
    """The source of folds, which blocks instead of waiting."""

    def __init__(self, stream: AsyncStream) -> None:
        self._source = StreamSource(stream)

    async def batches(self, start: str, stop: str | None) -> AsyncGenerator[list[Event], None]:
        for batch in portal.batches(self._source.batches(start, stop)):
            yield batch

    async def offset_of(self, position: str | datetime, later_ms: int) -> str:
        return portal.call(self._source.offset_of(position, later_ms))

    async def checkpoint(self, content_type: str, before: str | None) -> Event | None:
        return portal.call(self._source.checkpoint(content_type, before))

    async def publish(self, offset: str, content_type: str, body: bytes) -> None:
        portal.call(self._source.publish(offset, content_type, body))


def write(outbox: Outbox, message: bytes) -> None:
    """Returns when there was room for the message."""
    while wait := outbox.write(message):
        wait.result()


def stored(outbox: Outbox) -> None:
    """Returns when all messages are stored."""
    if wait := outbox.flushed():
        wait.result()
