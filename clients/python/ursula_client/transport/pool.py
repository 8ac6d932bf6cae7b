"""Decides which connection a request gets. aiohttp opens and keeps them, with TLS and through proxies.

aiohttp hands out the connection that has been idle for longest. So this module closes those that do not suit a request before it asks.
"""

from __future__ import annotations

import asyncio
import ssl
from collections import OrderedDict
from contextlib import suppress
from functools import partial
from time import monotonic

import aiohttp
from aiohttp.client_proto import ResponseHandler

from . import generation
from .connection import OPENING, Connection, Interrupted, Transfer, reason
from .resolver import Resolver
from .waking import Pause, waking

CONNECT_SECONDS = 10.0
NEXT_ADDRESS_SECONDS = 0.25
# Each reader needs a connection. Thousands of TLS handshakes at once would share the CPU, and all exceed their time limit.
HANDSHAKES_MAX = 32
# The same for changes. They are short, so most of them get the connection of an earlier one while they wait.
CHANGE_HANDSHAKES_MAX = 4
# Idle connections that are kept. A handshake costs as much as ten requests.
IDLE_MAX = 256
# How long an idle connection is used. Servers and load balancers close it later.
IDLE_SECONDS = 20.0
# A request that gets no copy would wait for its timeout on a dead connection, so it takes only one that has just worked.
PROVEN_SECONDS = 1.0
NO_TIMEOUT = aiohttp.ClientTimeout()


class Unreachable(Exception):
    """No connection was established, so nothing was sent."""


class Untrusted(Exception):
    """The server cannot prove who it is, or does not use TLS. Another attempt would not change that."""


class ProxyRefused(Exception):
    """The proxy for outgoing connections does not let the client through."""


class Lease(aiohttp.connector.Connection):
    def __del__(self, _warnings: object = None) -> None:
        """A program may end in the middle of a response, which is worth no warning."""


class Handshakes:
    """Limits the concurrent handshakes of one kind of requests."""

    def __init__(self, count_max: int) -> None:
        self.permits = asyncio.Semaphore(count_max)
        self.failures = 0
        self.last_failure = ""


class Pool(aiohttp.TCPConnector):
    """The connections of one client in one event loop."""

    def __init__(self, resolver: Resolver) -> None:
        self.idle_max = IDLE_MAX
        self.retired_at = 0.0
        """Connections that were opened before this time get no further request."""
        self._addresses = resolver
        self._home = asyncio.get_running_loop(), generation.current
        self._idle: OrderedDict[ResponseHandler, Connection] = OrderedDict()
        # By method, so that appends do not wait behind thousands of readers. Nor do copies behind their originals.
        self._handshakes: dict[tuple[str, bool], Handshakes] = {}
        super().__init__(
            limit=0, resolver=resolver, use_dns_cache=False, keepalive_timeout=2 * IDLE_SECONDS, happy_eyeballs_delay=NEXT_ADDRESS_SECONDS
        )

    def __del__(self, _warnings: object = None) -> None:
        """A program need not close its client. This runs in any thread."""
        for connection in self._idle.values():
            if not connection.is_inherited:
                with suppress(RuntimeError):
                    connection.loop.call_soon_threadsafe(connection.close)

    @property
    def is_current(self) -> bool:
        return self._home == (asyncio.get_running_loop(), generation.current)

    def limit_idle(self) -> None:
        while len(self._idle) > self.idle_max:
            self._idle.popitem(last=False)[1].close()

    async def lease(self, request: aiohttp.ClientRequest, transfer: Transfer) -> aiohttp.connector.Connection:
        """Begins a transfer on a connection, which returns to the pool at the end of the response."""
        if self._has_idle(transfer):
            lease, connection = await self._take_or_open(request, transfer)
        elif request.is_ssl():
            lease, connection = await self._open_in_turn(request, transfer)
        else:
            lease, connection = await self._open(request, transfer)

        lease.add_callback(partial(self._put_back, lease.protocol, connection, transfer))
        transfer.begin(connection)
        return lease

    def _has_idle(self, transfer: Transfer) -> bool:
        """Closes idle connections until the next one suits a request. None suits a copy."""
        since = monotonic() - (IDLE_SECONDS if transfer.on_wait else PROVEN_SECONDS)
        while self._idle:
            protocol, connection = next(iter(self._idle.items()))
            is_recent = connection.idle_since > since and connection.opened_at > self.retired_at and not connection.has_slept
            if is_recent and protocol.is_connected() and not transfer.is_copy:
                return True
            self._idle.pop(protocol).close()
        return False

    def _put_back(self, protocol: ResponseHandler | None, connection: Connection, transfer: Transfer) -> None:
        transfer.release()
        if protocol is not None and not protocol.should_close:
            connection.idle_since = monotonic()
            self._idle[protocol] = connection
            self.limit_idle()
        else:
            connection.close()

    async def _take_or_open(self, request: aiohttp.ClientRequest, transfer: Transfer) -> tuple[Lease, Connection]:
        """Follows `_has_idle` at once."""
        lease = await self.connect(request, [], NO_TIMEOUT)
        lease.__class__ = Lease
        assert isinstance(lease, Lease) and lease.protocol is not None
        if connection := self._idle.pop(lease.protocol, None):
            return lease, connection

        if not (lease.transport and (peer := lease.transport.get_extra_info("peername"))):
            lease.close()
            raise Unreachable("the server closed the connection")

        self._addresses.note_connected(transfer.endpoint, peer[:2])
        return lease, Connection(lease.transport, peer[:2])

    async def _open_in_turn(self, request: aiohttp.ClientRequest, transfer: Transfer) -> tuple[Lease, Connection]:
        kind = request.method, transfer.is_copy
        if kind not in self._handshakes:
            is_change = request.method != "GET" and not transfer.is_copy
            self._handshakes[kind] = Handshakes(CHANGE_HANDSHAKES_MAX if is_change else HANDSHAKES_MAX)

        handshakes = self._handshakes[kind]
        failures_before = handshakes.failures
        async with handshakes.permits:
            # Otherwise each part of the queue would wait for a silent server again.
            if handshakes.failures > failures_before:
                raise Unreachable(handshakes.last_failure)

            try:
                return await (self._take_or_open if self._has_idle(transfer) else self._open)(request, transfer)
            except Unreachable as error:
                handshakes.failures += 1
                handshakes.last_failure = str(error)
                raise

    async def _open(self, request: aiohttp.ClientRequest, transfer: Transfer) -> tuple[Lease, Connection]:
        async def connect() -> tuple[Lease, Connection]:
            OPENING.set(transfer)
            self._has_idle(transfer)
            try:
                return await self._take_or_open(request, transfer)
            except (aiohttp.ClientError, OSError) as error:
                raise failure_of(error, request) from error

        wakes = waking.count()
        opening = asyncio.create_task(connect())
        transfer.opening = opening
        if transfer.on_wait:
            transfer.on_wait()

        try:
            # `asyncio.wait_for` can ignore that its caller is cancelled, before Python 3.12.
            await Pause().wait(CONNECT_SECONDS, opening)
            if transfer.is_aborted:
                raise Interrupted("the handshake is silent")
            if wakes != waking.count():
                raise Unreachable("the process was asleep")
            if not opening.done():
                raise Unreachable(f"no connection within {CONNECT_SECONDS:g} s")
            return opening.result()
        except BaseException:
            opening.cancel()
            opening.add_done_callback(discard)
            raise
        finally:
            transfer.opening = None


def discard(opening: asyncio.Future[tuple[Lease, Connection]]) -> None:
    """Closes a connection that was established too late."""
    if not opening.cancelled() and not opening.exception():
        lease, connection = opening.result()
        connection.close()
        lease.close()


def failure_of(error: Exception, request: aiohttp.ClientRequest) -> Exception:
    """Why no connection was established."""
    cause = error.__cause__ if isinstance(error, aiohttp.ClientConnectorError) and error.__cause__ else error
    if isinstance(cause, ssl.SSLCertVerificationError):
        return Untrusted(f"its certificate was not accepted: {cause.verify_message}")
    if isinstance(cause, ssl.SSLError) and cause.reason == "WRONG_VERSION_NUMBER":
        return Untrusted("it does not use TLS: begin the URL with http://")
    if request.proxy is None:
        return Unreachable(reason(cause))

    if isinstance(error, aiohttp.ClientHttpProxyError):
        if error.status < 500 and error.status not in (408, 429):
            return refusal(request, error.status)
        return Unreachable(f"the response to CONNECT is {error.status}, through {proxy_of(request)}")
    if isinstance(error, aiohttp.ClientResponseError):
        return ProxyRefused(f"{proxy_of(request)} does not speak HTTP")
    return Unreachable(f"{reason(cause)}, through {proxy_of(request)}")


def refusal(request: aiohttp.ClientRequest, status: int) -> ProxyRefused:
    advice = "check the user and the password in its URL" if status == 407 else "allow the server there, or name it in NO_PROXY"
    return ProxyRefused(f"{proxy_of(request)} refuses with {status}: {advice}")


def proxy_of(request: aiohttp.ClientRequest) -> str:
    assert request.proxy is not None
    return f"the proxy {request.proxy.host}:{request.proxy.port}"
