"""The events that handlers receive."""

from __future__ import annotations

import inspect
import threading
from collections.abc import Callable, Coroutine
from contextlib import nullcontext
from dataclasses import dataclass, fields
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from ..aio_stream import AsyncStream, AsyncWriter
from ..encoding import JSON
from ..events import Event, T
from ..outbox import Entry
from ..portal import portal
from ..settings import StreamOptions
from ..state import MISSING
from ..sync_stream import Stream, Writer
from ..timers import Request, TimerOptions, cancellation
from .interrupts import Watch
from .options import Flag, discard
from .steps import Steps, check_has_run
from .timer_keys import TimerKeys
from .writers import Writers

if TYPE_CHECKING:
    from typing_extensions import Unpack

values_of = attrgetter(*(field.name for field in fields(Event)))


@dataclass(slots=True)
class Delivery:
    """What an event knows about its lease."""

    attempt: int
    loss: threading.Event
    writers: Writers
    open_stream: Callable[..., AsyncStream]
    timer_keys: TimerKeys
    steps: Steps
    watch: Watch | None

    def next_timer_key(self, method: str, id: str) -> str:
        return (self.steps.timer_keys or self.timer_keys).next(method, id)

    async def change_timer(self, stream: AsyncStream, request: Request) -> None:
        with self.watch.shield() if self.watch else nullcontext():
            await self.writers.change_timer(stream, request)


class LeasedEvent(Event[T]):
    """The lease is no field of the dataclass, so the event is compared, copied and pickled as a plain one."""

    __slots__ = ("_delivery",)
    _delivery: Delivery

    @classmethod
    def _of(cls, event: Event, delivery: Delivery) -> Event:
        leased = cls(*values_of(event))
        leased._delivery = delivery
        return leased

    @property
    def attempt(self) -> int:
        """Which attempt on this event this is, from 1."""
        return self._delivery.attempt

    def _writer(self, name: str, content_type: str, settings: StreamOptions) -> AsyncWriter:
        stream = self._delivery.open_stream(name, content_type, **settings)
        return self._delivery.writers.get(stream)

    def _set_timer(self, id: str, options: TimerOptions) -> Coroutine[Any, Any, None]:
        stream = self._delivery.open_stream(self.stream)
        key = self._delivery.next_timer_key("set", id)
        return self._delivery.change_timer(stream, stream._timer_setting(id, options, key))

    def _cancel_timer(self, id: str) -> Coroutine[Any, Any, None]:
        stream = self._delivery.open_stream(self.stream)
        key = self._delivery.next_timer_key("cancel", id)
        return self._delivery.change_timer(stream, cancellation(id, key))

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Event):
            return NotImplemented
        return Event(*values_of(self)) == Event(*values_of(other))

    def __reduce__(self) -> tuple[Any, ...]:
        return Event, values_of(self)


class WorkEvent(LeasedEvent[T]):
    """An event that a worker hands to its handler."""

    __slots__ = ()

    @property
    def lost(self) -> threading.Event:
        """Set when the lease is lost, or the handler is interrupted. The handler should then return."""
        return self._delivery.loss

    def writer(self, name: str, content_type: str = JSON, **settings: Unpack[StreamOptions]) -> Writer:
        """The writer of the lease for a stream. It is flushed before the event is done, and ends with the lease."""
        writer = self._writer(name, content_type, settings)
        if watch := self._delivery.watch:
            return WatchedWriter(writer, watch)
        return Writer(Stream(writer.stream), writer)

    def step(self, name: str, action: Callable[[], Any]) -> Any:
        """Calls `action` and records its result as JSON in the stream, unless an attempt on this event has. Returns the result."""
        steps = self._delivery.steps
        with steps.running(name, action):
            result = portal.call(steps.begin(name))
            steps.check()
            if result is not MISSING:
                return result

            try:
                result = action()
                if inspect.isawaitable(result):
                    discard(result)
                    raise TypeError("the action of a step cannot be async in the client for threads: use AsyncUrsula")
                check_has_run(result)
            except Exception as error:
                portal.call(steps.fail(name, error))
                raise

            return portal.call(steps.finish(name, steps.encode(name, result)))

    def set_timer(self, id: str, **options: Unpack[TimerOptions]) -> None:
        """Sets a timer on the stream of the event, unless an earlier attempt on the event has made this call."""
        portal.call(self._set_timer(id, options))

    def cancel_timer(self, id: str) -> None:
        """Cancels a timer on the stream of the event, unless an earlier attempt on the event has made this call."""
        portal.call(self._cancel_timer(id))


class AsyncWorkEvent(LeasedEvent[T]):
    """An event that a worker hands to its handler."""

    __slots__ = ()

    @property
    def lost(self) -> Flag:
        """Set when the lease is lost or the handler is interrupted, for code that the cancellation of the handler does not reach."""
        return ReadOnlyFlag(self._delivery.loss)

    def writer(self, name: str, content_type: str = JSON, **settings: Unpack[StreamOptions]) -> AsyncWriter:
        """The writer of the lease for a stream. It is flushed before the event is done, and ends with the lease."""
        writer = self._writer(name, content_type, settings)
        if watch := self._delivery.watch:
            return AsyncWatchedWriter(writer, watch)
        return writer

    async def step(self, name: str, action: Callable[[], Any]) -> Any:
        """Calls `action` and records its result as JSON in the stream, unless an attempt on this event has. Returns the result."""
        steps = self._delivery.steps
        with steps.running(name, action):
            result = await steps.begin(name)
            steps.check()
            if result is not MISSING:
                return result

            try:
                result = action()
                if inspect.isawaitable(result):
                    result = await result
                check_has_run(result)
            except Exception as error:
                await steps.fail(name, error)
                raise

            return await steps.finish(name, steps.encode(name, result))

    async def set_timer(self, id: str, **options: Unpack[TimerOptions]) -> None:
        """Sets a timer on the stream of the event, unless an earlier attempt on the event has made this call."""
        await self._set_timer(id, options)

    async def cancel_timer(self, id: str) -> None:
        """Cancels a timer on the stream of the event, unless an earlier attempt on the event has made this call."""
        await self._cancel_timer(id)


class WatchedWriter(Writer[Any]):
    """The writer of a lease for one handler. It takes nothing after an interruption, also while later handlers run."""

    def __init__(self, writer: AsyncWriter, watch: Watch) -> None:
        super().__init__(Stream(writer.stream), writer)
        self._watch = watch

    def _write(self, entry: Entry) -> None:
        self._watch.check()
        super()._write(entry)


class AsyncWatchedWriter(AsyncWriter[Any]):
    """The same for asyncio."""

    def __init__(self, writer: AsyncWriter, watch: Watch) -> None:
        super().__init__(writer.stream, writer._outbox)
        self._writer = writer
        self._watch = watch

    async def _write(self, entry: Entry) -> None:
        self._watch.check()
        await self._writer._write(entry)


class ReadOnlyFlag:
    """Hides `wait`, which would block the event loop."""

    def __init__(self, flag: Flag) -> None:
        self._flag = flag

    def is_set(self) -> bool:
        return self._flag.is_set()
