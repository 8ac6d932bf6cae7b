"""Sends one request with aiohttp, and reads its body as it arrives. It has no retries and knows nothing about streams.

It uses no `ClientSession`: that repeats some requests by itself, hides the connection until the response begins, and warns unless the
program closes it.
"""

from __future__ import annotations

import asyncio
import copy
import io
import ssl
from collections.abc import AsyncIterator, Mapping
from time import monotonic
from urllib.parse import urlsplit

import aiohttp
from yarl import URL

from . import proxies
from .connection import Interrupted, Transfer
from .pool import Pool, refusal
from .resolver import Resolver

# Firewalls refuse requests without one.
USER_AGENT = {"user-agent": "ursula-python"}
NO_AUTO_HEADERS = ("accept", "accept-encoding", "content-type")
HEAD_BYTES_MAX = 64 << 10
# aiohttp warns of a longer body, unless that is a file.
PLAIN_BODY_BYTES_MAX = 1 << 20


class Head(aiohttp.ClientResponse):
    def __del__(self, _warnings: object = None) -> None:
        """Only `Response.close` closes it: the garbage collector also runs in other threads, and in forked children."""


class Response:
    """The head of a response, and its body as it arrives. Must be read to its end or closed."""

    def __init__(self, head: aiohttp.ClientResponse, transfer: Transfer, seconds: float) -> None:
        self.status = head.status
        self.headers = {name.lower(): value for name, value in head.headers.items()}
        self.transfer = transfer
        self.seconds = seconds
        self.has_copy = False
        """Whether the request was also sent on another connection."""
        self._head = head
        self._body: bytes | None = None
        self._has_witness = False

    async def pieces(self) -> AsyncIterator[bytes]:
        """The body in parts. The time limit holds for each."""
        content = self._head.content
        try:
            while piece := await self.transfer.wait(content.readany(), self.seconds):
                yield piece
        finally:
            self.close()

    async def read(self) -> bytes:
        """The whole body, also in later calls."""
        if self._body is None:
            self._body = b"".join([piece async for piece in self.pieces()])
        return self._body

    def interrupt(self) -> Witness | None:
        """Makes the wait for the next piece fail. The connection stays open until the caller closes the result."""
        if self._has_witness or not self.transfer.held or self._head.content.exception():
            return None

        self._has_witness = True
        self._head.content.set_exception(Interrupted("the connection is silent"))
        return Witness(self._head, self.transfer)

    def close(self) -> None:
        """Abandons the rest of the body."""
        if not self._has_witness:
            abandon(self._head, self.transfer)


class Witness:
    """Takes over an abandoned response, to tell whether it stays silent."""

    def __init__(self, head: aiohttp.ClientResponse, transfer: Transfer) -> None:
        self._head, self._transfer = head, transfer
        self._bytes = head.content.total_bytes

    @property
    def is_silent(self) -> bool:
        return self._head.content.total_bytes == self._bytes

    def close(self) -> None:
        abandon(self._head, self._transfer)


def abandon(owner: aiohttp.ClientResponse | aiohttp.connector.Connection, transfer: Transfer) -> None:
    """Aborts the connection of an unfinished request. aiohttp alone would wait until the other end has taken all bytes."""
    connection = transfer.held
    if connection and not connection.is_inherited and not connection.loop.is_closed():
        connection.close()
        owner.close()


class Http:
    """Sends requests to one server."""

    def __init__(self, base_url: str, tls: ssl.SSLContext | str | None, proxy: str | None) -> None:
        parts = urlsplit(base_url)
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.query or parts.username is not None:
            raise ValueError(f"a server looks like http://127.0.0.1:4437 or https://streams.example.com, not {base_url}")

        self._origin = str(URL(base_url).origin())
        self._tls: ssl.SSLContext | None = None
        if parts.scheme == "https":
            self._tls = tls if isinstance(tls, ssl.SSLContext) else ssl.create_default_context(cafile=tls)

        chosen = proxies.choose(parts.scheme, parts.hostname, parts.port or (443 if self._tls else 80), proxy)
        self._proxy = URL.build(scheme="http", host=chosen.host, port=chosen.port) if chosen else None
        self._proxy_headers = {**USER_AGENT, **chosen.headers} if chosen else USER_AGENT
        # A proxy sees the requests only if they are not encrypted.
        self._headers = USER_AGENT if self._tls else self._proxy_headers
        self._resolver = Resolver()
        self._pool: Pool | None = None
        self._is_closed = False

    def without_connections(self) -> Http:
        """A copy for another event loop."""
        other = copy.copy(self)
        other._pool, other._is_closed = None, False
        return other

    async def send(self, method: str, target: str, headers: Mapping[str, str], body: bytes, seconds: float, transfer: Transfer) -> Response:
        """Sends a request, and returns when the response begins. `seconds` limit each wait for a part of it."""
        request = aiohttp.ClientRequest(
            method,
            URL(self._origin + target, encoded=True),
            headers={**self._headers, **headers},
            skip_auto_headers=NO_AUTO_HEADERS,
            data=io.BytesIO(body) if len(body) > PLAIN_BODY_BYTES_MAX else body or None,
            loop=asyncio.get_running_loop(),
            response_class=Head,
            ssl=self._tls or True,
            proxy=self._proxy,
            proxy_headers=self._proxy_headers,
        )

        lease = await self._current_pool().lease(request, transfer)
        try:
            response = Response(await transfer.wait(exchange(request, lease), seconds), transfer, seconds)
            if response.status == 407 and self._proxy and not self._tls:
                raise refusal(request, response.status)
            return response
        except BaseException:
            abandon(request.response or lease, transfer)
            raise

    def avoid(self, transfer: Transfer) -> None:
        """New connections prefer another address than that of this request."""
        if transfer.endpoint:
            self._resolver.avoid(transfer.endpoint)

    def retire_connections(self, before: float) -> None:
        """Connections that were opened before this time get no further request."""
        if self._pool:
            self._pool.retired_at = max(self._pool.retired_at, before)

    def fail_over(self, failed: Transfer) -> None:
        """The next request uses a new connection, if possible to another address."""
        self.avoid(failed)
        self.retire_connections(monotonic())

    def close(self) -> None:
        """Closes idle connections. From now on, others are not kept."""
        self._is_closed = True
        if self._pool:
            self._pool.idle_max = 0
            self._pool.limit_idle()

    def _current_pool(self) -> Pool:
        pool = self._pool
        if pool is None or not pool.is_current:
            pool = self._pool = Pool(self._resolver)
        if self._is_closed:
            pool.idle_max = 0
        return pool


async def exchange(request: aiohttp.ClientRequest, lease: aiohttp.connector.Connection) -> aiohttp.ClientResponse:
    assert lease.protocol is not None
    lease.protocol.set_response_params(
        skip_payload=request.method == "HEAD",
        read_until_eof=True,
        auto_decompress=False,
        max_line_size=HEAD_BYTES_MAX,
        max_field_size=HEAD_BYTES_MAX,
    )
    head = await request.send(lease)
    return await head.start(lease)
