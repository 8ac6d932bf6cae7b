"""The client for threads. Each method does what the same method in `aio.py` does; a test compares their signatures and descriptions."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Generator, Iterable, Mapping
from datetime import datetime
from types import TracebackType
from typing import TYPE_CHECKING, Any, overload

from .admin import deletion, retention
from .admin.buckets import Ack, BucketOptions, BucketSettings, BucketUsage
from .admin.deletion import DeletedStream, EraseConditions, Erasure, SelectedStream
from .admin.retention import ChangedStream, RetentionChange
from .admin.subscriptions import WAKE_STREAM, Start, SubscriptionInfo, SubscriptionOptions
from .aio import AsyncSubscription, AsyncUrsula
from .read.descriptions import StreamDetails
from .read.events import Event, Position, T
from .read.filters import Filter, Where, texts
from .read.finding import Folder, ListOptions
from .read.many import Selection
from .sync_state import State
from .sync_stream import Stream, Writer
from .transport.encoding import JsonDefault
from .transport.media import JSON
from .transport.portal import portal
from .transport.tokens import Token
from .work import threads
from .work.options import Flag, Options, Selector, checked_interrupt, checked_selector
from .work_event import WorkEvent
from .write.settings import StreamOptions

if TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = ["State", "Stream", "Subscription", "Ursula", "Writer"]


class Ursula:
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
        self._client = AsyncUrsula(
            url, token=token, bucket=bucket, tls=tls, retry_seconds=retry_seconds, timeout=timeout, proxy=proxy, json_default=json_default
        )
        self._client._session.start_in_own_loop = portal.start

    @property
    def bucket(self) -> str:
        """The name of the bucket. One in the path of the URL is known after the first request."""
        return self._client.bucket

    @bucket.setter
    def bucket(self, name: str) -> None:
        self._client.bucket = name

    # Streams

    def stream(
        self, name: str, content_type: str = JSON, *, decode: Callable[[Any], T] | None = None, **settings: Unpack[StreamOptions]
    ) -> Stream[T]:
        """A stream, which an append creates with this type and these settings.

        `decode` turns the data of each message that is read into a value of the program, as `model_validate` of a Pydantic model does.
        """
        return Stream(self._client.stream(name, content_type, decode=decode, **settings))

    def follow(
        self,
        prefix: str = "",
        start: Position = "now",
        *,
        changes: bool = False,
        streams: Iterable[str] | None = None,
        attributes: bool = False,
        **filter: Unpack[Filter],
    ) -> Generator[Event, None, None]:
        """The events of many streams on one connection: those whose names begin with `prefix`, also new ones, and those in `streams`.

        With `streams` and no prefix, only these are followed. To continue after a restart, pass the `token` of the last event, or the
        event, as `start`. With `changes`, there are also events of the kinds `created`, `closed`, `trimmed` and `deleted`, and
        `skipped` if the reader was away for so long that some are unknown. With `attributes`, events of that kind have all attributes
        of a stream after a change. A filter selects among the messages only.
        """
        selection = Selection(prefix, streams, self._client._filter(filter), changes, attributes)
        return portal.iterate(self._client._follow(selection, start), is_live=True)

    def list(self, prefix: str = "") -> Generator[str, None, None]:
        """The names of the streams that begin with `prefix`, in order."""
        return portal.iterate(self._client._names(prefix))

    @overload
    def streams(self, prefix: str = "") -> Generator[str, None, None]: ...

    @overload
    def streams(self, prefix: str = "", **options: Unpack[ListOptions]) -> Generator[StreamDetails, None, None]: ...

    def streams(self, prefix: str = "", **options: Any) -> Generator[Any, None, None]:
        """The details of the streams that begin with `prefix`, each once. Without any of the options, only the names, as from `list`."""
        return portal.iterate(self._client._details(prefix, **options)) if options else self.list(prefix)

    def folders(self, prefix: str = "") -> Folder:
        """The folders and the streams directly below `prefix`, which normally ends with `/`."""
        return portal.call(self._client.folders(prefix))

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
    ) -> Generator[Event, None, None]:
        """The messages that match a filter in the streams that begin with `prefix`. The stream with the latest append comes first.

        Args:
            having: conditions on the attributes of the streams.
            join: where `contains` looks across consecutive messages: `deltas` of known formats by default, a pointer, or `none`.
            at: only messages of this time or later.
            until: only messages before this time.
            last: only this many matches of each stream, newest first. 1 finds the streams that have a match.
            limit: at most this many matches in all.
        """
        return portal.iterate(self._client._search(prefix, filter, having, join, at, until, last, limit))

    def subscription(self, name: str) -> Subscription:
        """A subscription, to create it or to work for it."""
        return Subscription(self._client.subscription(name))

    # Buckets

    def create_bucket(self, name: str | None = None, *, ack: Ack | None = None, **settings: Unpack[BucketOptions]) -> BucketSettings:
        """Creates a bucket, by default that of the client, unless it exists with these settings."""
        return portal.call(self._client.create_bucket(name, ack=ack, **settings))

    def bucket_settings(self, name: str | None = None) -> BucketSettings:
        """The settings of a bucket, by default that of the client."""
        return portal.call(self._client.bucket_settings(name))

    def update_bucket(self, name: str | None = None, **settings: Unpack[BucketOptions]) -> BucketSettings:
        """Changes these settings of a bucket, by default that of the client, and keeps the others."""
        return portal.call(self._client.update_bucket(name, **settings))

    def delete_bucket(self, name: str | None = None) -> None:
        """Deletes an empty bucket, by default that of the client."""
        portal.call(self._client.delete_bucket(name))

    def bucket_usage(self, name: str | None = None) -> BucketUsage:
        """What a bucket stores, and the totals of its traffic; by default those of the client's bucket."""
        return portal.call(self._client.bucket_usage(name))

    # Retention

    def change_retention(self, stream: str | None = None, **change: Unpack[RetentionChange]) -> int:
        """Changes the limits of one existing stream, of those with a `prefix`, or of `all`. Returns how many it has changed.

        Stricter limits need `confirm`. Many streams take several requests. After a failure, a repeated call changes the rest.
        """
        return portal.call(self._client.change_retention(stream, **change))

    def preview_retention(self, stream: str | None = None, **change: Unpack[RetentionChange]) -> Generator[ChangedStream, None, None]:
        """The streams that `change_retention` would alter now, with what they would lose. Needs the same permission."""
        target = retention.target_of(self._client._bucket_path(), stream, change)
        return portal.iterate(retention.preview(self._client._session, target))

    # Undelete and erase

    def list_deleted(self, prefix: str = "") -> Generator[DeletedStream, None, None]:
        """The deleted streams that the bucket keeps and whose names begin with `prefix`, in order."""
        return portal.iterate(deletion.list_deleted(self._client._session, self._client._bucket_path(), prefix))

    def undelete(self, name: str, *, id: str | None = None, as_name: str | None = None) -> str:
        """Brings a deleted stream back, under its name or `as_name`. Returns its tail.

        `id` is that of a `DeletedStream`. Without it, the one that was deleted last comes back, and a lost response is not retried.
        """
        return portal.call(self._client.undelete(name, id=id, as_name=as_name))

    def erase(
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
        selector = deletion.selector_of(stream, prefix, all, forks, open_ended, conditions, self._client._shared.encoder)
        portal.call(self._client._wait_for_appends(stream, prefix or conditions.get("within", "")))

        piece = None
        while True:
            piece = portal.call(deletion.erase_piece(self._client._session, self._client._bucket_path(), selector, piece))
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
    ) -> Generator[SelectedStream, None, None]:
        """The streams that `erase` would select now. Erases nothing, and ignores `open_ended`, but needs the same permission."""
        selector = deletion.selector_of(stream, prefix, all, forks, True, conditions, self._client._shared.encoder)
        return portal.iterate(deletion.preview(self._client._session, self._client._bucket_path(), selector))

    def erasure(self, id: str) -> Erasure:
        """The erasure with this id, as it is now."""
        return portal.call(self._client.erasure(id))

    def wait_for_erasure(self, id: str, *, timeout: float | None = None) -> Erasure:
        """Waits until an erasure is done, which can take hours. After `timeout` seconds it raises, and the erasure continues."""
        return portal.call(self._client.wait_for_erasure(id, timeout=timeout))

    # The end

    def close(self) -> None:
        """Stores what the writers still have, and closes idle connections. Raises the error of a writer that no call has raised yet."""
        portal.finish(self._client.close())

    def __enter__(self) -> Ursula:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        portal.finish(self._client._close(kind))


class Subscription:
    """A subscription. Made by `Ursula.subscription`. Nothing is sent before a method is called."""

    def __init__(self, subscription: AsyncSubscription) -> None:
        self.name = subscription.name
        self._subscription = subscription

    def create(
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
        names = texts("streams", streams)
        call = self._subscription.create(pattern=pattern, streams=names, wake_stream=wake_stream, start=start, update=update, **settings)
        return portal.call(call)

    def update(self, *, clear_missed: bool = False, **settings: Unpack[SubscriptionOptions]) -> None:
        """Changes these settings, and keeps the others and all pending work. Creates a missing dead-letter stream.

        `clear_missed` accepts the loss of the work that was `missed`, which ends the status `failed`.
        """
        portal.call(self._subscription.update(clear_missed=clear_missed, **settings))

    def info(self, *, pending_only: bool = False) -> SubscriptionInfo:
        """The settings, the status and the streams of the subscription. With `pending_only`, only those with work."""
        return portal.call(self._subscription.info(pending_only=pending_only))

    def delete(self) -> None:
        """Deletes the subscription, if it exists. Its streams stay, but their pending events are not delivered."""
        portal.call(self._subscription.delete())

    def work(
        self,
        handler: Callable[[WorkEvent], Any],
        *,
        worker: str | None = None,
        until_idle: bool = False,
        concurrency: int = 1,
        retry: bool = False,
        where: Selector = None,
        stop: Flag | None = None,
        interrupt: Mapping[str, Any] | None = None,
        on_interrupt: Callable[[WorkEvent], Any] | None = None,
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
        encoder = self._subscription._client._shared.encoder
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
        threads.work(self._subscription._source(WorkEvent), options)
