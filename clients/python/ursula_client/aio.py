"""The client for asyncio. `sync.py` offers the same for threads."""

from __future__ import annotations

import asyncio
import inspect
import json
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from dataclasses import dataclass
from datetime import datetime
from types import TracebackType
from typing import Any, Generic, TypeVar
from urllib.parse import quote

from . import events, many
from .events import NOW, Event, Position
from .folding import Folding
from .outbox import Outbox
from .reader import Reader, offset_of, or_start, read_snapshot
from .session import Session, Token
from .state import MISSING, Change
from .work import Worker

S = TypeVar("S")

JSON = "application/json"
# Messages of one writer that are not stored yet. A full writer makes its caller wait.
BUFFER_BYTES = 8 << 20
# Streams for which a client remembers its number, so that `append` needs no producer for each message.
APPENDERS_MAX = 1000
# Appends between two pauses of a writer.
BURST = 500

to_json = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


class AsyncUrsula:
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
        self.bucket = bucket
        self._session = Session(url, token, tls, retry_seconds, timeout)
        self._appenders: dict[tuple[str, str], Outbox] = {}

    def stream(self, name: str, content_type: str = JSON) -> AsyncStream:
        """A stream, which the first append creates with this type."""
        return AsyncStream(self, name, content_type)

    async def follow(self, prefix: str = "", start: Position = "now", *, changes: bool = False) -> AsyncIterator[Event]:
        """The events of all streams whose names begin with `prefix`, also of new ones, on one connection.

        To continue after a restart, pass the `token` of the last event, or the event, as `start`. With `changes`, there are also events
        of the kinds `created`, `closed`, `trimmed` and `deleted`, and `skipped` if the reader was away for so long that some are unknown.
        """
        async with aclosing(self._follow(prefix, start, changes)) as batches:
            async for batch in batches:
                for event in batch:
                    yield event

    async def _follow(self, prefix: str, start: Position, changes: bool) -> AsyncGenerator[list[Event], None]:
        position = start.token if isinstance(start, Event) else start
        async with aclosing(many.follow(self._session, self.bucket, prefix, position, self._streams)) as batches:
            async for batch in batches:
                if found := [event for event in batch if changes or event.kind in ("data", "snapshot")]:
                    yield found

    async def streams(self, prefix: str = "") -> AsyncIterator[str]:
        """The names of the streams that begin with `prefix`, in order."""
        async with aclosing(self._streams(prefix)) as pages:
            async for page in pages:
                for name in page:
                    yield name

    async def _streams(self, prefix: str) -> AsyncGenerator[list[str], None]:
        after: str | None = ""
        while after is not None:
            query = f"?list&prefix={quote(prefix, safe='')}" + (f"&after={quote(after, safe='')}" if after else "")
            answer = await self._session.ask("GET", f"/{quote(self.bucket, safe='')}{query}")
            page = json.loads(answer.body)
            yield [stream["name"] for stream in page["streams"]]
            after = page.get("next")

    def subscription(self, name: str) -> AsyncSubscription:
        """A subscription that exists, for its workers."""
        return AsyncSubscription(self, name)

    async def close(self) -> None:
        """Closes idle connections. Writers flush on their own."""
        self._session.http.close()
        # The event loop may end after this, and has to notice before.
        await asyncio.sleep(0)

    async def __aenter__(self) -> AsyncUrsula:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await self.close()


@dataclass(slots=True)
class StreamInfo:
    """What the server knows about a stream."""

    content_type: str
    tail: str
    """The offset of the next append."""
    is_closed: bool
    earliest: str
    """Where the stream begins, after its beginning was trimmed."""
    snapshot: str | None
    """The offset of the newest snapshot."""


class AsyncStream:
    """One stream. Nothing is sent before a method is called."""

    def __init__(self, client: AsyncUrsula, name: str, content_type: str) -> None:
        self.name, self.content_type = name, content_type
        self._client, self._session = client, client._session
        self._path = f"/{quote(client.bucket, safe='')}/{quote(name)}"

    # Writing

    def writer(self, name: str | None = None, *, buffer_bytes: int = BUFFER_BYTES) -> AsyncWriter:
        """A writer. Another one with the same name takes over, for example when a program starts again."""
        return AsyncWriter(self, self._outbox(name, buffer_bytes))

    async def append(self, data: Any) -> None:
        """Stores one message. Returns when it is stored; concurrent calls share requests."""
        outbox = self._appender()
        await write(outbox, self._encode(data))
        await stored(outbox)

    async def create(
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
        headers = {
            "content-type": self.content_type,
            "stream-ttl": ttl,
            "stream-expires-at": events.to_text(expires_at) if expires_at else None,
            "stream-retention-max-age": retention_max_age,
            "stream-retention-max-bytes": retention_max_bytes,
            "stream-retention-snapshot": "true" if retention_snapshot else None,
            "stream-retention-max-snapshots": retention_max_snapshots,
            "stream-fold": fold,
        }
        await self._session.ask("PUT", self._path, {name: str(value) for name, value in headers.items() if value is not None})

    async def finish(self, data: Any = MISSING) -> None:
        """Closes the stream, after a last message if there is one. Readers then end."""
        outbox = self._appender()
        if data is not MISSING:
            await write(outbox, self._encode(data))
        outbox.close_stream()
        await stored(outbox)

    async def fork(self, name: str, before: Position | None = None) -> AsyncStream:
        """Creates a stream that begins with the events of this one: all, or those before an event, offset or time."""
        headers = {"stream-forked-from": self._path}
        if before is not None:
            headers["stream-fork-offset"] = await self._offset(before)
        fork = self._client.stream(name, self.content_type)
        await self._session.ask("PUT", fork._path, headers)
        return fork

    async def trim(self, before: Position) -> str:
        """Removes the events before an event, offset or time. Returns where the stream begins now."""
        offset = await self._offset(before)
        answer = await self._session.ask("DELETE", f"{self._path}?before={quote(offset)}")
        return answer.headers["stream-earliest-offset"]

    async def delete(self) -> None:
        """Deletes the stream with its snapshots."""
        await self._session.ask("DELETE", self._path)

    # Reading

    async def read(
        self,
        start: Position = "start",
        stop: Position | None = None,
        *,
        limit: int | None = None,
        snapshots: bool = True,
    ) -> AsyncIterator[Event]:
        """The events from `start` to `stop`, or up to the tail.

        If `start` was trimmed, the newest snapshot comes first, as an event of the kind `snapshot`. Without a snapshot, or with
        `snapshots=False`, that is an error.
        """
        async with aclosing(self._read(start, stop, limit, snapshots)) as batches:
            async for batch in batches:
                for event in batch:
                    yield event

    async def follow(self, start: Position = "start", *, snapshots: bool = True) -> AsyncIterator[Event]:
        """The events from `start`, and all that are stored later, until the stream is closed. Survives restarts of the server.

        Waits for a stream that does not exist yet. Snapshots are those of `read`.
        """
        async with aclosing(self._follow(start, snapshots)) as batches:
            async for batch in batches:
                for event in batch:
                    yield event

    async def info(self) -> StreamInfo:
        """The type of the stream, its ends, and whether it is closed."""
        headers = (await self._session.ask("HEAD", self._path)).headers
        return StreamInfo(
            headers.get("content-type", ""),
            headers["stream-next-offset"],
            headers.get("stream-closed") == "true",
            headers.get("stream-earliest-offset", events.ZERO),
            headers.get("stream-snapshot-offset"),
        )

    async def snapshot(self, before: Position | None = None) -> Event | None:
        """The newest snapshot, or the newest one before an event, offset or time. Reading continues at its `next`."""
        offset = None if before is None else await self._offset(before)
        found = await read_snapshot(self._session, self._path, self.name, offset)
        return found[1] if found else None

    async def publish(self, data: Any, position: Event | str, content_type: str = JSON) -> None:
        """Publishes the state after an event, or at an offset."""
        offset = position.next if isinstance(position, Event) else position
        await self._publish(offset, content_type, encode(content_type, data), ())

    def state(self, fold: Callable[[S, Any], S], initial: S, *, checkpoint: str | None = None) -> AsyncState[S]:
        """The state of the stream: `fold` takes the state and the data of an event, and returns the next state.

        With the name of a checkpoint, states are stored as snapshots from time to time, so that other programs with the same fold
        continue there. Such a state must consist of JSON values. Change the name together with the fold.
        """
        return AsyncState(Folding(StreamSource(self), fold, initial, checkpoint))

    # For this package

    async def _read(self, start: Position, stop: Position | None, limit: int | None, snapshots: bool) -> AsyncGenerator[list[Event], None]:
        end = None if stop is None else await self._offset(stop)
        reader = Reader(self._session, self._path, self.name, await self._start(start), snapshots)
        async with aclosing(reader.read(None if end == NOW else end, limit)) as batches:
            async for batch in batches:
                yield batch

    async def _follow(self, start: Position, snapshots: bool) -> AsyncGenerator[list[Event], None]:
        reader = Reader(self._session, self._path, self.name, await or_start(self._start(start)), snapshots)
        async with aclosing(reader.follow()) as batches:
            async for batch in batches:
                yield batch

    async def _start(self, position: Position) -> str:
        return position.next if isinstance(position, Event) else await self._offset(position)

    async def _offset(self, position: Position) -> str:
        """The offset before which everything is earlier than the position."""
        if isinstance(position, Event):
            return position.offset
        return await offset_of(self._session, self._path, events.parse_position(position))

    async def _publish(self, offset: str, content_type: str, body: bytes, expected: tuple[str, ...]) -> None:
        headers = {"content-type": content_type}
        await self._session.ask("PUT", f"{self._path}/snapshot/{quote(offset)}", headers, body, expected=expected)

    def _encode(self, data: Any) -> bytes:
        return encode(self.content_type, data)

    def _outbox(self, name: str | None, buffer_bytes: int) -> Outbox:
        return Outbox(self._session, self._path, self.content_type, name, buffer_bytes)

    def _appender(self) -> Outbox:
        """The writer that all calls of `append` for this stream share."""
        known, key = self._client._appenders, (self._path, self.content_type)
        outbox = known.get(key)
        if outbox is None or not outbox.is_usable:
            outbox = known[key] = self._outbox(None, BUFFER_BYTES)
            if len(known) > APPENDERS_MAX:
                known.pop(next(iter(known)), None)
        return outbox


class AsyncWriter:
    """Appends messages in the background, in order, each stored once. Made by `AsyncStream.writer`.

    `append` returns when there is room for the message, `flush` when everything is stored. An error is raised by the next call, and at
    the latest by `flush`, which the end of an `async with` block calls.
    """

    def __init__(self, stream: AsyncStream, outbox: Outbox) -> None:
        self.stream = stream
        self._outbox = outbox
        self._burst = 0

    async def append(self, data: Any) -> None:
        """Takes a message. Waits only while the buffer is full."""
        await write(self._outbox, self.stream._encode(data))
        self._burst += 1
        if self._burst == BURST:
            # A loop of appends must not keep the event loop from sending them.
            self._burst = 0
            await asyncio.sleep(0)

    async def flush(self) -> str | None:
        """Returns when everything is stored, with the offset after it."""
        await stored(self._outbox)
        return self._outbox.offset

    async def finish(self, data: Any = MISSING) -> None:
        """Stores everything, with a last message if there is one, and closes the stream."""
        if data is not MISSING:
            await self.append(data)
        self._outbox.close_stream()
        await self.flush()

    async def __aenter__(self) -> AsyncWriter:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await self.flush()


class AsyncState(Generic[S]):
    """The state of a stream, now and earlier. Made by `AsyncStream.state`."""

    def __init__(self, folding: Folding[S]) -> None:
        self._folding = folding
        self._lock = asyncio.Lock()

    async def now(self) -> S:
        """The state after all events. Only those since the last call are read."""
        async with self._lock:
            return await self._folding.now()

    async def at(self, position: Position) -> S:
        """The state after an event, at an offset, or at a time."""
        async with self._lock:
            return await self._folding.at(position)

    async def diff(self, before: Position, after: Position) -> list[Change]:
        """What differs between two states."""
        async with self._lock:
            return await self._folding.diff(before, after)

    async def first(self, predicate: Callable[[S], bool]) -> Event | None:
        """The first event after which the state satisfies the predicate."""
        async with self._lock:
            return await self._folding.first(predicate)

    async def save(self) -> None:
        """Stores a checkpoint of the last state of `now`."""
        async with self._lock:
            await self._folding.save()


class AsyncSubscription:
    """A subscription of the type `pull-wake`. Made by `AsyncUrsula.subscription`."""

    def __init__(self, client: AsyncUrsula, name: str) -> None:
        self.name = name
        self._client = client

    async def work(self, handler: Callable[[Event], Any], *, worker: str | None = None, until_idle: bool = False) -> None:
        """Calls `handler` for each new message of the linked streams, one after the other, until an exception ends it.

        Any number of workers can share a subscription: one of them works at a time, and another one continues if it is lost. A message
        is done when the handler returns. A message can come twice, also after an exception.

        Args:
            handler: takes an event, whose `stream` is the name of its stream.
            worker: the name of this worker, which others see while it holds the lease. Random by default.
            until_idle: returns when nothing is left to do, instead of waiting for more.
        """
        async with aclosing(self._events(worker, until_idle)) as arriving:
            async for event in arriving:
                if inspect.isawaitable(result := handler(event)):
                    await result

    def _events(self, worker: str | None, until_idle: bool) -> AsyncGenerator[Event, None]:
        return Worker(self._client._session, self._client.bucket, self.name, worker, until_idle).events()


class StreamSource:
    """A stream, as far as folds need it."""

    def __init__(self, stream: AsyncStream) -> None:
        self._stream = stream

    def batches(self, start: str, stop: str | None) -> AsyncGenerator[list[Event], None]:
        return self._stream._read(start, stop, None, False)

    async def offset_of(self, position: str | datetime, later_ms: int) -> str:
        return await offset_of(self._stream._session, self._stream._path, position, later_ms)

    async def checkpoint(self, content_type: str, before: str | None) -> Event | None:
        found = await read_snapshot(self._stream._session, self._stream._path, self._stream.name, before)
        return found[1] if found and found[0] == content_type else None

    async def publish(self, offset: str, content_type: str, body: bytes) -> None:
        # Another program may have published a newer one. Who may only read folds without checkpoints.
        expected = ("snapshot_stale", "snapshot_differs", "forbidden")
        await self._stream._publish(offset, content_type, body, expected)


async def write(outbox: Outbox, message: bytes) -> None:
    """Returns when there was room for the message."""
    while wait := outbox.write(message):
        await asyncio.wrap_future(wait)


async def stored(outbox: Outbox) -> None:
    """Returns when all messages are stored."""
    if wait := outbox.flushed():
        await asyncio.wrap_future(wait)


def encode(content_type: str, data: Any) -> bytes:
    """The bytes of a message. Text streams take `str`, others also bytes."""
    if events.is_json(content_type):
        return to_json(data).encode()
    if isinstance(data, str) and events.is_text(content_type):
        return data.encode(events.charset(content_type))
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    raise TypeError(f"a stream of the type {content_type} does not take {type(data).__name__}")
