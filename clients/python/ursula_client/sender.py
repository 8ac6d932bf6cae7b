"""Sends the appends of all writers of a client. Those that are due together share a request, with one line for each stream.

The server answers within a time limit, and leaves out the lines that are not finished. These are sent again in a queue with a longer
limit, so a slow stream does not hold up the others. Each line has a producer, so a second copy has no effect. There is no task in the
background: the writer of the first line sends the request.
"""

from __future__ import annotations

import asyncio
import json
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from enum import Enum
from typing import Any

from . import generation, retries
from .retries import Answer, Failure

# How long a line waits for the end of the request before it.
LINGER_SECONDS = 0.005
LINES_MAX = 1000
# Proxies often limit requests to 1 MB.
REQUEST_BYTES = 512 << 10
# A longer append gains nothing from sharing a request.
LINE_BYTES = 64 << 10
# The time until the next try, after an earlier server or a proxy has refused such a request.
REFUSED_SECONDS = 60.0
NDJSON = {"content-type": "application/x-ndjson"}
# The members of a result, and the headers that they stand for.
HEADERS = {
    "next_offset": "stream-next-offset",
    "closed": "stream-closed",
    "producer_epoch": "producer-epoch",
    "producer_seq": "producer-seq",
    "producer_expected_seq": "producer-expected-seq",
    "producer_received_seq": "producer-received-seq",
    "retry_after": "retry-after",
}

Exchange = Callable[[str, str, Mapping[str, str], bytes], Awaitable[Answer | Failure]]
"""Sends a request once."""


class Next(Enum):
    """What the writer of a line without a result does."""

    PLAIN = "sends a plain append"
    AGAIN = "sends the line again, because the writer that had sent it was cancelled"
    LATE = "sends the line again in the next queue"


Outcome = Answer | Failure | Next
Line = tuple[bytes, "asyncio.Future[Outcome | list[Line]]"]
"""Its text, and its outcome or the lines that its writer must send."""


class Sender:
    """The queues of one bucket in one event loop."""

    def __init__(self, bucket: str) -> None:
        self._loop, self._generation = asyncio.get_running_loop(), generation.current
        target = f"{bucket}/__ds/append"
        self.queues = (Queue(f"{target}?wait=100", 2), Queue(f"{target}?wait=1000", 1), Queue(target, 1))
        self.streams: set[str] = set()
        """The streams that have a line."""

    @property
    def is_current(self) -> bool:
        return self._loop is asyncio.get_running_loop() and self._generation == generation.current


class Queue:
    """The lines with the same time limit. A stream has one line at most, so the writers limit its length."""

    def __init__(self, target: str, in_flight_max: int) -> None:
        self._target, self._in_flight_max = target, in_flight_max
        self._loop = asyncio.get_running_loop()
        self._lines: deque[Line] = deque()
        self._in_flight = 0
        self._timer: asyncio.TimerHandle | None = None
        self._refused_until = 0.0

    async def send(self, text: bytes, exchange: Exchange, send_plain: Callable[[], Awaitable[Answer | Failure]]) -> Outcome:
        """Sends a line once."""
        if self._refused_until and self._loop.time() < self._refused_until:
            return Next.PLAIN
        future: asyncio.Future[Outcome | list[Line]] = self._loop.create_future()
        self._lines.append((text, future))
        if len(self._lines) == 1:
            self._loop.call_soon(self._pump)
        try:
            lines = await future
            if not isinstance(lines, list):
                return lines
            # A plain append has no time limit, so it must leave room for another request.
            if len(lines) == 1 and self._in_flight < self._in_flight_max:
                return await send_plain()
            outcomes = await self._post(lines, exchange)
            for (_, other), outcome in zip(lines, outcomes, strict=True):
                if not other.done():
                    other.set_result(outcome)
            return outcomes[0]
        finally:
            if future.done() and not future.cancelled() and isinstance(turn := future.result(), list):
                self._end(turn)

    def _pump(self) -> None:
        if not self._lines or self._in_flight == self._in_flight_max:
            return
        if not self._in_flight:
            self._begin()
        elif not self._timer:
            self._timer = self._loop.call_later(LINGER_SECONDS, self._begin)

    def _begin(self) -> None:
        if self._timer:
            self._timer.cancel()
            self._timer = None
        lines: list[Line] = []
        size = 0
        while self._lines and len(lines) < LINES_MAX and (size := size + len(self._lines[0][0])) <= REQUEST_BYTES:
            if not (line := self._lines.popleft())[1].cancelled():
                lines.append(line)
        if lines:
            self._in_flight += 1
            lines[0][1].set_result(lines)
        self._pump()

    def _end(self, lines: list[Line]) -> None:
        self._in_flight -= 1
        # The garbage collector closes the writers of a closed loop.
        if self._loop.is_closed():
            return
        for _, future in lines:
            if not future.done():
                future.set_result(Next.AGAIN)
        if self._lines:
            self._loop.call_soon(self._pump)

    async def _post(self, lines: list[Line], exchange: Exchange) -> list[Outcome]:
        answer = await exchange("POST", self._target, NDJSON, b"".join([text for text, _ in lines]))
        if isinstance(answer, Failure):
            if answer.status != 501 and (answer.retry != "no" or answer.status == 401):
                return [answer] * len(lines)
            self._refused_until = self._loop.time() + REFUSED_SECONDS
            return [Next.PLAIN] * len(lines)
        missing = retries.lost("the response has no result for this append")
        outcomes: list[Outcome] = [Next.LATE if "?" in self._target else missing] * len(lines)
        try:
            for result in json.loads(b"[%b]" % answer.body.rstrip().replace(b"\n", b",")):
                outcomes[result["line"] - 1] = outcome_of(result)
        except (ValueError, LookupError, TypeError):
            return [missing] * len(lines)
        return outcomes


def outcome_of(result: Mapping[str, Any]) -> Answer | Failure:
    if "error" not in result:
        return Answer(result["status"], {"stream-next-offset": result["next_offset"]}, b"")
    headers = {name: str(result[member]).lower() for member, name in HEADERS.items() if member in result}
    return retries.refused(result["status"], headers, json.dumps(result).encode())
