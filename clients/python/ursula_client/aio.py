"""The client for asyncio, and its subscriptions. `sync.py` offers the same for threads."""

from __future__ import annotations

import asyncio
import builtins
import ssl
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping
from contextlib import aclosing
from datetime import datetime
from types import TracebackType
from typing import TYPE_CHECKING, Any, overload
from urllib.parse import quote

from .admin import buckets, deletion, retention, subscriptions
from .admin.buckets import Ack, BucketOptions, BucketSettings, BucketUsage, bucket_headers
from .admin.deletion import DeletedStream, EraseConditions, Erasure, SelectedStream
from .admin.retention import ChangedStream, RetentionChange
from .admin.subscriptions import WAKE_STREAM, Start, SubscriptionInfo, SubscriptionOptions
from .aio_state import AsyncState
from .aio_stream import AsyncStream, AsyncWriter, Shared, checked_limit, flatten
from .read import finding, many
from .read.descriptions import StreamDetails, StreamInfo
from .read.events import Event, Position, T
from .read.filters import Filter, Where, filter_query
from .read.finding import Folder, ListOptions, Order, Time
from .read.many import Selection
from .transport.address import OWN_BUCKET, bucket_path
from .transport.cancellation import give_way
from .transport.encoding import Encoder, JsonDefault
from .transport.media import JSON
from .transport.tokens import Token
from .work import tasks
from .work.event import LeasedEvent
from .work.job import Source
from .work.options import Flag, Options, Selector, checked_interrupt, checked_selector
from .work_event import AsyncWorkEvent
from .write import ending
from .write.appends import Appends
from .write.settings import StreamOptions, header_text, stream_headers
from .write.target import Target, WriteSession

if TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = ["AsyncState", "AsyncStream", "AsyncSubscription", "AsyncUrsula", "AsyncWriter", "StreamInfo"]


class AsyncUrsula:
    """A client for the streams of one bucket.

    Args:
        url: where the server is, such as `https://streams.example.com`. A path is a bucket, or the prefix of a proxy.
        token: an access token, or a function that returns one. It is called again before the token expires.
        bucket: the bucket of the streams: that of `url`, or else `default`.
        tls: a file with the certificate of a private authority, or a context for anything else.
        retry_seconds: how long a request, a writer or a reader tries again without success. By default 300,
            and 600 for a writer with `abandon_after` and in the modules for agent frameworks. A connected `follow` has no limit.
        timeout: how long a response or the function for the token can take, in seconds.
        proxy: the URL of a proxy for outgoing connections, or "" for none. By default `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` decide.
        json_default: returns what stands for a value that JSON does not have. After a `TypeError`, the built-in conversions apply.
    """

    def __init__(
        self,
        url: str = "http://127.0.0.1:4437",
        *,
        token: Token = None,
        bucket: str | None = None,
        tls: ssl.SSLContext | str | None = None,
        retry_seconds: float | None = None,
        timeout: float = 30.0,
        proxy: str | None = None,
        json_default: JsonDefault = None,
    ) -> None:
        self._session = WriteSession(url, bucket, token, tls, proxy, retry_seconds, timeout, ending.guard_child_process)
        self._shared = Shared(Appends(), Encoder(json_default))
        self._other_bucket: str | None = None

    @property
    def bucket(self) -> str:
        """The name of the bucket. One in the path of the URL is known after the first request."""
        return self._other_bucket or self._session.address.bucket

    @bucket.setter
    def bucket(self, name: str) -> None:
        self._other_bucket = name

    # Streams

    def stream(
        self, name: str, content_type: str = JSON, *, decode: Callable[[Any], T] | None = None, **settings: Unpack[StreamOptions]
    ) -> AsyncStream[T]:
        """A stream, which an append creates with this type and these settings.

        `decode` turns the data of each message that is read into a value of the program, as `model_validate` of a Pydantic model does.
        """
        target = Target(self._session, self._bucket_path(), name, header_text("content_type", content_type))
        return AsyncStream(self._shared, target, stream_headers(settings, self._shared.encoder), decode)

    def follow(
        self,
        prefix: str = "",
        start: Position = "now",
        *,
        changes: bool = False,
        streams: Iterable[str] | None = None,
        attributes: bool = False,
        **filter: Unpack[Filter],
    ) -> AsyncGenerator[Event, None]:
        """The events of many streams on one connection: those whose names begin with `prefix`, also new ones, and those in `streams`.

        With `streams` and no prefix, only these are followed. To continue after a restart, pass the `token` of the last event, or the
        event, as `start`. With `changes`, there are also events of the kinds `created`, `closed`, `trimmed` and `deleted`, and
        `skipped` if the reader was away for so long that some are unknown. With `attributes`, events of that kind have all attributes
        of a stream after a change. A filter selects among the messages only.
        """
        return flatten(self._follow(Selection(prefix, streams, self._filter(filter), changes, attributes), start))

    def list(self, prefix: str = "") -> AsyncGenerator[str, None]:
        """The names of the streams that begin with `prefix`, in order."""
        return flatten(self._names(prefix))

    @overload
    def streams(self, prefix: str = "") -> AsyncGenerator[str, None]: ...

    @overload
    def streams(self, prefix: str = "", **options: Unpack[ListOptions]) -> AsyncGenerator[StreamDetails, None]: ...

    def streams(self, prefix: str = "", **options: Any) -> AsyncGenerator[Any, None]:
        """The details of the streams that begin with `prefix`, each once. Without any of the options, only the names, as from `list`."""
        return flatten(self._details(prefix, **options)) if options else self.list(prefix)

    async def folders(self, prefix: str = "") -> Folder:
        """The folders and the streams directly below `prefix`, which normally ends with `/`."""
        return await finding.folder(self._session, self._bucket_path(), prefix)

    def search(
        self,
        prefix: str = "",
        *,
        having: Where = None,
        join: str | None = None,
        at: str | datetime | None = None,
        until: str | datetime | None = None,
        last: int | None = None,
        limit: int | None = None,
        **filter: Unpack[Filter],
    ) -> AsyncGenerator[Event, None]:
        """The messages that match a filter in the streams that begin with `prefix`. The stream with the latest append comes first.

        Args:
            having: conditions on the attributes of the streams.
            join: where `contains` looks across consecutive messages: `deltas` of known formats by default, a pointer, or `none`.
            at: only messages of this time or later.
            until: only messages before this time.
            last: only this many matches of each stream, newest first. 1 finds the streams that have a match.
            limit: at most this many matches in all.
        """
        return flatten(self._search(prefix, filter, having, join, at, until, last, limit))

    def subscription(self, name: str) -> AsyncSubscription:
        """A subscription, to create it or to work for it."""
        return AsyncSubscription(self, name)

    # Buckets

    async def create_bucket(self, name: str | None = None, *, ack: Ack | None = None, **settings: Unpack[BucketOptions]) -> BucketSettings:
        """Creates a bucket, by default that of the client, unless it exists with these settings."""
        headers = {**bucket_headers(settings), **({"bucket-ack": header_text("ack", ack)} if ack else {})}
        return await self._configure_bucket("PUT", name, headers)

    async def bucket_settings(self, name: str | None = None) -> BucketSettings:
        """The settings of a bucket, by default that of the client."""
        return buckets.bucket_settings(await self._session.ask("GET", self._bucket_path(name)))

    async def update_bucket(self, name: str | None = None, **settings: Unpack[BucketOptions]) -> BucketSettings:
        """Changes these settings of a bucket, by default that of the client, and keeps the others."""
        return await self._configure_bucket("PATCH", name, bucket_headers(settings))

    async def delete_bucket(self, name: str | None = None) -> None:
        """Deletes an empty bucket, by default that of the client."""
        await self._session.delete(self._bucket_path(name))

    async def bucket_usage(self, name: str | None = None) -> BucketUsage:
        """What a bucket stores, and the totals of its traffic; by default those of the client's bucket."""
        return buckets.bucket_usage(await self._session.ask("GET", f"{self._bucket_path(name)}?usage=true"))

    # Retention

    async def change_retention(self, stream: str | None = None, **change: Unpack[RetentionChange]) -> int:
        """Changes the limits of one existing stream, of those with a `prefix`, or of `all`. Returns how many it has changed.

        Stricter limits need `confirm`. Many streams take several requests. After a failure, a repeated call changes the rest.
        """
        target = retention.target_of(self._bucket_path(), stream, change)
        await self._wait_for_appends(stream, change.get("prefix") or "")

        return await retention.change_all(self._session, target)

    def preview_retention(self, stream: str | None = None, **change: Unpack[RetentionChange]) -> AsyncGenerator[ChangedStream, None]:
        """The streams that `change_retention` would alter now, with what they would lose. Needs the same permission."""
        return flatten(retention.preview(self._session, retention.target_of(self._bucket_path(), stream, change)))

    # Undelete and erase

    def list_deleted(self, prefix: str = "") -> AsyncGenerator[DeletedStream, None]:
        """The deleted streams that the bucket keeps and whose names begin with `prefix`, in order."""
        return flatten(deletion.list_deleted(self._session, self._bucket_path(), prefix))

    async def undelete(self, name: str, *, id: str | None = None, as_name: str | None = None) -> str:
        """Brings a deleted stream back, under its name or `as_name`. Returns its tail.

        `id` is that of a `DeletedStream`. Without it, the one that was deleted last comes back, and a lost response is not retried.
        """
        return await deletion.undelete(self._session, self._bucket_path(), name, id, as_name)

    async def erase(
        self,
        stream: str | None = None,
        *,
        prefix: str | None = None,
        all: bool = False,
        forks: bool = False,
        open_ended: bool = False,
        on_progress: Callable[[int], object] | None = None,
        **conditions: Unpack[EraseConditions],
    ) -> Erasure:
        """Removes streams for good: those of a name, those with a `prefix`, `all`, or those that meet conditions.

        Returns when they are gone for all clients. With `forks` their forks are erased, too; otherwise a fork is a `HasForksError`.
        Many streams take several requests, between which `on_progress` gets the count so far. After a failure, a
        repeated call erases the rest. A prefix that does not end with `/` needs `open_ended`, because `user/1` selects `user/10`, too.
        """
        selector = deletion.selector_of(stream, prefix, all, forks, open_ended, conditions, self._shared.encoder)
        await self._wait_for_appends(stream, prefix or conditions.get("within", ""))

        piece = None
        while True:
            piece = await deletion.erase_piece(self._session, self._bucket_path(), selector, piece)
            if piece.next is None:
                return piece.erasure
            if on_progress:
                on_progress(piece.erased)

    def preview_erasure(
        self,
        stream: str | None = None,
        *,
        prefix: str | None = None,
        all: bool = False,
        forks: bool = False,
        open_ended: bool = False,
        **conditions: Unpack[EraseConditions],
    ) -> AsyncGenerator[SelectedStream, None]:
        """The streams that `erase` would select now. Erases nothing, and ignores `open_ended`, but needs the same permission."""
        selector = deletion.selector_of(stream, prefix, all, forks, True, conditions, self._shared.encoder)
        return flatten(deletion.preview(self._session, self._bucket_path(), selector))

    async def erasure(self, id: str) -> Erasure:
        """The erasure with this id, as it is now."""
        return await deletion.describe(self._session, self._bucket_path(), id)

    async def wait_for_erasure(self, id: str, *, timeout: float | None = None) -> Erasure:
        """Waits until an erasure is done, which can take hours. After `timeout` seconds it raises, and the erasure continues."""
        return await deletion.wait(self._session, self._bucket_path(), id, timeout)

    # The end

    async def close(self) -> None:
        """Stores what the writers still have, and closes idle connections. Raises the error of a writer that no call has raised yet."""
        await self._close(None)

    async def __aenter__(self) -> AsyncUrsula:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        await self._close(kind)

    # For this package

    async def _close(self, kind: type[BaseException] | None) -> None:
        if kind is None:
            await ending.or_last_attempt(ending.let_cancelled_tasks_write(), ending.unfinished(self._session))

        # Another thread or task may be in the block of a writer, whose run is not over.
        keepalives = [keepalive for keepalive in self._session.keepalives.copy() if not keepalive.is_in_block]
        for keepalive in keepalives:
            keepalive.seal()

        outboxes = ending.unfinished(self._session)
        try:
            if ending.is_cancellation(kind):
                await ending.last_attempt(outboxes)
            else:
                await ending.or_last_attempt(ending.settle(outboxes), outboxes)
            if kind is None and keepalives:
                await asyncio.gather(*(keepalive.cancel() for keepalive in keepalives))
        finally:
            for keepalive in keepalives:
                keepalive.stop()
            self._session.close()
        # The event loop may end after this, and has to notice before.
        await give_way()
        unnoticed, self._session.unnoticed = self._session.unnoticed, {}
        # The log has the errors of writers, so they need not hide an exception of the program.
        for outbox in [] if kind else [*unnoticed]:
            if not outbox.is_inherited:
                outbox.raise_error()

    async def _wait_for_appends(self, stream: str | None, prefix: str) -> None:
        def selects(name: str) -> bool:
            return name.startswith(prefix) if stream is None else name == stream

        await self._shared.appends.wait_for_earlier(self._session, self._bucket_path(), selects)

    def _bucket_path(self, name: str | None = None) -> str:
        name = self._other_bucket if name is None else name
        return OWN_BUCKET if name is None else bucket_path(name)

    async def _configure_bucket(self, method: str, name: str | None, headers: Mapping[str, str]) -> BucketSettings:
        return buckets.bucket_settings(await self._session.ask(method, self._bucket_path(name), headers))

    async def _follow(self, selection: Selection, start: Position) -> AsyncGenerator[builtins.list[Event], None]:
        if isinstance(start, Event) and not start.token:
            raise ValueError("this event is of a reader of one stream: many streams continue after an event of `follow` of the client")

        position = start.token if isinstance(start, Event) else start
        async with aclosing(many.follow(self._session, self._bucket_path(), selection, position)) as batches:
            async for batch in batches:
                if found := [event for event in batch if selection.has_changes or event.kind in ("data", "attributes")]:
                    yield found

    def _filter(self, options: Mapping[str, Any]) -> str:
        return filter_query(options, self._shared.encoder)

    def _search(
        self, prefix: str, filter: Filter, having: Where, join: str | None, at: Time, until: Time, last: int | None, limit: int | None
    ) -> AsyncGenerator[builtins.list[Event], None]:
        query = finding.search_query(prefix, self._filter(filter), self._filter({"where": having}), join, last)
        query += finding.times_query(at, until)
        return finding.search(self._session, self._bucket_path(), query, checked_limit(limit))

    def _names(self, prefix: str) -> AsyncGenerator[builtins.list[str], None]:
        return finding.names(self._session, self._bucket_path(), prefix)

    def _details(
        self, prefix: str, *, order: Order = "name", at: Time = None, until: Time = None, limit: int | None = None, **filter: Any
    ) -> AsyncGenerator[builtins.list[StreamDetails], None]:
        query = self._filter(filter) + finding.times_query(at, until)
        return finding.streams(self._session, self._bucket_path(), prefix, order, query, checked_limit(limit))


class AsyncSubscription:
    """A subscription. Made by `AsyncUrsula.subscription`. Nothing is sent before a method is called."""

    def __init__(self, client: AsyncUrsula, name: str) -> None:
        self.name = name
        self._client = client
        self._session = client._session

    async def create(
        self,
        *,
        pattern: str | None = None,
        streams: Iterable[str] | None = None,
        wake_stream: str = WAKE_STREAM,
        start: Start | None = None,
        update: bool = False,
        **settings: Unpack[SubscriptionOptions],
    ) -> bool:
        """Creates the subscription, and its wake stream and dead-letter stream if they are missing.

        Returns False if it exists with the same settings, so a program can call this at each start.

        Args:
            pattern: links all streams that match, such as `chats/*`.
            streams: links these streams.
            wake_stream: receives an event for each wake-up, unless there is a `webhook`.
            start: `start` also delivers the events that the streams have already, and `now` skips them.
                A new subscription needs this choice if there are such events.
            update: if the subscription exists with other values of the `settings`, changes them instead of failing.
        """
        fields = subscriptions.definition_of(pattern, streams, wake_stream, start, settings)
        changes = subscriptions.changes_of(fields, settings) if update else None
        return await subscriptions.create(self._session, self._client._bucket_path(), self._path, fields, changes)

    async def update(self, *, clear_missed: bool = False, **settings: Unpack[SubscriptionOptions]) -> None:
        """Changes these settings, and keeps the others and all pending work. Creates a missing dead-letter stream.

        `clear_missed` accepts the loss of the work that was `missed`, which ends the status `failed`.
        """
        fields = subscriptions.fields_of(settings)
        await subscriptions.update(self._session, self._client._bucket_path(), self._path, fields, clear_missed)

    async def info(self, *, pending_only: bool = False) -> SubscriptionInfo:
        """The settings, the status and the streams of the subscription. With `pending_only`, only those with work."""
        query = "?pending_only=true" if pending_only else ""
        return subscriptions.info_of(await self._session.ask("GET", self._path + query))

    async def delete(self) -> None:
        """Deletes the subscription, if it exists. Its streams stay, but their pending events are not delivered."""
        await self._session.delete(self._path)

    async def work(
        self,
        handler: Callable[[AsyncWorkEvent], Any],
        *,
        worker: str | None = None,
        until_idle: bool = False,
        concurrency: int = 1,
        retry: bool = False,
        where: Selector = None,
        stop: Flag | None = None,
        interrupt: Mapping[str, Any] | None = None,
        on_interrupt: Callable[[AsyncWorkEvent], Any] | None = None,
    ) -> None:
        """Calls `handler` for each new message of the linked streams, in the order of each stream.

        Any number of workers can share a subscription. With `leases="stream"` they work on different streams; otherwise
        one of them works at a time. A message is done when the handler has returned, and an awaitable result has
        completed. It comes again after an exception, a `Retry`, a crash or the loss of the lease.

        Args:
            handler: takes an event, whose `stream` is the name of its stream. It may be `async`, but not a generator.
            worker: the name of this worker, which others see while it holds a lease. Random by default.
            until_idle: returns when nothing can be claimed, instead of waiting for more.
            concurrency: how many streams it handles at a time: in tasks with asyncio, and otherwise in threads.
            retry: an exception of the handler or an outage of the server is logged, and does not end the worker.
            where: selects the messages for the handler: a function of the event, or fields that the data must have.
                By default it gets all messages but the records of steps.
            stop: a `threading.Event` or an `asyncio.Event`. Once it is set, the worker ends after its current messages.
            interrupt: fields of a message that cancels the handlers of all earlier messages of its stream. Those are then done.
            on_interrupt: takes the event of an interrupted handler after that has ended, for example to write the end of a turn.
        """
        encoder = self._client._shared.encoder
        options = Options(
            handler=handler,
            worker=worker,
            until_idle=until_idle,
            concurrency=concurrency,
            retry=retry,
            where=checked_selector(where, encoder),
            stop=stop,
            interrupt=checked_interrupt(interrupt, encoder),
            on_interrupt=on_interrupt,
        )
        await tasks.work(self._source(AsyncWorkEvent), options)

    @property
    def _path(self) -> str:
        # A proxy would resolve these to the path of something else.
        if self.name in ("", ".", ".."):
            raise ValueError(f"{self.name!r} is not the name of a subscription")
        return f"{self._client._bucket_path()}/__ds/subscriptions/{quote(self.name, safe='')}"

    def _source(self, event_type: type[LeasedEvent]) -> Source:
        return Source(self._session, self._client._bucket_path(), self.name, self._path, self._client.stream, event_type)
