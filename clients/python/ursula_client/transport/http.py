"""A small HTTP/1.1 client for asyncio: connections that are reused, TLS, and bodies that are read as they arrive.

It has no retries and knows nothing about streams.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import socket
import ssl
from collections.abc import AsyncIterator, Mapping
from time import monotonic
from urllib.parse import urlsplit

from . import proxies
from .connection import Connection, Interrupted, Lost, Transfer, Witness, reason
from .dialer import Dialer
from .waking import Pause, waking

USER_AGENT = "user-agent: ursula-python"
CONNECT_SECONDS = 10.0
# Each reader needs a connection. Thousands of TLS handshakes at once would share the CPU, and all exceed their time limit.
HANDSHAKES_MAX = 32
# The same for changes. They are short, so most of them get the connection of an earlier one while they wait.
CHANGE_HANDSHAKES_MAX = 4
HEAD_BYTES_MAX = 64 << 10
# Idle connections that are kept. A handshake costs as much as ten requests.
IDLE_MAX = 256
# A request that gets no copy would wait for its timeout on a dead connection, so it takes only one that has just worked.
PROVEN_SECONDS = 1.0


class Unreachable(Exception):
    """No connection was established, so nothing was sent."""


class Untrusted(Exception):
    """The server cannot prove who it is, or does not use TLS. Another attempt would not change that."""


class ProxyRefused(Exception):
    """The proxy for outgoing connections does not let the client through."""


class Chunks:
    """Decodes a chunked body."""

    def __init__(self) -> None:
        self.is_complete = False
        self._rest = b""
        self._left = 0
        """Bytes until the end of the current chunk, with the line end after it."""
        self._in_trailers = False

    def feed(self, data: bytes) -> bytes:
        data = self._rest + data
        at, content = 0, []
        while at < len(data) and not self.is_complete:
            if self._left:
                size = min(self._left, len(data) - at)
                content.append(data[at : at + min(size, max(self._left - 2, 0))])
                self._left -= size
                at += size
                continue
            end = data.find(b"\r\n", at)
            if end < 0:
                if len(data) - at > HEAD_BYTES_MAX:
                    raise Lost("the response has a malformed body")
                break
            line, at = data[at:end], end + 2
            if self._in_trailers:
                self.is_complete = not line
                continue
            try:
                size = int(line.split(b";")[0], 16)
            except ValueError:
                raise Lost("the response has a malformed body") from None
            self._in_trailers = size == 0
            self._left = size + 2 if size else 0
        self._rest = data[at:]
        return b"".join(content)


class Response:
    """The head of a response, and its body as it arrives. Must be read to its end or closed."""

    def __init__(self, client: Http, transfer: Transfer, head: bytes, has_body: bool, seconds: float) -> None:
        start, *lines = head.decode("latin-1").split("\r\n")
        version, _, rest = start.partition(" ")
        if not version.startswith("HTTP/1.") or not rest[:3].isdigit():
            raise Lost("the response is not HTTP/1.1")
        self.status = int(rest[:3])
        self.headers: dict[str, str] = {}
        for line in lines:
            name, colon, value = line.partition(":")
            if colon:
                name, value = name.lower(), value.strip()
                self.headers[name] = f"{self.headers[name]}, {value}" if name in self.headers else value
        length = self.headers.get("content-length", "")
        self._left = int(length) if length.isascii() and length.isdigit() else None
        if not has_body or self.status in (204, 304):
            self._left = 0
        is_chunked = self._left != 0 and self.headers.get("transfer-encoding", "").lower() == "chunked"
        self._chunks = Chunks() if is_chunked else None
        is_kept = version != "HTTP/1.0" and self.headers.get("connection", "").lower() != "close"
        self._is_kept = is_kept and (is_chunked or self._left is not None)
        self._client = client
        self._connection = transfer.connection
        self._body: bytes | None = None
        self.transfer = transfer
        self.seconds = seconds
        self.has_copy = False
        """Whether the request was also sent on another connection."""

    async def pieces(self) -> AsyncIterator[bytes]:
        """The body in parts. The time limit holds for each."""
        try:
            while self._connection and not (self._chunks.is_complete if self._chunks else self._left == 0):
                data = await self._connection.read(self.seconds)
                if not data:
                    if self._chunks or self._left is not None:
                        raise Lost("the connection ended within the response")
                    break
                if self._chunks:
                    data = self._chunks.feed(data)
                elif self._left is not None:
                    self._left = max(self._left - len(data), 0)
                if data:
                    yield data
            if self._connection and self._is_kept:
                self._client.put_back(self._connection)
                self._connection = None
        finally:
            self.close()

    async def read(self) -> bytes:
        """The whole body, also in later calls."""
        if self._body is None:
            self._body = b"".join([piece async for piece in self.pieces()])
        return self._body

    def interrupt(self) -> Witness | None:
        """Makes the wait for the next piece fail. The connection stays open until the caller closes the result."""
        connection = self._connection
        if connection is None or connection.writer.is_closing():
            return None
        self._connection = None
        connection.reader.set_exception(Interrupted("the connection is silent"))
        return Witness(connection)

    def close(self) -> None:
        """Abandons the rest of the body."""
        if self._connection:
            self._connection.close()
            self._connection = None


class Handshakes:
    """Limits the concurrent handshakes of one event loop."""

    def __init__(self, count_max: int) -> None:
        self.loop = asyncio.get_running_loop()
        self.permits = asyncio.Semaphore(count_max)
        self.failures = 0
        self.last_failure = ""


class Http:
    """Sends requests to one server."""

    def __init__(self, base_url: str, tls: ssl.SSLContext | str | None, proxy: str | None) -> None:
        parts = urlsplit(base_url)
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.query or parts.username is not None:
            raise ValueError(f"a server looks like http://127.0.0.1:4437 or https://streams.example.com, not {base_url}")
        self._host = parts.hostname
        self._port = parts.port or (443 if parts.scheme == "https" else 80)
        self._authority = parts.netloc
        self._tls: ssl.SSLContext | None = None
        if parts.scheme == "https":
            self._tls = tls if isinstance(tls, ssl.SSLContext) else ssl.create_default_context(cafile=tls)
        self._proxy = proxies.choose(parts.scheme, self._host, self._port, proxy)
        self._dialer = Dialer(self._proxy.host, self._proxy.port) if self._proxy else Dialer(self._host, self._port)
        self._retired_at = 0.0
        self._idle: list[Connection] = []
        self._idle_max = IDLE_MAX
        # By method, so that appends do not wait behind thousands of readers. Nor do copies behind their originals.
        self._handshakes: dict[tuple[str, bool], Handshakes] = {}

    def without_connections(self) -> Http:
        """A copy for another event loop."""
        other = copy.copy(self)
        other._idle, other._idle_max = [], IDLE_MAX
        other._handshakes = {}
        return other

    async def send(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes = b"",
        seconds: float = 30.0,
        transfer: Transfer | None = None,
    ) -> Response:
        """Sends a request, and returns when the response begins. `seconds` limit each wait for a part of it."""
        # A proxy sees the requests only if they are not encrypted.
        proxy = None if self._tls else self._proxy
        origin = f"http://{self._authority}" if proxy else ""
        lines = [f"{method} {origin}{target} HTTP/1.1", f"host: {self._authority}", *(proxy.headers if proxy else ())]
        if not any(name.lower() == "user-agent" for name in headers):
            # Firewalls refuse requests without one.
            lines.append(USER_AGENT)
        lines += [f"{name}: {value}" for name, value in headers.items()]
        if body or method in ("POST", "PUT", "PATCH"):
            lines.append(f"content-length: {len(body)}")
        head = "\r\n".join((*lines, "", "")).encode("latin-1")
        if head.count(b"\n") != len(lines) + 1:
            raise ValueError("a header contains a line break")
        transfer = transfer or Transfer()
        connection = self._take(transfer) or await self._connect_in_turn(method, transfer)
        connection.is_repeatable = transfer.is_repeatable
        transfer.connection = connection
        transfer.endpoint = connection.endpoint
        transfer.sent_at = monotonic()
        try:
            # An early response arrives while the body is still being sent, so nothing waits for the body.
            connection.writer.write(head + body)
            if transfer.on_wait:
                transfer.on_wait()
            answer = await connection.read(seconds, line=True)
            while answer.startswith(b"HTTP/1.1 1"):
                answer = await connection.read(seconds, line=True)
            response = Response(self, transfer, answer, method != "HEAD", seconds)
            if proxy and response.status == 407:
                raise refusal(proxy, response.status)
            return response
        except BaseException:
            connection.close()
            raise

    def avoid(self, transfer: Transfer) -> None:
        """New connections prefer another address than that of this request."""
        if transfer.endpoint:
            self._dialer.avoid(transfer.endpoint)

    def retire_connections(self, before: float) -> None:
        """Connections that were opened before this time get no further request."""
        self._retired_at = max(self._retired_at, before)

    def fail_over(self, failed: Transfer) -> None:
        """The next request uses a new connection, if possible to another address."""
        self.avoid(failed)
        self.retire_connections(monotonic())

    def put_back(self, connection: Connection) -> None:
        """Keeps a connection whose response is complete."""
        connection.idle_since = connection.loop.time()
        self._idle.append(connection)
        while self._idle and (len(self._idle) > self._idle_max or not self._idle[0].is_open):
            self._idle.pop(0).close()

    def close(self) -> None:
        """Closes idle connections. From now on, others are not kept."""
        self._idle_max = 0
        while self._idle:
            self._idle.pop().close()

    def __del__(self) -> None:
        # Runs in any thread.
        for connection in getattr(self, "_idle", []):
            with contextlib.suppress(RuntimeError):
                connection.close_from_any_thread()

    def _take(self, transfer: Transfer) -> Connection | None:
        if transfer.is_copy:
            return None

        loop = asyncio.get_running_loop()
        while self._idle:
            latest = self._idle[-1]
            if latest.loop is loop and latest.is_open and latest.opened_at > self._retired_at and not latest.has_slept:
                is_safe = transfer.on_wait or loop.time() - latest.idle_since < PROVEN_SECONDS
                return self._idle.pop() if is_safe else None
            self._idle.pop().close()
        return None

    async def _connect_in_turn(self, method: str, transfer: Transfer) -> Connection:
        if not self._tls:
            return await self._connect(transfer)
        kind = method, transfer.is_copy
        handshakes = self._handshakes.get(kind)
        if handshakes is None or handshakes.loop is not asyncio.get_running_loop():
            is_change = method != "GET" and not transfer.is_copy
            handshakes = self._handshakes[kind] = Handshakes(CHANGE_HANDSHAKES_MAX if is_change else HANDSHAKES_MAX)
        failures_before = handshakes.failures
        async with handshakes.permits:
            # Otherwise each part of the queue would wait for a silent server again.
            if handshakes.failures > failures_before:
                raise Unreachable(handshakes.last_failure)
            try:
                return self._take(transfer) or await self._connect(transfer)
            except Unreachable as error:
                handshakes.failures += 1
                handshakes.last_failure = str(error)
                raise

    async def _connect(self, transfer: Transfer) -> Connection:
        try:
            return await self._open_in_time(transfer)
        except TimeoutError:
            raise Unreachable(f"no connection within {CONNECT_SECONDS:g} s") from None
        except OSError as error:
            if isinstance(error, ssl.SSLCertVerificationError):
                raise Untrusted(f"its certificate was not accepted: {error.verify_message}") from error
            if isinstance(error, ssl.SSLError) and error.reason == "WRONG_VERSION_NUMBER":
                raise Untrusted("it does not use TLS: begin the URL with http://") from error
            through = f", through the proxy {self._proxy.host}:{self._proxy.port}" if self._proxy else ""
            raise Unreachable(reason(error) + through) from error

    async def _open_in_time(self, transfer: Transfer) -> Connection:
        wakes = waking.count()
        opening = transfer.opening = asyncio.create_task(self._open(transfer))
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
                raise TimeoutError
            return opening.result()
        except BaseException:
            opening.cancel()
            opening.add_done_callback(discard)
            raise

    async def _open(self, transfer: Transfer) -> Connection:
        proxy = self._proxy
        connected, endpoint = await self._dialer.dial()
        transfer.endpoint = endpoint
        try:
            if proxy and self._tls:
                await tunnel(connected, proxy, f"[{self._host}]:{self._port}" if ":" in self._host else f"{self._host}:{self._port}")
        except BaseException:
            connected.close()
            raise
        name = self._host if self._tls else None
        ends = await asyncio.open_connection(sock=connected, ssl=self._tls, server_hostname=name, limit=HEAD_BYTES_MAX)
        return Connection(*ends, endpoint)


async def tunnel(connected: socket.socket, proxy: proxies.Proxy, authority: str) -> None:
    """Makes a proxy connect to the server. With TLS the client speaks first, so nothing follows the response of the proxy."""
    loop = asyncio.get_running_loop()
    lines = [f"CONNECT {authority} HTTP/1.1", f"host: {authority}", USER_AGENT, *proxy.headers, "", ""]
    await loop.sock_sendall(connected, "\r\n".join(lines).encode("latin-1"))
    head = b""
    while b"\r\n\r\n" not in head:
        piece = await loop.sock_recv(connected, HEAD_BYTES_MAX)
        head += piece
        if not piece or len(head) > HEAD_BYTES_MAX:
            raise OSError("no response to CONNECT")
    if not (head.startswith(b"HTTP/1.") and head[9:12].isdigit()):
        raise ProxyRefused(f"the proxy {proxy.host}:{proxy.port} does not speak HTTP")
    status = int(head[9:12])
    if status >= 500 or status in (408, 429):
        raise OSError(f"the response to CONNECT is {status}")
    if status >= 300:
        raise refusal(proxy, status)


def refusal(proxy: proxies.Proxy, status: int) -> ProxyRefused:
    advice = "check the user and the password in its URL" if status == 407 else "allow the server there, or name it in NO_PROXY"
    return ProxyRefused(f"the proxy {proxy.host}:{proxy.port} refuses with {status}: {advice}")


def discard(opening: asyncio.Future[Connection]) -> None:
    """Closes a connection that was established too late."""
    if not opening.cancelled() and not opening.exception():
        opening.result().close()
