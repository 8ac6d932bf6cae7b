"""One connection, and the request that uses it: its time limit, and how another task or a sleep ends it."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar
from time import monotonic
from typing import Any, TypeVar

import aiohttp

from . import generation
from .waking import waking

T = TypeVar("T")
Endpoint = tuple[str, int]

# After a sleep, a response that has arrived meanwhile gets this time to be read.
WAKE_SECONDS = 0.1

# The request for which the current task opens a connection.
OPENING: ContextVar[Transfer] = ContextVar("ursula_opening")


class Lost(Exception):
    """The connection ended before the whole response."""


class TimedOut(Lost):
    """The time for the next part of the response is over."""


class Interrupted(Lost):
    """The client has stopped waiting for a silent connection."""


class Connection:
    """What the client knows about a connection of aiohttp."""

    def __init__(self, transport: asyncio.Transport, endpoint: Endpoint) -> None:
        self.transport = transport
        self.endpoint = endpoint
        self.loop = asyncio.get_running_loop()
        self.opened_at = self.idle_since = monotonic()
        self.transfer: Transfer | None = None
        """The request that has it, until the last byte of the response has arrived."""
        self._generation = generation.current
        generation.resources.add(self)
        waking.watch(self)
        self._wakes = waking.count()

    @property
    def has_slept(self) -> bool:
        """Whether it is from before a sleep of the process, in which it may have died without a word."""
        return self._wakes != waking.count()

    @property
    def is_inherited(self) -> bool:
        return self._generation != generation.current

    def close(self) -> None:
        # The loop is closed if a program uses a client in several calls of `asyncio.run`.
        if not self.is_inherited and not self.loop.is_closed():
            # A TLS transport that was closed twice raises this in some versions of Python.
            with suppress(AttributeError):
                self.transport.abort()

    def wake(self) -> None:
        if self.transfer:
            self.transfer.wake()


class Transfer:
    """One request on one connection, which another task can observe and abort."""

    def __init__(self, on_wait: Callable[[], None] | None = None, *, is_copy: bool = False, is_repeatable: bool = True) -> None:
        self.on_wait = on_wait
        """Only a hedged request has it. Called when the wait for a handshake or for the response begins."""
        self.is_copy = is_copy
        self.is_aborted = False
        self.began_at = self.sent_at = monotonic()
        self.latency = 0.0
        self.endpoint: Endpoint | None = None
        self.opening: asyncio.Task[Any] | None = None
        self.connection: Connection | None = None
        """Set when the request is sent."""
        self._is_repeatable = is_repeatable
        self._wakes = 0
        self._seconds = 0.0
        self._deadline: float | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0.0
        self._failure: Lost | None = None
        """Why this client has closed the connection."""

    @property
    def held(self) -> Connection | None:
        """Its connection, unless that is free for other requests."""
        return self.connection if self.connection and self.connection.transfer is self else None

    def begin(self, connection: Connection) -> None:
        connection.transfer = self
        self.connection, self.endpoint = connection, connection.endpoint
        self.sent_at, self._wakes = monotonic(), waking.count()
        if self.on_wait:
            self.on_wait()

    def release(self) -> None:
        if connection := self.held:
            connection.transfer = None
        if self._timer:
            self._timer.cancel()

    async def wait(self, part: Awaitable[T], seconds: float) -> T:
        """The head or the next part of the response. Aborting the connection is cheaper than a task for a timeout."""
        self._seconds = seconds
        deadline = self._deadline = monotonic() + seconds
        # One timer serves many parts.
        if self._timer is None or deadline < self._timer_at:
            self._set_timer(deadline)

        try:
            found = await part
        except (aiohttp.ClientError, aiohttp.http.HttpProcessingError, OSError) as error:
            raise self._failure or Lost(reason(error)) from None
        finally:
            self._deadline = None

        if self._failure:
            raise self._failure
        return found

    def abort(self) -> None:
        """Makes a request in flight fail with `Lost`."""
        self.is_aborted = True
        if self.connection:
            self._fail(Lost("the connection is silent"))
        elif self.opening:
            self.opening.cancel()

    def wake(self) -> None:
        """After a sleep, a request goes out again on a new connection. One that is unsafe to repeat gets its whole time again."""
        wakes = waking.count()
        if wakes == self._wakes:
            return

        self._wakes = wakes
        if self._deadline is not None:
            self._deadline = monotonic() + self._seconds
        if self._is_repeatable:
            asyncio.get_running_loop().call_later(WAKE_SECONDS, self._fail, Lost("the process was asleep"))

    def _fail(self, failure: Lost) -> None:
        if connection := self.held:
            self._failure = failure
            connection.close()

    def _set_timer(self, at: float) -> None:
        if self._timer:
            self._timer.cancel()
        if connection := self.held:
            self._timer, self._timer_at = connection.loop.call_later(at - monotonic(), self._check_deadline), at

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


def reason(error: BaseException) -> str:
    """The reason of the system, without numbers and addresses."""
    if isinstance(error, aiohttp.ServerDisconnectedError):
        return "the server closed the connection"
    if isinstance(error, aiohttp.ClientPayloadError):
        return "the connection ended within the response"
    if isinstance(error, (aiohttp.ClientResponseError, aiohttp.http.HttpProcessingError)):
        return "the response is not HTTP/1.1"
    if isinstance(error, ConnectionError) and error.errno:
        return os.strerror(error.errno)
    return getattr(error, "strerror", None) or str(error)
