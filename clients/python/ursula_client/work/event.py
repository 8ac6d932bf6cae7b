"""The events that handlers receive."""

from __future__ import annotations

import threading
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, fields
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from ..aio_stream import AsyncStream, AsyncWriter
from ..encoding import JSON
from ..errors import unsupported_by_gateway
from ..events import Event, T
from ..portal import portal
from ..settings import StreamOptions
from ..sync_stream import Stream, Writer
from ..timers import TimerOptions, cancellation
from .options import Flag
from .timer_keys import TimerKeys
from .writers import Writers

if TYPE_CHECKING:
    from typing_extensions import Unpack

values_of = attrgetter(*(field.name for field in fields(Event)))


@dataclass(slots=True, frozen=True)
class Delivery:
    """What an event knows about its lease."""

    attempt: int | None
    loss: threading.Event
    writers: Writers
    open_stream: Callable[..., AsyncStream]
    timer_keys: TimerKeys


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
        if self._delivery.attempt is None:
            raise unsupported_by_gateway("event.attempt")
        return self._delivery.attempt

    def _writer(self, name: str, content_type: str, settings: StreamOptions) -> AsyncWriter:
        stream = self._delivery.open_stream(name, content_type, **settings)
        return self._delivery.writers.get(stream)

    def _set_timer(self, id: str, options: TimerOptions) -> Coroutine[Any, Any, None]:
        stream = self._delivery.open_stream(self.stream)
        key = self._delivery.timer_keys.next("set", id)
        return self._delivery.writers.change_timer(stream, stream._timer_setting(id, options, key))

    def _cancel_timer(self, id: str) -> Coroutine[Any, Any, None]:
        stream = self._delivery.open_stream(self.stream)
        key = self._delivery.timer_keys.next("cancel", id)
        return self._delivery.writers.change_timer(stream, cancellation(id, key))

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
        """Set when the lease is lost. Another worker may have the event by then, so the handler should return."""
        return self._delivery.loss

    def writer(self, name: str, content_type: str = JSON, **settings: Unpack[StreamOptions]) -> Writer:
        """The writer of the lease for a stream. It is flushed before the event is done, and ends with the lease."""
        writer = self._writer(name, content_type, settings)
        return Writer(Stream(writer.stream), writer)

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
        """Set when the lease is lost, for code that the cancellation of the handler does not reach."""
        return ReadOnlyFlag(self._delivery.loss)

    def writer(self, name: str, content_type: str = JSON, **settings: Unpack[StreamOptions]) -> AsyncWriter:
        """The writer of the lease for a stream. It is flushed before the event is done, and ends with the lease."""
        return self._writer(name, content_type, settings)

    async def set_timer(self, id: str, **options: Unpack[TimerOptions]) -> None:
        """Sets a timer on the stream of the event, unless an earlier attempt on the event has made this call."""
        await self._set_timer(id, options)

    async def cancel_timer(self, id: str) -> None:
        """Cancels a timer on the stream of the event, unless an earlier attempt on the event has made this call."""
        await self._cancel_timer(id)


class ReadOnlyFlag:
    """Hides `wait`, which would block the event loop."""

    def __init__(self, flag: Flag) -> None:
        self._flag = flag

    def is_set(self) -> bool:
        return self._flag.is_set()
