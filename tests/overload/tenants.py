"""A greedy tenant that wants more than a server has, a quiet one, and the check that no acknowledged append is lost."""

import asyncio
import collections
import contextlib
import dataclasses
import json
import random
import re
import time
from collections.abc import Awaitable, Callable, Coroutine

from wire import FAILURES, Connection, ask, connect

KIB = 1 << 10
MIB = 1 << 20
# The size of an append, and how many connections send such appends without a pause.
WRITERS = {200: 150, 100 * KIB: 100, MIB: 60, 15 * MIB: 10}
# Connections that send requests with 1,000 lines.
SHARING_WRITERS = 30
LINES = 1000
SLOW_READERS = 700
# Connections over HTTP/2, and the live readers on each.
PROXIES = 40
PROXY_READERS = 1000
# What slow readers download: the size of its records, and their number.
HISTORIES = {"small": (10 * KIB, 1000), "medium": (MIB, 30), "large": (15 * MIB, 3)}
ENCODINGS = ["identity", "identity", "gzip", "zstd"]
QUIET_SECONDS_MAX = 10
# A message is a text that begins with its number.
NUMBER = re.compile(rb'"#(\d+) ')
FILLER = random.Random(1).randbytes(8 * MIB).hex().encode()


def message(number: int, size: int) -> bytes:
    start = random.randrange(MIB)
    return b'"#%d %s"' % (number, FILLER[start : start + size])


@dataclasses.dataclass
class Load:
    """The clients of one gateway."""

    port: int
    has_proxies: bool
    # Numbers of acknowledged messages, by the path of their stream.
    acknowledged: dict[str, list[int]] = dataclasses.field(default_factory=lambda: collections.defaultdict(list))
    outcomes: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)
    quiet_seconds: list[float] = dataclasses.field(default_factory=list)
    faults: list[str] = dataclasses.field(default_factory=list)
    numbers: int = 0

    async def prepare(self) -> None:
        for path in ["/greedy", "/quiet", f"/quiet/{self.port}", f"/greedy/{self.port}/idle"]:
            await self._insist("PUT", path)
        for name, (size, count) in HISTORIES.items():
            await self._insist("PUT", f"/greedy/{self.port}/{name}")
            for _ in range(count):
                await self._insist("POST", f"/greedy/{self.port}/{name}", message(0, size))
        for size, count in WRITERS.items():
            for index in range(count):
                await self._insist("PUT", f"/greedy/{self.port}/{size}/{index}")

    def clients(self) -> list[Coroutine[None, None, None]]:
        sessions = [self._writer(size, index) for size, count in WRITERS.items() for index in range(count)]
        sessions += [self._sharing_writer(index) for index in range(SHARING_WRITERS)]
        sessions += [self._slow_reader] * SLOW_READERS
        if self.has_proxies:
            sessions += [self._proxy] * PROXIES
        random.shuffle(sessions)
        return [self._quiet_tenant(), *(self._again_and_again(session) for session in sessions)]

    async def verify(self) -> None:
        """Each stream has its acknowledged messages once and in order. Those with an unknown outcome may be between them."""
        streams = iter(self.acknowledged.items())

        async def verify_some() -> None:
            for path, acknowledged in streams:
                stored = await self._stored_numbers(path)
                wanted = set(acknowledged)
                if [number for number in stored if number in wanted] != acknowledged:
                    self.faults.append(f"{path} lacks or repeats acknowledged messages")

        await asyncio.gather(*(verify_some() for _ in range(4)))

    async def _stored_numbers(self, path: str) -> list[int]:
        numbers: list[int] = []
        rest = b""
        async with connect(self.port) as connection:
            response = await connection.send("GET", path)
            assert response.status == 200, f"GET {path}: {response.status}"
            async for piece in connection.pieces(response):
                text = rest + piece
                found = list(NUMBER.finditer(text))
                numbers += [int(number[1]) for number in found]
                # A number may continue in the next piece.
                rest = text[max(len(text) - 16, found[-1].end() if found else 0) :]
        return numbers

    async def _insist(self, method: str, path: str, body: bytes = b"") -> None:
        async with asyncio.timeout(120):
            while True:
                with contextlib.suppress(ConnectionRefusedError):
                    response, _ = await ask(self.port, method, path, body)
                    if response.status < 300:
                        return
                await asyncio.sleep(0.2)

    def _next_number(self) -> int:
        self.numbers += 1
        return self.numbers

    async def _again_and_again(self, session: Callable[[Connection], Awaitable[None]]) -> None:
        """A session returns when the server refuses it."""
        while True:
            try:
                async with connect(self.port, is_slow=True) as connection:
                    await session(connection)
            except FAILURES:
                self.outcomes["connection ended"] += 1
            await asyncio.sleep(random.uniform(0.5, 3))

    def _writer(self, size: int, index: int) -> Callable[[Connection], Awaitable[None]]:
        path = f"/greedy/{self.port}/{size}/{index}"

        async def write(connection: Connection) -> None:
            while True:
                number = self._next_number()
                response, _ = await connection.ask("POST", path, message(number, size))
                self.outcomes[f"append of {size} bytes {response.status}"] += 1
                if response.status != 204:
                    return
                self.acknowledged[path].append(number)

        return write

    def _sharing_writer(self, index: int) -> Callable[[Connection], Awaitable[None]]:
        names = [f"{self.port}/shared/{index}/{line}" for line in range(LINES)]

        async def write(connection: Connection) -> None:
            while True:
                number = self._next_number()
                body = "".join(f'{{"stream":"{name}","data":"#{number} ","create":{{}}}}\n' for name in names)
                headers = {"content-type": "application/x-ndjson"}
                response, results = await connection.ask("POST", "/greedy/__ds/append", body.encode(), headers)
                self.outcomes[f"shared request {response.status}"] += 1
                if response.status != 200:
                    return

                # Every 50th stream is checked, so that the check ends soon.
                for result in map(json.loads, results.splitlines()[::50]):
                    if "error" not in result:
                        self.acknowledged[f"/greedy/{names[result['line'] - 1]}"].append(number)

        return write

    async def _slow_reader(self, connection: Connection) -> None:
        path = f"/greedy/{self.port}/{random.choice(list(HISTORIES))}?offset=-1" + random.choice(["", "", "&live=sse"])
        response = await connection.send("GET", path, headers={"accept-encoding": random.choice(ENCODINGS)})
        self.outcomes[f"download {response.status}"] += 1

        bytes_per_second = random.choice([10, 30, 100]) * KIB
        async for piece in connection.pieces(response):
            await asyncio.sleep(len(piece) / bytes_per_second)

    async def _proxy(self, connection: Connection) -> None:
        await connection.hold_http2_requests(f"/greedy/{self.port}/idle?offset=now&live=sse", PROXY_READERS)
        self.outcomes["proxy refused"] += 1
        await asyncio.sleep(30)

    async def _quiet_tenant(self) -> None:
        """Appends a word and reads it, each time on a new connection."""
        path = f"/quiet/{self.port}"
        offset = "-1"
        while True:
            number = self._next_number()
            if appended := await self._quiet_request("POST", path, message(number, 5)):
                self.acknowledged[path].append(number)
                read = await self._quiet_request("GET", f"{path}?offset={offset}")
                if read and b'"#%d ' % number not in read[1]:
                    self.faults.append(f"the quiet tenant cannot read its message {number}")
                offset = appended[0]
            await asyncio.sleep(0.3)

    async def _quiet_request(self, method: str, path: str, body: bytes = b"") -> tuple[str, bytes] | None:
        """The next offset and the body, or nothing after a fault."""
        began = time.monotonic()
        try:
            async with asyncio.timeout(QUIET_SECONDS_MAX):
                response, content = await ask(self.port, method, path, body)
        except FAILURES as error:
            self.faults.append(f"{method} of the quiet tenant: {error!r}")
            return None

        self.quiet_seconds.append(time.monotonic() - began)
        if response.status >= 300:
            self.faults.append(f"{method} of the quiet tenant: {response.status} {content[:40]!r}")
            return None
        return response.headers["stream-next-offset"], content
