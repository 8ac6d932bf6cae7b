"""Sends the appends of all writers of a client. Those that are due together share a request, with one append for each stream.

The server answers within a time limit, and leaves out the lines that are not finished. These are sent again in a queue with a longer
limit, so a slow stream does not hold up the others. Each line has a producer, so a second copy has no effect.
A queue has no task: the caller with the first line sends the request.
"""

from __future__ import annotations

import asyncio
import json
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from enum import Enum

from ..transport import generation, retries
from ..transport.retries import Answer, Failure
from .wire import REQUEST_BYTES, Refused, Result, Stored, result_of_line

# How long a line waits for the end of the request before it.
LINGER_SECONDS = 0.005
LINES_MAX = 1000
# A longer append gains nothing from sharing a request.
LINE_BYTES = 64 << 10
# The time until the next try, after a proxy has refused such a request.
REFUSED_SECONDS = 60.0
NDJSON = {"content-type": "application/x-ndjson"}

Exchange = Callable[[str, str, Mapping[str, str], bytes], Awaitable[Answer | Failure]]
"""Sends a request once."""
SendPlain = Callable[[], Awaitable[Result]]


class Next(Enum):
    """What the writer of a line without a result does."""

    PLAIN = "sends a plain append"
    AGAIN = "sends the line again, because its sender was cancelled or a copy has no answer"
    LATE = "sends the line again in the next queue"


Outcome = Result | Next


def outcome_of(outcomes: list[Outcome]) -> Outcome:
    """The outcome of an append, from those of its lines. The server stores no line after one that has failed."""
    first = outcomes[0]
    if len(outcomes) == 1 or not isinstance(first, Stored):
        return first

    more: list[str] = []
    for outcome in outcomes[1:]:
        if not isinstance(outcome, Stored):
            break
        more.append(outcome.tail)

    is_rest_unknown = not all(map(is_final_refusal, outcomes[1 + len(more) :]))
    return Stored(first.tail, first.is_repeat, more, is_rest_unknown)


def is_final_refusal(outcome: Outcome) -> bool:
    failure = outcome.failure if isinstance(outcome, Refused) else outcome
    return isinstance(failure, Failure) and failure.retry == "no" and not failure.has_copy


@dataclass(slots=True)
class Submission:
    """The lines of one caller, which fit into one request."""

    lines: list[bytes]
    ready: asyncio.Future[None]
    """Done when there are `outcomes`, or a `request`."""
    outcomes: list[Outcome] | None = None
    request: list[Submission] | None = None
    """What this caller must send."""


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
    """The lines with the same time limit. A stream has one append at most, so the writers limit its length."""

    def __init__(self, target: str, in_flight_max: int) -> None:
        self._target, self._in_flight_max = target, in_flight_max
        self._loop = asyncio.get_running_loop()
        self._waiting: deque[Submission] = deque()
        self._in_flight = 0
        self._timer: asyncio.TimerHandle | None = None
        self._refused_until = 0.0

    async def send(self, lines: list[bytes], exchange: Exchange, send_plain: SendPlain | None) -> list[Outcome]:
        """Sends lines once. `send_plain` stands for the first line, if that has nothing to share a request with."""
        if self._refused_until and self._loop.time() < self._refused_until:
            return [Next.PLAIN] * len(lines)
        own = Submission(lines, self._loop.create_future())
        self._waiting.append(own)
        try:
            if len(lines) > 1:
                # These have had their iteration of the event loop to gather.
                self._pump()
            elif len(self._waiting) == 1:
                self._loop.call_soon(self._pump)
            await own.ready
            if own.request:
                await self._send_request(own.request, exchange, send_plain)
            return own.outcomes or [Next.AGAIN] * len(lines)
        finally:
            if own.request:
                self._end(own.request)
                own.request = None

    async def _send_request(self, request: list[Submission], exchange: Exchange, send_plain: SendPlain | None) -> None:
        lines = [line for submission in request for line in submission.lines]
        # A plain append has no time limit, so it must leave room for another request.
        if send_plain and len(lines) == 1 and self._in_flight < self._in_flight_max:
            request[0].outcomes = [await send_plain()]
            return
        outcomes = await self._post(lines, exchange)
        start = 0
        for submission in request:
            end = start + len(submission.lines)
            submission.outcomes = outcomes[start:end]
            start = end

    def _pump(self) -> None:
        if not self._waiting or self._in_flight == self._in_flight_max:
            return
        if not self._in_flight:
            self._begin()
        elif not self._timer:
            self._timer = self._loop.call_later(LINGER_SECONDS, self._begin)

    def _begin(self) -> None:
        if self._timer:
            self._timer.cancel()
            self._timer = None
        request: list[Submission] = []
        count = size = 0
        while self._waiting:
            count += len(self._waiting[0].lines)
            size += sum(map(len, self._waiting[0].lines))
            if request and (count > LINES_MAX or size > REQUEST_BYTES):
                break
            submission = self._waiting.popleft()
            if not submission.ready.cancelled():
                request.append(submission)
        if request:
            self._in_flight += 1
            request[0].request = request
            request[0].ready.set_result(None)
        self._pump()

    def _end(self, request: list[Submission]) -> None:
        self._in_flight -= 1
        # The garbage collector closes the writers of a closed loop.
        if self._loop.is_closed():
            return
        for submission in request:
            if not submission.ready.done():
                submission.ready.set_result(None)
        if self._waiting:
            self._loop.call_soon(self._pump)

    async def _post(self, lines: list[bytes], exchange: Exchange) -> list[Outcome]:
        answer = await exchange("POST", self._target, NDJSON, b"".join(lines))
        if isinstance(answer, Failure):
            if answer.status != 501 and (answer.retry != "no" or answer.status == 401):
                return [answer] * len(lines)
            return [self._stop_sharing(answer.has_copy)] * len(lines)
        missing = retries.lost("the response has no result for this append")
        outcomes: list[Outcome] = [Next.LATE if "?" in self._target else missing] * len(lines)
        try:
            for result in json.loads(b"[%b]" % answer.body.rstrip().replace(b"\n", b",")):
                outcomes[result["line"] - 1] = result_of_line(result)
        except (ValueError, LookupError, TypeError):
            # A login page can be JSON, too. A plain append reports it.
            is_foreign = answer.headers.get("content-type", "").startswith("application/json")
            return [self._stop_sharing(answer.has_copy) if is_foreign else missing] * len(lines)
        if answer.has_copy:
            for outcome in outcomes:
                failure = outcome.failure if isinstance(outcome, Refused) else outcome
                if isinstance(failure, Failure):
                    failure.has_copy = True
        return outcomes

    def _stop_sharing(self, has_copy: bool) -> Next:
        """Appends are plain for a while. Returns what follows for those of the refused request."""
        self._refused_until = self._loop.time() + REFUSED_SECONDS
        return Next.AGAIN if has_copy else Next.PLAIN
