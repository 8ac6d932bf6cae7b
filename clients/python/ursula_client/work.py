"""The workers of a subscription: they wait for a wake-up, claim it, and hand out its messages."""

from __future__ import annotations

import asyncio
import json
import math
import secrets
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import Any
from urllib.parse import quote

from . import events
from .errors import NotFoundError, TrimmedError, UrsulaError
from .events import Event
from .http import Response
from .reader import Reader
from .session import Session, log

# How long a worker waits for a wake-up before it asks for work without one.
WAIT_SECONDS = 60.0
# The lease is renewed so often during its time.
RENEWALS = 3
# Another worker has the lease, or there is nothing to do.
IDLE = ("ALREADY_CLAIMED", "NO_PENDING_WORK")
# The lease has ended, or a stream was deleted and is another one now. A new claim helps.
ENDED = ("FENCED", "TOKEN_EXPIRED", "TOKEN_INVALID", "INVALID_OFFSET")
LOST = "the lease ended while a message of %s was handled, so it may come again: a handler must not block the event loop for %g s"


class Worker:
    """One worker. Several can share a subscription, and the one with the lease works."""

    def __init__(self, session: Session, bucket: str, subscription: str, name: str | None, until_idle: bool) -> None:
        self._session, self._bucket = session, f"/{quote(bucket, safe='')}"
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
                claim = json.loads(answer.body)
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
        about = json.loads((await self._session.ask("GET", f"{self._path}?pending_only=true")).body)
        if about["type"] != "pull-wake":
            raise UrsulaError(f"{self._id} is a {about['type']}: it has no workers")
        self._wakes = about["wake_stream"]
        self._position = (await self._session.ask("HEAD", f"{self._bucket}/{quote(self._wakes)}")).headers["stream-next-offset"]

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

    def _is_new(self, wake: Mapping[str, Any]) -> bool:
        """Generations begin again when the subscription is deleted and created again. Then the time tells."""
        if wake["subscription_id"] != self._id:
            return False
        return bool(wake["generation"] > self._generation or wake.get("ts", 0) > self._claimed_at)


class Lease:
    """What a worker has claimed. It is renewed in the background, and ends with the events."""

    def __init__(self, session: Session, bucket: str, path: str, claim: Mapping[str, Any], since: float) -> None:
        self._session, self._bucket, self._path, self._claim = session, bucket, path, claim
        self._seconds = claim["lease_ttl_ms"] / 1000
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
            for link in self._claim["streams"]:
                if not link["has_pending"]:
                    continue
                async with aclosing(self._pending(link["path"], link["acked_offset"], link["tail_offset"])) as batches:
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
        path = f"{self._bucket}/{quote(stream)}"
        while start < end:
            try:
                async with aclosing(Reader(self._session, path, stream, start, True).read(end, None)) as batches:
                    async for batch in batches:
                        yield batch
                break
            except TrimmedError as trimmed:
                if not trimmed.earliest or trimmed.earliest <= start:
                    raise
                start = trimmed.earliest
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
            self.may_have_more = json.loads(answer.body)["next_wake"]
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

    @property
    def _headers(self) -> dict[str, str]:
        return {"authorization": f"Bearer {self._claim['token']}", "content-type": "application/json"}

    def _content(self, content: Mapping[str, Any]) -> bytes:
        return json.dumps({"wake_id": self._claim["wake_id"], "generation": self._claim["generation"], **content}).encode()


def acks(done: Mapping[str, str]) -> list[dict[str, str]]:
    return [{"stream": stream, "offset": offset} for stream, offset in done.items()]
