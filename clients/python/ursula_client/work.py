"""The workers of a subscription: they wait for a wake-up, claim it, and hand out its messages."""

from __future__ import annotations

import asyncio
import inspect
import json
import math
import secrets
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Mapping
from contextlib import aclosing, contextmanager
from typing import Any
from urllib.parse import quote

from . import events
from .errors import NotFoundError, TrimmedError, UrsulaError, log, parsing
from .events import Event
from .http import Response
from .reader import Reader
from .session import Session

# How long a worker waits for a wake-up before it asks for work without one.
WAIT_SECONDS = 60.0
# The lease is renewed so often during its time.
RENEWALS = 3
# Another worker has the lease, or there is nothing to do.
IDLE = ("ALREADY_CLAIMED", "NO_PENDING_WORK")
# The lease has ended, or a stream was deleted and is another one now. A new claim helps.
ENDED = ("FENCED", "TOKEN_EXPIRED", "TOKEN_INVALID", "INVALID_OFFSET")
LOST = (
    "the lease ended while a message of %s was handled, so it may come again: "
    "a handler must not block the event loop, and the server must not be away, for %g s"
)
GENERATOR = "a handler cannot be a generator, because a call does not run its body: remove the yield"


Link = tuple[str, str, str]
"""A stream, and the offsets around its pending messages."""
# Stands for the streams of a claim without work, so that a consumer ends its lease.
NOTHING: Link = ("", "", "")


class Worker:
    """One worker. It has a consumer of `events` for each stream that it handles at a time."""

    def __init__(self, session: Session, bucket: str, subscription: str, name: str | None, until_idle: bool, concurrency: int) -> None:
        if not isinstance(concurrency, int) or concurrency < 1:
            raise ValueError(f"concurrency is a whole number from 1, not {concurrency!r}")
        self._session, self._bucket = session, bucket
        self._id, self._path = subscription, f"{self._bucket}/__ds/subscriptions/{quote(subscription, safe='')}"
        self._name = name or secrets.token_hex(8)
        self._until_idle = until_idle
        self._wakes = ""
        self._position = events.ZERO
        self._generation, self._claimed_at = 0, math.inf
        """The last wake-up that this worker has claimed, and its time."""
        self._concurrency = self._free = concurrency
        """All consumers, and those without a stream."""
        self._leases: set[Lease] = set()
        self._claimed: deque[tuple[Lease, Link]] = deque()
        """The streams that no consumer has taken yet."""
        self._turn = asyncio.Lock()
        """One free consumer claims or waits for all."""
        self._changed = asyncio.Event()
        self._is_due, self._is_stopped = True, False

    async def events(self) -> AsyncGenerator[Event, None]:
        """The messages to handle. A message is done when the next one is requested. The end of one consumer ends all."""
        try:
            while taken := await self._take():
                lease, link = taken
                try:
                    async with aclosing(lease.events(link)) as pending:
                        async for event in pending:
                            yield event
                except BaseException as error:
                    lease.has_failed |= isinstance(error, Exception)
                    self._stop()
                    raise
                finally:
                    await self._leave(lease)
                self._free += 1
        finally:
            self._stop()
            while self._claimed:
                await self._leave(self._claimed.popleft()[0])

    def note_failure(self, event: Event, error: Exception) -> None:
        """A handler has failed. Threads call this, too."""
        for lease in list(self._leases):
            lease.has_failed |= any(stream == event.stream for stream, _, _ in lease.links)
        if self._concurrency - self._free > 1:
            log.warning("a message of %s has failed, so the worker ends after its other handlers: %r", event.stream, error)

    def _stop(self) -> None:
        self._is_stopped = True
        self._changed.set()
        for lease in self._leases:
            lease.is_cut_short = True

    async def _take(self) -> tuple[Lease, Link] | None:
        async with self._turn:
            if not (self._until_idle or self._wakes or self._is_stopped):
                await self._find_wakes()
            while not self._is_stopped:
                self._changed.clear()
                has_all = any(lease.is_of_all for lease in self._leases)
                if self._claimed:
                    self._free -= 1
                    return self._claimed.popleft()
                if self._is_due and not has_all:
                    await self._claim()
                elif not (has_all or self._until_idle):
                    await self._wait()
                elif self._leases:
                    await self._changed.wait()
                else:
                    break
            return None

    async def _claim(self) -> None:
        self._is_due, since = False, asyncio.get_running_loop().time()
        body = json.dumps({"worker": self._name, "pending_only": True, "max_streams": self._free}).encode()
        answer = await self._session.ask("POST", f"{self._path}/claim", {"content-type": "application/json"}, body, expected=IDLE)
        if answer.status != 200:
            return
        first = answer.json()
        with parsing("claim"):
            for claim in (first, *first.get("further", ())):
                self._generation, self._claimed_at = claim["generation"], claim.get("ts", math.inf)
                self._leases.add(lease := Lease(self._session, self._bucket, self._path, claim, since))
                self._claimed += [(lease, link) for link in lease.links]

    async def _leave(self, lease: Lease) -> None:
        """A stream of the lease is done or given up. The lease ends with the last one."""
        lease.links_left -= 1
        if lease.links_left:
            return
        try:
            await lease.end()
        finally:
            self._leases.discard(lease)
        self._is_due |= lease.may_have_more
        # A wait for wake-ups goes on otherwise, and keeps its connection.
        if self._is_due or lease.is_of_all or self._until_idle:
            self._changed.set()

    async def _find_wakes(self) -> None:
        """Finds the wake stream and its tail, before the first claim, so that no later wake-up is missed."""
        about = (await self._session.ask("GET", f"{self._path}?pending_only=true")).json()
        with parsing("subscription"):
            if about["type"] != "pull-wake":
                raise UrsulaError(f"{self._id} is a {about['type']}: it has no workers")
            self._wakes = about["wake_stream"]
        self._position = (await self._session.ask("HEAD", f"{self._bucket}/{quote(self._wakes)}")).header("stream-next-offset")

    async def _wait(self) -> None:
        """Returns after the next wake-up, a change of this worker, or a while."""
        waiting, changing = asyncio.ensure_future(self._next_wake()), asyncio.ensure_future(self._changed.wait())
        try:
            await asyncio.wait({waiting, changing}, timeout=WAIT_SECONDS, return_when=asyncio.FIRST_COMPLETED)
            self._is_due = True
            if waiting.done():
                waiting.result()
        finally:
            waiting.cancel()
            changing.cancel()
            await asyncio.wait({waiting, changing})

    async def _next_wake(self) -> None:
        reader = Reader(self._session, f"{self._bucket}/{quote(self._wakes)}", self._wakes, self._position, False)
        try:
            async with aclosing(reader.follow()) as batches:
                async for batch in batches:
                    for event in batch:
                        self._position = event.next
                        if self._is_new(event.data):
                            return
        except TrimmedError as trimmed:
            # Wake-ups were trimmed, so only a claim can tell.
            self._position = trimmed.earliest or events.NOW
            return
        # The stream is closed.
        await asyncio.sleep(WAIT_SECONDS)

    def _is_new(self, wake: object) -> bool:
        """Generations begin again when the subscription is deleted and created again. Then the time tells."""
        if not isinstance(wake, dict) or wake.get("subscription_id") != self._id:
            return False
        with parsing("wake-up"):
            return bool(wake["generation"] > self._generation or wake.get("ts", 0) > self._claimed_at)


class Lease:
    """What a worker has claimed. It is renewed in the background until its end."""

    def __init__(self, session: Session, bucket: str, path: str, claim: Mapping[str, Any], since: float) -> None:
        self._session, self._bucket, self._path = session, bucket, path
        self._seconds = claim["lease_ttl_ms"] / 1000
        links = [(link["path"], link["acked_offset"], link["tail_offset"]) for link in claim["streams"] if link["has_pending"]]
        self.links: list[Link] = links or [NOTHING]
        self.links_left = len(self.links)
        self.is_of_all = claim.get("leases") != "stream"
        """Whether it is the lease of the whole subscription."""
        self._headers = {"authorization": f"Bearer {claim['token']}", "content-type": "application/json"}
        self._wake = {"wake_id": claim["wake_id"], "generation": claim["generation"]}
        self._end = since + self._seconds
        self._done: dict[str, str] = {}
        """The positions after the last messages that are done and not acknowledged yet, by stream."""
        self._is_lost = False
        self._is_finished = False
        self._has_replaced_stream = False
        self.has_failed = self.is_cut_short = False
        """Whether one of its messages has failed, and whether the rest is left to the next claim."""
        self.may_have_more = True
        self._renewing = asyncio.ensure_future(self._renew())

    async def events(self, link: Link) -> AsyncGenerator[Event, None]:
        """The pending messages of one of its streams."""
        if self.is_cut_short or link is NOTHING:
            return
        async with aclosing(self._pending(*link)) as batches:
            async for batch in batches:
                for event in batch:
                    if self.is_cut_short:
                        return
                    yield event
                    # A worker without a connection must not outlive its lease.
                    if self._is_lost or asyncio.get_running_loop().time() > self._end:
                        log.warning(LOST, event.stream, self._seconds)
                        self.is_cut_short = True
                        return
                    self._done[event.stream] = event.next

    async def end(self) -> None:
        self._renewing.cancel()
        try:
            if not self.is_cut_short:
                await self._finish()
        finally:
            await self._release()

    async def _pending(self, stream: str, start: str, end: str) -> AsyncGenerator[list[Event], None]:
        path, after_trim = f"{self._bucket}/{quote(stream)}", False
        while start < end:
            try:
                async with aclosing(Reader(self._session, path, stream, start, True).read(end, None)) as batches:
                    async for batch in batches:
                        batch[0].after_trim |= after_trim and batch[0].kind == "data"
                        after_trim = False
                        # A snapshot can be newer than the claim.
                        end = max(end, batch[-1].next)
                        yield batch
                break
            except TrimmedError as trimmed:
                if not trimmed.earliest or trimmed.earliest <= start:
                    raise
                start, after_trim = trimmed.earliest, True
            except NotFoundError:
                return
        self._done[stream] = end

    async def _renew(self) -> None:
        while not self._is_lost:
            await asyncio.sleep(self._seconds / RENEWALS)
            # After a failure, the next renewal may succeed before the lease ends.
            await self._acknowledge()

    async def _acknowledge(self) -> None:
        """Stores what is done, and renews the lease."""
        since, sent = asyncio.get_running_loop().time(), dict(self._done)
        if await self._attempt("ack", {"acks": acks(sent), "done": False}):
            self._end = since + self._seconds
            self._done = {stream: offset for stream, offset in self._done.items() if sent.get(stream) != offset}

    async def _finish(self) -> None:
        """Stores what is done, and ends the lease."""
        content = self._content({"acks": acks(self._done), "done": True})
        answer = await self._session.ask("POST", f"{self._path}/ack", self._headers, content, expected=ENDED)
        if answer.status == 200:
            self._done.clear()
            self._is_finished = True
            with parsing("acknowledgement"):
                self.may_have_more = answer.json()["next_wake"]
        else:
            self._note_refusal(answer.code)

    async def _release(self) -> None:
        """Gives the rest of the work to another worker, unless nothing is left."""
        if self._done and not self._is_lost:
            await self._acknowledge()
        if self._has_replaced_stream:
            # One invalid offset refuses the whole request, and the other streams must not come again.
            for stream, offset in self._done.items():
                await self._attempt("ack", {"acks": acks({stream: offset}), "done": False})
        if not self._is_finished:
            # The server may still count a lost lease, for example if a stream was deleted.
            await self._attempt("release", {"stopped": not self.has_failed})

    async def _attempt(self, action: str, content: Mapping[str, Any]) -> bool:
        """Sends a request once. Returns whether it succeeded."""
        target, seconds = f"{self._path}/{action}", self._seconds / RENEWALS
        response = await self._session.attempt("POST", target, self._headers, self._content(content), seconds)
        if isinstance(response, Response):
            response.close()
            return True
        self._note_refusal(response.code)
        return False

    def _note_refusal(self, code: str | None) -> None:
        self._is_lost |= code in ENDED
        self._has_replaced_stream |= code == "INVALID_OFFSET"

    def _content(self, content: Mapping[str, Any]) -> bytes:
        return json.dumps({**self._wake, **content}).encode()


def check_handler(handler: Callable[[Event], Any]) -> None:
    if not callable(handler):
        raise TypeError(f"a handler is a function, not {type(handler).__name__}")
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise TypeError(GENERATOR)


@contextmanager
def handling(worker: Worker, event: Event) -> Iterator[None]:
    """Around the work on a message. A cancellation or Ctrl-C is no failure of the message."""
    try:
        yield
    except Exception as error:
        worker.note_failure(event, error)
        raise


def call_handler(handler: Callable[[Event], Any], event: Event) -> Awaitable[Any] | None:
    """Returns what must be awaited before the message is done."""
    result = handler(event)
    if inspect.isawaitable(result):
        return result
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(GENERATOR)
    return None


def acks(done: Mapping[str, str]) -> list[dict[str, str]]:
    return [{"stream": stream, "offset": offset} for stream, offset in done.items()]
