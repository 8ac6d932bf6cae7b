"""A small HTTP/1.1 client that can read slowly, and begin requests over HTTP/2. It never repeats a request."""

import asyncio
import contextlib
import dataclasses
import socket
from collections.abc import AsyncIterator

# What a request raises if its connection ends, or the server stays silent.
FAILURES = (OSError, EOFError, TimeoutError)
PIECE_BYTES = 64 << 10

HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HEADERS, SETTINGS = 1, 4
END_OF_REQUEST = 5


@dataclasses.dataclass
class Response:
    status: int
    headers: dict[str, str]


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + payload


class Connection:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def send(self, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> Response:
        """Returns when the head of the response has arrived."""
        fields = {"host": "localhost", "content-type": "application/json", "content-length": str(len(body)), **(headers or {})}
        head = f"{method} {path} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        self._writer.write(head.encode() + b"\r\n")

        # In pieces, so that a hundred writers need no copy of a large body each.
        for start in range(0, len(body), 4 * PIECE_BYTES):
            self._writer.write(body[start : start + 4 * PIECE_BYTES])
            await self._writer.drain()

        status, *lines = (await self._reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
        pairs = (line.split(": ", 1) for line in lines)
        return Response(int(status.split(" ")[1]), {name.lower(): value for name, value in pairs})

    async def pieces(self, response: Response) -> AsyncIterator[bytes]:
        if response.headers.get("transfer-encoding") != "chunked":
            async for piece in self._exactly(int(response.headers.get("content-length", 0))):
                yield piece
            return

        while size := int(await self._reader.readuntil(b"\r\n"), 16):
            async for piece in self._exactly(size):
                yield piece
            await self._reader.readexactly(2)
        await self._reader.readexactly(2)

    async def ask(self, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None) -> tuple[Response, bytes]:
        response = await self.send(method, path, body, headers)
        return response, b"".join([piece async for piece in self.pieces(response)])

    async def hold_http2_requests(self, path: str, count: int) -> None:
        """Sends GETs at once, and ignores their responses until the server closes the connection."""
        # HPACK for the method, the scheme, the authority and the path.
        fields = b"\x82\x86\x01\x01x\x04" + bytes([len(path)]) + path.encode()
        requests = (frame(HEADERS, END_OF_REQUEST, 2 * index + 1, fields) for index in range(count))
        self._writer.write(HTTP2_PREFACE + frame(SETTINGS, 0, 0, b"") + b"".join(requests))

        while await self._reader.read(PIECE_BYTES):
            pass

    async def _exactly(self, size: int) -> AsyncIterator[bytes]:
        while size:
            piece = await self._reader.readexactly(min(size, PIECE_BYTES))
            size -= len(piece)
            yield piece


@contextlib.asynccontextmanager
async def connect(port: int, is_slow: bool = False) -> AsyncIterator[Connection]:
    """A slow client has a small buffer, so that the server feels its speed."""
    with socket.socket() as raw:
        raw.setblocking(False)
        if is_slow:
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, PIECE_BYTES)
        await asyncio.get_running_loop().sock_connect(raw, ("127.0.0.1", port))

        reader, writer = await asyncio.open_connection(sock=raw.dup())
    try:
        yield Connection(reader, writer)
    finally:
        writer.transport.abort()


async def ask(port: int, method: str, path: str, body: bytes = b"") -> tuple[Response, bytes]:
    """One request on a new connection."""
    async with connect(port) as connection:
        return await connection.ask(method, path, body)
