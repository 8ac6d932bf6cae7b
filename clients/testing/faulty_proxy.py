#!/usr/bin/env python3
"""An HTTP proxy in front of one server that injects scripted faults, for tests of client libraries.

usage: faulty_proxy.py --server http://127.0.0.1:PORT [--prefix /PATH]

The first line of output is the base URL of the proxy. README.md describes the faults. Serves loopback only, and needs
nothing but the standard library.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import re
import sys
import time
from collections import Counter, deque
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

FAULTS: dict[str, dict[str, type]] = {
    "drop-before": {},
    "drop-after": {},
    "status": {"status": int, "headers": dict, "body": object},
    "status-after": {"status": int, "headers": dict, "body": object},
    "redirect": {"status": int, "headers": dict},
    "cut": {"bytes": int},
    "slow": {"bytes": int, "delay_ms": int},
    "delay": {"delay_ms": int},
    "duplicate": {"delay_ms": int, "hold": bool},
    "hang": {},
    "hang-before": {},
}
FIELDS = {"method": str, "path": str, "fault": str, "times": int, "skip": int}
REQUIRED = {
    "status": ["status"],
    "status-after": ["status"],
    "redirect": ["status"],
    "cut": ["bytes"],
    "slow": ["bytes", "delay_ms"],
    "delay": ["delay_ms"],
}

# The log keeps this many requests.
REQUESTS_MAX = 1000
HEAD_BYTES_MAX = 256 << 10
PIECE_BYTES = 64 << 10
# Headers of one connection, which the proxy does not pass on.
HOP_BY_HOP = {"connection", "keep-alive", "transfer-encoding", "content-length", "expect", "te", "upgrade"}


class Malformed(Exception):
    """What a client or the server sent is not what the proxy can pass on."""


@dataclass
class Message:
    """A request or a response."""

    start: str
    headers: list[tuple[str, str]]
    body: bytes = b""

    def get(self, name: str) -> str | None:
        return next((value for key, value in self.headers if key.lower() == name), None)

    def head(self, *more: tuple[str, str]) -> bytes:
        passed = [(name, value) for name, value in self.headers if name.lower() not in HOP_BY_HOP]
        lines = [self.start, *(f"{name}: {value}" for name, value in [*passed, *more]), "", ""]
        return "\r\n".join(lines).encode("latin-1")


@dataclass
class Fault:
    """An element of the script."""

    given: dict[str, Any]
    skip: int
    times: int

    @staticmethod
    def parse(given: Any) -> Fault:
        if not isinstance(given, dict):
            raise Malformed("each fault is an object")
        kind = given.get("fault")
        if kind not in FAULTS:
            raise Malformed(f"fault is one of {', '.join(FAULTS)}, not {kind!r}")
        fields = {**FIELDS, **FAULTS[kind]}
        for name, value in given.items():
            if name not in fields:
                raise Malformed(f"{kind} has no field {name!r}: it has {', '.join(fields)}")
            if not isinstance(value, fields[name]) or isinstance(value, bool) and fields[name] is int:
                raise Malformed(f"{name} has the wrong type")
            if isinstance(value, int) and value < 0:
                raise Malformed(f"{name} is negative")
        for name in REQUIRED.get(kind, []):
            if name not in given:
                raise Malformed(f"{kind} needs {name!r}")
        if kind == "slow" and given["bytes"] == 0:
            raise Malformed("slow needs at least one byte at a time")
        try:
            re.compile(given.get("path", ""))
        except re.error as error:
            raise Malformed(f"path is not a regular expression: {error}") from None
        return Fault(given, given.get("skip", 0), given.get("times", 1))

    def matches(self, method: str, path: str) -> bool:
        return self.given.get("method", method) == method and re.search(self.given.get("path", ""), path) is not None

    def left(self) -> dict[str, Any]:
        return {**self.given, "times": self.times, **({"skip": self.skip} if self.skip else {})}


@dataclass
class State:
    """The script, and what happened."""

    server: tuple[str, int]
    prefix: str = ""
    script: list[Fault] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)
    requests: deque[dict[str, Any]] = field(default_factory=lambda: deque(maxlen=REQUESTS_MAX))
    script_replaced: asyncio.Event = field(default_factory=asyncio.Event)
    connections: int = 0
    silent_up_to: int = 0
    """The number of the last connection that is silent."""

    def take(self, method: str, path: str) -> dict[str, Any]:
        """The fault for a request. Only the first element that matches is changed."""
        fault = next((fault for fault in self.script if fault.matches(method, path)), None)
        if fault is None:
            return {}
        if fault.skip:
            fault.skip -= 1
            return {}
        fault.times -= 1
        if fault.times <= 0:
            self.script.remove(fault)
        self.counts[fault.given["fault"]] += 1
        return fault.given


class Connection(asyncio.StreamReaderProtocol):
    """A connection of a client. When the client closes it, work for it ends, such as a long poll."""

    def __init__(self, state: State) -> None:
        super().__init__(asyncio.StreamReader(limit=HEAD_BYTES_MAX), self.connected)
        self.state = state
        self.work: asyncio.Task[None] | None = None

    def connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.work = asyncio.ensure_future(Client(self.state, reader, writer).serve())

    def eof_received(self) -> bool:
        super().eof_received()
        return False

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        if self.work:
            self.work.cancel()


class Client:
    """Serves the requests of one connection in turn, with one connection to the server."""

    def __init__(self, state: State, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.state, self.reader, self.writer = state, reader, writer
        self.upstream: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        state.connections += 1
        self.number = state.connections
        self.method = ""

    async def serve(self) -> None:
        try:
            while (request := await read_request(self.reader, self.writer)) and await self.respond(request):
                await self.writer.drain()
        except (OSError, EOFError, Malformed, asyncio.LimitOverrunError):
            pass  # Errors of either connection end both, as a broken network does.
        finally:
            self.writer.close()
            self.disconnect()

    async def hang_if_silent(self) -> None:
        if self.number <= self.state.silent_up_to:
            self.state.counts["silent"] += 1
            await asyncio.Event().wait()

    def disconnect(self) -> None:
        if self.upstream:
            self.upstream[1].close()
            self.upstream = None

    async def respond(self, request: Message) -> bool:
        """Whether the connection stays open."""
        method, path, version = request.start.split(" ", 2)
        self.method = method
        if path in ("/_faults", "/_server", "/_silence"):
            return self.control(method, path, request.body)
        await self.hang_if_silent()
        if not path.startswith(f"{self.state.prefix}/"):
            return self.answer(404, "<h1>Not Found</h1>", {"content-type": "text/html"})
        path = path.removeprefix(self.state.prefix)
        request.start = f"{method} {path} {version}"
        fault = self.state.take(method, path)
        script_replaced = self.state.script_replaced
        kind = fault.get("fault")
        note: dict[str, Any] = {"ms": int(time.monotonic() * 1000), "method": method, "path": path, "fault": kind}
        note["headers"] = {name.lower(): value for name, value in request.headers}
        note["connection"] = self.number
        self.state.counts["requests"] += 1
        self.state.requests.append(note)
        if kind == "delay":
            await self.delay(request, fault["delay_ms"] / 1000)
        if kind in ("duplicate", "drop-after", "status-after", "hang"):
            await self.discard(request)
        if fault.get("hold"):
            self.state.counts["held"] += 1
            await script_replaced.wait()
        if kind == "duplicate":
            await asyncio.sleep(fault.get("delay_ms", 0) / 1000)
        if kind in ("hang", "hang-before"):
            await asyncio.Event().wait()
        if kind in ("drop-before", "drop-after"):
            return False
        if kind in ("status", "status-after"):
            note["status"] = fault["status"]
            return self.answer(fault["status"], fault.get("body", ""), fault.get("headers", {}))
        if kind == "redirect":
            note["status"] = fault["status"]
            host, port = self.state.server
            return self.answer(fault["status"], "", {"location": f"http://{host}:{port}{path}", **fault.get("headers", {})})
        return await self.forward(request, note, fault)

    async def delay(self, request: Message, seconds: float) -> None:
        """Waits. If the client leaves meanwhile, its request still arrives, as one that is under way does."""
        waiting = asyncio.ensure_future(asyncio.sleep(seconds))
        try:
            await asyncio.shield(waiting)
        except asyncio.CancelledError:
            await waiting
            await self.discard(request)
            raise

    def control(self, method: str, path: str, body: bytes) -> bool:
        """Sets or returns the script, sets the server, or silences the open connections."""
        try:
            if (method, path) == ("PUT", "/_server"):
                self.state.server = address(body.decode().strip())
            elif (method, path) == ("PUT", "/_silence"):
                self.state.silent_up_to = self.state.connections
            elif method == "PUT":
                script = json.loads(body)
                if not isinstance(script, list):
                    raise Malformed("the script is a list of faults")
                self.state.script = [Fault.parse(fault) for fault in script]
                self.state.counts.clear()
                self.state.requests.clear()
                self.state.script_replaced.set()
                self.state.script_replaced = asyncio.Event()
            elif method != "GET":
                raise Malformed("use GET or PUT")
        except (Malformed, ValueError) as error:
            return self.answer(400, {"error": str(error)}, {})
        left = [fault.left() for fault in self.state.script]
        return self.answer(200, {"left": left, "counts": self.state.counts, "requests": list(self.state.requests)}, {})

    def answer(self, status: int, body: Any, headers: dict[str, str]) -> bool:
        content = body.encode() if isinstance(body, str) else json.dumps(body).encode()
        message = Message(f"HTTP/1.1 {status} Scripted", list(headers.items()))
        if not isinstance(body, str) and message.get("content-type") is None:
            message.headers.append(("content-type", "application/json"))
        length = [] if status in (204, 304) else [("content-length", str(len(content)))]
        self.writer.write(message.head(*length) + (content if length and self.method != "HEAD" else b""))
        return True

    async def send(self, request: Message) -> tuple[Message, AsyncIterator[bytes]]:
        """Sends a request to the server. Returns the head of the response, and its body in pieces."""
        if self.upstream and (self.upstream[0].at_eof() or self.upstream[0].exception()):
            self.disconnect()
        if not self.upstream:
            self.upstream = await asyncio.open_connection(*self.state.server, limit=HEAD_BYTES_MAX)
        reader, writer = self.upstream
        length = [("content-length", str(len(request.body)))] if request.body or request.start[0] == "P" else []
        writer.write(request.head(*length) + request.body)
        await writer.drain()
        response = await read_head(reader)
        while response and response.start.split(" ")[1] == "100":
            response = await read_head(reader)
        if not response:
            raise Malformed("the server closed the connection")
        return response, self.body_of(request, response, reader)

    async def body_of(self, request: Message, response: Message, reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
        if has_body(request, response):
            async for piece in read_body(reader, response, until_end=True):
                yield piece
        if (response.get("connection") or "").lower() == "close":
            self.disconnect()

    async def discard(self, request: Message) -> None:
        """Forwards a request, and reads its response. An event stream has no end, so only its head is read."""
        response, body = await self.send(request)
        self.state.counts["forwarded"] += 1
        if (response.get("content-type") or "").startswith("text/event-stream"):
            self.disconnect()
            return
        async for _ in body:
            pass

    async def forward(self, request: Message, note: dict[str, Any], fault: dict[str, Any]) -> bool:
        response, body = await self.send(request)
        note["status"] = int(response.start.split(" ")[1])
        self.state.counts["forwarded"] += 1
        await self.hang_if_silent()
        length = response.get("content-length")
        framing = ("content-length", length) if length else ("transfer-encoding", "chunked")
        if not has_body(request, response):
            self.writer.write(response.head(*([framing] if length else [])))
            return True
        self.writer.write(response.head(framing))
        left = fault["bytes"] if fault.get("fault") == "cut" else sys.maxsize
        step = fault["bytes"] if fault.get("fault") == "slow" else PIECE_BYTES
        async for whole in body:
            await self.hang_if_silent()
            for start in range(0, len(whole), step):
                piece = whole[start : start + step][:left]
                left -= len(piece)
                if piece:
                    self.writer.write(piece if length else b"%x\r\n%b\r\n" % (len(piece), piece))
                    await self.writer.drain()
                if left == 0:
                    return False
                if fault.get("fault") == "slow":
                    await asyncio.sleep(fault["delay_ms"] / 1000)
        if not length:
            await self.hang_if_silent()
            self.writer.write(b"0\r\n\r\n")
        return True


def has_body(request: Message, response: Message) -> bool:
    return not request.start.startswith("HEAD ") and response.start.split(" ")[1] not in ("204", "304")


async def read_head(reader: asyncio.StreamReader) -> Message | None:
    """The first line and the headers, or nothing at the end of the connection."""
    try:
        head = await reader.readuntil(b"\r\n\r\n")
    except asyncio.IncompleteReadError as error:
        if error.partial:
            raise
        return None
    start, *lines = head.decode("latin-1")[:-4].split("\r\n")
    headers = [line.partition(":") for line in lines]
    if start.count(" ") < 2:
        raise Malformed(start)
    return Message(start, [(name, value.strip()) for name, _, value in headers])


async def read_request(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> Message | None:
    request = await read_head(reader)
    if request:
        if (request.get("expect") or "").lower() == "100-continue":
            writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        request.body = b"".join([piece async for piece in read_body(reader, request, until_end=False)])
    return request


async def read_body(reader: asyncio.StreamReader, message: Message, until_end: bool) -> AsyncIterator[bytes]:
    """The body in pieces, as they arrive. Without a length it is empty, or lasts `until_end` of the connection."""
    length = message.get("content-length")
    if (message.get("transfer-encoding") or "").lower() == "chunked":
        while size := int((await reader.readuntil(b"\r\n")).split(b";")[0], 16):
            async for piece in read_exactly(reader, size):
                yield piece
            await reader.readexactly(2)
        while await reader.readuntil(b"\r\n") != b"\r\n":
            pass
    elif length is not None:
        async for piece in read_exactly(reader, int(length)):
            yield piece
    elif until_end:
        while piece := await reader.read(PIECE_BYTES):
            yield piece


async def read_exactly(reader: asyncio.StreamReader, size: int) -> AsyncIterator[bytes]:
    while size:
        piece = await reader.read(min(size, PIECE_BYTES))
        if not piece:
            raise EOFError
        size -= len(piece)
        yield piece


def address(url: str) -> tuple[str, int]:
    parts = urlsplit(url)
    if parts.scheme != "http" or not parts.hostname or parts.path not in ("", "/"):
        raise Malformed(f"a server looks like http://127.0.0.1:4437, not {url}")
    return parts.hostname, parts.port or 80


async def main() -> None:
    parser = argparse.ArgumentParser(description="Proxy with scripted faults")
    parser.add_argument("--server", required=True, help="base URL of the server, such as http://127.0.0.1:4437")
    parser.add_argument("--prefix", default="", help="path below which the server is served, such as /streams")
    arguments = parser.parse_args()
    state = State(address(arguments.server), arguments.prefix)
    server = await asyncio.get_running_loop().create_server(lambda: Connection(state), "127.0.0.1", 0)
    print(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        try:
            asyncio.run(main())
        except Malformed as wrong:
            sys.exit(str(wrong))
