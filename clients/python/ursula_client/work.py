"""The workers of a subscription: they wait for a wake-up, claim it, and hand out its messages."""

from __future__ import annotations

import asyncio
import inspect
import json
import math
import secrets
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import aclosing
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


class Worker:
    """One worker. Several can share a subscription, and the one with the lease works."""

    def __init__(self, session: Session, bucket: str, subscription: str, name: str | None, until_idle: bool) -> None:
        self._session, self._bucket = session, bucket
        self._id, self._path = subscription, f"{self._bucket}/__ds/subscriptions/{quote(subscription, safe='')}"
        self._name = name or secrets.token_hex(8)
        self._until_idle = until_idle
        self._wakes = ""
        self._position = events.ZERO
        self._generation, self._claimed_at = 0, math.inf
        """The last wake-up that this worker has claimed, and its time."""

    async def events(self) -> AsyncGenerator[Event, None]:
        """The messages to handle. A message is done when the next one is requested."""
        if not self._until_idle:
            await self._find_wakes()
        body = json.dumps({"worker": self._name, "pending_only": True}).encode()
        while True:
            since = asyncio.get_running_loop().time()
            answer = await self._session.ask("POST", f"{self._path}/claim", {"content-type": "application/json"}, body, expected=IDLE)
            if answer.status == 200:
                claim = answer.json()
                with parsing("claim"):
                    self._generation, self._claimed_at = claim["generation"], claim.get("ts", math.inf)
                    lease = Lease(self._session, self._bucket, self._path, claim, since)
                async with aclosing(lease.events()) as pending:
                    async for event in pending:
                        yield event
                if lease.may_have_more:
                    continue
            if self._until_idle:
                return
            await self._wait()

    async def _find_wakes(self) -> None:
        """Finds the wake stream and its tail, before the first claim, so that no later wake-up is missed."""
        about = (await self._session.ask("GET", f"{self._path}?pending_only=true")).json()
        with parsing("subscription"):
            if about["type"] != "pull-wake":
                raise UrsulaError(f"{self._id} is a {about['type']}: it has no workers")
            self._wakes = about["wake_stream"]
        self._position = (await self._session.ask("HEAD", f"{self._bucket}/{quote(self._wakes)}")).header("stream-next-offset")

    async def _wait(self) -> None:
        """Returns after the next wake-up, or after a while."""
        waiting = asyncio.ensure_future(self._next_wake())
        try:
            await asyncio.wait({waiting}, timeout=WAIT_SECONDS)
            if waiting.done():
                waiting.result()
        finally:
            waiting.cancel()
            await asyncio.wait({waiting})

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
    """What a worker has claimed. It is renewed in the background, and ends with the events."""

    def __init__(self, session: Session, bucket: str, path: str, claim: Mapping[str, Any], since: float) -> None:
        self._session, self._bucket, self._path = session, bucket, path
        self._seconds = claim["lease_ttl_ms"] / 1000
        self._links = [(link["path"], link["acked_offset"], link["tail_offset"]) for link in claim["streams"] if link["has_pending"]]
        self._headers = {"authorization": f"Bearer {claim['token']}", "content-type": "application/json"}
        self._wake = {"wake_id": claim["wake_id"], "generation": claim["generation"]}
        self._end = since + self._seconds
        self._done: dict[str, str] = {}
        """The positions after the last messages that are done and not acknowledged yet, by stream."""
        self._is_lost = False
        self._is_finished = False
        self._has_replaced_stream = False
        self.may_have_more = True

    async def events(self) -> AsyncGenerator[Event, None]:
        """The pending messages of all streams. After the last one, the lease ends."""
        renewing = asyncio.ensure_future(self._renew())
        try:
            for stream, start, end in self._links:
                async with aclosing(self._pending(stream, start, end)) as batches:
                    async for batch in batches:
                        for event in batch:
                            yield event
                            # A worker without a connection must not outlive its lease.
                            if self._is_lost or asyncio.get_running_loop().time() > self._end:
                                log.warning(LOST, event.stream, self._seconds)
                                return
                            self._done[event.stream] = event.next
            renewing.cancel()
            await self._finish()
        finally:
            renewing.cancel()
            await self._release()

    async def _pending(self, stream: str, start: str, end: str) -> AsyncGenerator[list[Event], None]:
        path, after_trim = f"{self._bucket}/{quote(stream)}", False
        while start < end:
            try:
                async with aclosing(Reader(self._session, path, stream, start, True).read(end, None)) as batches:
                    async for batch in batches:
                        batch[0].after_trim |= after_trim and batch[0].kind == "data"
                        after_trim = False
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
            await self._attempt("release", {})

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
