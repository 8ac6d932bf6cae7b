"""The requests with which a worker finds work: `wait` and `claim`."""

from __future__ import annotations

import asyncio
import json
import math
import secrets
import time
from collections.abc import Callable

from ..transport.errors import UnavailableError, log, parsing
from ..transport.media import JSON_HEADERS
from ..transport.retries import Answer, Failure
from ..transport.session import Attempts, Session
from .checks import Checks, ClaimWatchdog
from .lease import Lease
from .options import Options

STREAMS_PER_CLAIM = 256
# Another worker has the lease, or there is nothing to do.
IDLE = ("ALREADY_CLAIMED", "NO_PENDING_WORK")
# A worker with a free slot claims at least this often.
CLAIM_SECONDS = 60.0
# The same while `wait` fails.
POLL_SECONDS = 1.0
# The time limit of `wait`, which the server answers within 20 s.
WAIT_SECONDS = 30.0
# The least time from one `wait` to the next, unless a claim has found work. A draining gateway answers at once.
WAIT_INTERVAL_SECONDS = 0.25


class Claims:
    def __init__(self, session: Session, path: str, options: Options) -> None:
        self.checks = Checks()
        self._session = session
        self._path = path
        self._worker = options.worker or secrets.token_hex(8)
        self._outlasts_outages = options.retry
        self._claimed_at = -math.inf
        self._next_wait_at = -math.inf
        self._in_flight: set[asyncio.Task[object] | None] = set()
        """The tasks whose claim is on its way."""
        self._is_stopped = False

    def stop(self, claiming: asyncio.Task[None]) -> None:
        """Ends the retries of a claim. A request in flight goes on: its leases would expire, and count as attempts."""
        self._is_stopped = True
        if claiming not in self._in_flight:
            claiming.cancel()

    async def claim(self, slots: int, on_overtaken: Callable[[], None]) -> list[Lease]:
        """After `on_overtaken`, the request stays open, because it may have taken leases. It is not retried."""
        body = json.dumps({"worker": self._worker, "pending_only": True, "max_streams": min(slots, STREAMS_PER_CLAIM)})
        attempts = Attempts(self._session)
        watchdog = ClaimWatchdog(self._session, self._path, on_overtaken)
        while True:
            outcome, since = await self._claim_once(body.encode(), watchdog)
            if isinstance(outcome, Answer):
                self._next_wait_at = -math.inf
                self.checks.earn()
                self.checks.note_job(time.monotonic())
                return leases_of(outcome, since)
            if outcome.code in IDLE or self._is_stopped or watchdog.is_overtaken:
                return []
            try:
                await attempts.failed(outcome)
            except UnavailableError as error:
                if not self._outlasts_outages:
                    raise
                log.warning("the worker cannot claim work, and keeps trying: %s", error)
                await asyncio.sleep(max(POLL_SECONDS, outcome.wait_ms / 1000))
                attempts = Attempts(self._session)

    async def _claim_once(self, body: bytes, watchdog: ClaimWatchdog) -> tuple[Answer | Failure, float]:
        """The outcome, and when the request began."""
        # A slow token function must not use up the time of the lease.
        token = await self._session.tokens.current()
        if isinstance(token, Failure):
            return token, time.monotonic()
        since = self._claimed_at = time.monotonic()
        task = asyncio.current_task()
        self._in_flight.add(task)
        watchdog.watch()
        try:
            return await self._session.exchange("POST", f"{self._path}/claim", JSON_HEADERS, body), since
        finally:
            watchdog.stop()
            self._in_flight.remove(task)

    async def wait(self) -> None:
        """Returns when a claim is due. That includes a failed request, whose cause the claim retries or reports."""
        while True:
            await asyncio.sleep(max(self._next_wait_at - time.monotonic(), 0))
            now = time.monotonic()
            seconds = min(WAIT_SECONDS, self._claimed_at + CLAIM_SECONDS - now)
            if seconds <= 0:
                return
            self._next_wait_at = now + WAIT_INTERVAL_SECONDS
            outcome = await self._session.exchange("POST", f"{self._path}/wait", JSON_HEADERS, b"{}", seconds)
            if isinstance(outcome, Failure):
                break
            with parsing("response to wait"):
                if outcome.json()["has_work"]:
                    return
        await asyncio.sleep(max(self._claimed_at + POLL_SECONDS - time.monotonic(), 0))


def leases_of(answer: Answer, since: float) -> list[Lease]:
    first = answer.json()
    with parsing("claim"):
        is_of_all = first.get("leases") != "stream"
        return [Lease(claim, is_of_all, since) for claim in (first, *first.get("further", ()))]
