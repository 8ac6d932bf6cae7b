"""One connection, and the request that uses it."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from time import monotonic

from . import generation
from .dialer import Endpoint
from .waking import waking

PIECE_BYTES = 256 << 10
# How long an idle connection is kept. Servers and load balancers close it later.
IDLE_SECONDS = 20.0
# After a sleep, a response that has arrived meanwhile gets this time to be read.
WAKE_SECONDS = 0.1


class Lost(Exception):
    """The connection ended before the whole response."""


class TimedOut(Lost):
    """The time for the next part of the response is over."""


class Interrupted(Lost):
    """The client has stopped waiting for a silent connection."""


class Connection:
    """One connection. A request is sent when the response before it is complete."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, endpoint: Endpoint) -> None:
        self.reader, self.writer = reader, writer
        self.endpoint = endpoint
        self.loop = asyncio.get_running_loop()
        self.opened_at = monotonic()
        self.idle_since = 0.0
        self.is_repeatable = True
        """Whether its request is safe to send again."""
        self._seconds = 0.0
        self._deadline: float | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0.0
        self._failure: Lost | None = None
        """Why this client has closed the connection."""
        self._generation = generation.current
        generation.resources.add(self)
        waking.watch(self)
        self._wakes_at_open = self._wakes = waking.count()

    @property
    def has_slept(self) -> bool:
        """Whether it is from before a sleep of the process, in which it may have died without a word."""
        return self._wakes_at_open != waking.count()

    @property
    def is_open(self) -> bool:
        if self._generation != generation.current:
            return False
        closed = self.reader.at_eof() or self.reader.exception() is not None or self.writer.is_closing()
        return not closed and self.loop.time() - self.idle_since < IDLE_SECONDS

    def close(self) -> None:
        # The loop is closed if a program uses a client in several calls of `asyncio.run`.
        if self._generation == generation.current and not self.loop.is_closed():
            self.writer.transport.abort()
            if self._timer:
                self._timer.cancel()

    def close_from_any_thread(self) -> None:
        if self._generation == generation.current:
            self.loop.call_soon_threadsafe(self.close)

    async def read(self, seconds: float, line: bool = False) -> bytes:
        """The next part of the response, or its head. Aborting the connection is cheaper than a task for a timeout."""
        self._seconds = seconds
        deadline = self._deadline = self.loop.time() + seconds
        # One timer serves many reads.
        if self._timer is None or deadline < self._timer_at:
            self._set_timer(deadline)
        try:
            data = await (self.reader.readuntil(b"\r\n\r\n") if line else self.reader.read(PIECE_BYTES))
        except (OSError, EOFError, asyncio.LimitOverrunError) as error:
            is_end = isinstance(error, EOFError)
            raise self._failure or Lost("the server closed the connection" if is_end else reason(error)) from None
        finally:
            self._deadline = None
        if self._failure:
            raise self._failure
        return data

    def wake(self) -> None:
        """After a sleep, a request goes out again on a new connection. One that is unsafe to repeat gets its whole time again."""
        wakes = waking.count()
        if wakes == self._wakes:
            return

        self._wakes = wakes
        if self._deadline is not None:
            self._deadline = self.loop.time() + self._seconds
        if self.is_repeatable:
            self.loop.call_later(WAKE_SECONDS, self._fail, Lost("the process was asleep"))

    def _fail(self, failure: Lost) -> None:
        self._failure = failure
        self.close()

    def _set_timer(self, at: float) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer = self.loop.call_at(at, self._check_deadline)
        self._timer_at = at

    def _check_deadline(self) -> None:
        self._timer = None
        # This timer can fire before the news of a sleep arrives.
        self.wake()
        if self._deadline is None:
            return
        if self._deadline > self._timer_at:
            self._set_timer(self._deadline)
        else:
            self._fail(TimedOut(f"no response within {self._seconds:g} s"))


class Witness(asyncio.Protocol):
    """Takes over an abandoned connection, to tell whether it stays silent."""

    def __init__(self, connection: Connection) -> None:
        self.is_silent = True
        self._connection = connection
        connection.writer.transport.set_protocol(self)

    def data_received(self, data: bytes) -> None:
        self.is_silent = False

    def close(self) -> None:
        self._connection.close()


class Transfer:
    """One request on one connection, which another task can observe and abort."""

    def __init__(self, on_wait: Callable[[], None] | None = None, *, is_copy: bool = False, is_repeatable: bool = True) -> None:
        self.on_wait = on_wait
        """Only a hedged request has it. Called when the wait for a handshake or for the response begins."""
        self.is_copy = is_copy
        self.is_repeatable = is_repeatable
        self.is_aborted = False
        self.began_at = self.sent_at = monotonic()
        self.latency = 0.0
        self.endpoint: Endpoint | None = None
        self.opening: asyncio.Task[Connection] | None = None
        self.connection: Connection | None = None
        """Set when the request is sent."""

    def abort(self) -> None:
        """Makes a request in flight fail with `Lost`."""
        self.is_aborted = True
        if self.connection:
            self.connection.close()
        elif self.opening:
            self.opening.cancel()


def reason(error: BaseException) -> str:
    """The reason of the system, without numbers and addresses."""
    if isinstance(error, ConnectionError) and error.errno:
        return os.strerror(error.errno)
    return getattr(error, "strerror", None) or str(error)
