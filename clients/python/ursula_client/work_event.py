"""The events that the handlers of workers receive, for threads and for asyncio."""

from __future__ import annotations

import inspect
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .aio_writer import AsyncWriter
from .read.events import T
from .sync_stream import Stream, Writer
from .transport.encoding import MISSING
from .transport.media import JSON
from .transport.portal import portal
from .work.event import LeasedEvent
from .work.interrupts import Watch
from .work.options import Flag, discard
from .work.steps import check_has_run
from .write.outbox import Entry
from .write.settings import StreamOptions
from .write.timers import TimerOptions

if TYPE_CHECKING:
    from typing_extensions import Unpack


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
