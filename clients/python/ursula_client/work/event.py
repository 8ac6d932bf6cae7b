"""What the event of a handler knows about its lease. `work_event.py` has the methods for programs."""

from __future__ import annotations

import threading
from collections.abc import Callable, Coroutine
from contextlib import nullcontext
from dataclasses import dataclass, fields
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from ..read.events import Event, T
from ..write.settings import StreamOptions
from ..write.timers import Request, TimerOptions, cancellation
from .interrupts import Watch
from .steps import Steps
from .timer_keys import TimerKeys
from .writers import Writers

if TYPE_CHECKING:
    from ..aio_stream import AsyncStream, AsyncWriter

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
