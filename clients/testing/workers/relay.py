"""The faulty proxy inside the process of the scenarios. It also holds messages back."""

import asyncio
import json
import re
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Any

from faulty_proxy import Client, Connection, Fault, Message, State, address

from .api import status_of
from .waiting import until

ALWAYS = 1_000_000
SUBSCRIPTIONS = "/__ds/subscriptions/"


@dataclass
class Exchange:
    """A request and its response. Only the routes of subscriptions have `body` and `answer`."""

    line: str
    request: Message
    body: Any = None
    status: int | None = None
    answer: Any = None
    is_over: bool = False


@dataclass
class Gate:
    """Holds back matching requests, or their responses, until it is opened."""

    pattern: str
    is_for_responses: bool
    times: int
    held: int = 0
    opened: asyncio.Event = field(default_factory=asyncio.Event)

    async def reached(self) -> None:
        await until(f"a request like {self.pattern}", lambda: self.held)

    def open(self) -> None:
        self.opened.set()


class Relay:
    """Stands between workers and a server. Patterns are searched for in `METHOD PATH`."""

    def __init__(self, server: str, note: Callable[[str], None]) -> None:
        self.state = State(address(server))
        self.note = note
        self.exchanges: list[Exchange] = []
        self.gates: list[Gate] = []

    async def listen(self) -> asyncio.Server:
        return await asyncio.get_running_loop().create_server(lambda: RelayConnection(self), "127.0.0.1", 0)

    def seen(self, pattern: str, status: int | None = None) -> list[Exchange]:
        return [each for each in self.exchanges if re.search(pattern, each.line) and status in (None, each.status)]

    def in_flight(self, pattern: str) -> int:
        return sum(not each.is_over for each in self.seen(pattern))

    def hold(self, pattern: str, responses: bool = False, times: int = ALWAYS) -> Gate:
        self.gates.append(Gate(pattern, responses, times))
        return self.gates[-1]

    def inject(self, fault: str, path: str, times: int = 1, **fields: Any) -> None:
        """Adds a fault of the faulty proxy."""
        self.state.script.append(Fault.parse({"fault": fault, "path": path, "times": times, **fields}))

    def heal(self) -> None:
        self.state.script.clear()

    def claim_of(self, stream: str) -> Any:
        """The latest claim that has this stream."""
        claims = []
        for exchange in self.seen("/claim$", 200):
            claims += [exchange.answer, *exchange.answer.get("further", [])]
        return next(claim for claim in reversed(claims) if any(link["path"] == stream for link in claim["streams"]))

    async def pass_gates(self, line: str, is_response: bool) -> None:
        for gate in self.gates:
            if gate.is_for_responses == is_response and gate.held < gate.times and re.search(gate.pattern, line):
                gate.held += 1
                await gate.opened.wait()


class RelayConnection(Connection):
    def __init__(self, relay: Relay) -> None:
        super().__init__(relay.state)
        self.relay = relay

    def connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.work = asyncio.ensure_future(RelayClient(self.relay, reader, writer).serve())


class RelayClient(Client):
    exchange: Exchange

    def __init__(self, relay: Relay, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        super().__init__(relay.state, reader, writer)
        self.relay = relay

    async def respond(self, request: Message) -> bool:
        line = request.start.rpartition(" ")[0]
        self.exchange = exchange = Exchange(line, request)
        if SUBSCRIPTIONS in line and request.body:
            exchange.body = json.loads(request.body)
        self.relay.exchanges.append(exchange)
        try:
            await self.relay.pass_gates(line, is_response=False)
            return await super().respond(request)
        finally:
            exchange.is_over = True
            self.relay.note(f"{line} {exchange.body or ''} -> {exchange.status} {exchange.answer or ''}")

    async def send(self, request: Message) -> tuple[Message, AsyncIterator[bytes]]:
        request.headers = [header for header in request.headers if header[0].lower() != "accept-encoding"]
        response, pieces = await super().send(request)
        if SUBSCRIPTIONS in self.exchange.line:
            body = b"".join([piece async for piece in pieces])
            self.exchange.answer = json.loads(body or "null")
            response.headers.insert(0, ("content-length", str(len(body))))
            pieces = one_piece(body)
        self.exchange.status = status_of(response)
        await self.relay.pass_gates(self.exchange.line, is_response=True)
        return response, pieces


async def one_piece(body: bytes) -> AsyncIterator[bytes]:
    yield body
