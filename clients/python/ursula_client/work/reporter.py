"""Decides when the leases of a worker are renewed and ended, and when they count as lost.

One request is in flight, and what becomes due meanwhile shares the next. A request that takes too long is hedged
instead of aborted, so neither a hanging connection nor a slow server costs the leases.
"""

from __future__ import annotations

import asyncio
import math
import random
import time
from typing import Protocol

from ..transport import retries
from ..transport.cancellation import LAST_ATTEMPT_SECONDS
from ..transport.errors import log
from ..transport.retries import Failure
from ..transport.session import Session
from . import renewals
from .lease import Lease, Report
from .renewals import Result

LEASES_PER_REQUEST = 1024
# A hedged request or a retry follows at the latest after this part of the shortest lease, and after this time.
HEDGE_FRACTION = 0.2
HEDGE_SECONDS_MAX = 5.0


class Listener(Protocol):
    def note_lost(self, lease: Lease) -> None: ...

    def note_closed(self, lease: Lease, may_have_work: bool) -> None:
        """The lease needs no further report."""

    def fail(self, error: BaseException) -> None: ...


class Reporter:
    """Runs on timers, not in a task of its own, so it also ends leases after `asyncio.run` has cancelled all tasks."""

    def __init__(self, session: Session, path: str, listener: Listener) -> None:
        self._session = session
        self._path = path
        self._listener = listener
        self._held: set[Lease] = set()
        """The leases with jobs that are not lost."""
        self._ending: set[Lease] = set()
        self._requests: list[asyncio.Task[None]] = []
        """Those in flight, oldest first."""
        self._sent_at = -math.inf
        self._backoff_seconds = 0.0
        self._backoff = retries.Backoff()
        self._is_hurried = False
        self._timer: asyncio.Handle | None = None

    def hold(self, lease: Lease) -> None:
        self._held.add(lease)
        self.wake()

    def end(self, lease: Lease) -> None:
        """Also for a lease whose time has passed here: the server may still count it, and would blame its event."""
        lease.ended_at = time.monotonic()
        self._held.discard(lease)
        self._ending.add(lease)
        self.wake()

    def hurry(self) -> None:
        """From now on, an end is retried only for a short time."""
        self._is_hurried = True
        self.wake()

    def wake(self) -> None:
        """A lease has changed."""
        if isinstance(self._timer, asyncio.TimerHandle):
            self._timer.cancel()
        elif self._timer:
            return
        self._timer = asyncio.get_running_loop().call_soon(self._step)

    def _step(self) -> None:
        self._timer = None
        now = time.monotonic()
        self._expire(now)
        if not (self._held or self._ending):
            for request in self._requests:
                request.cancel()
            return
        if self._send_at() <= now:
            self._send(now)
        times = [self._send_at()]
        times += [lease.loss.deadline for lease in self._held]
        times += [self._give_up_at(lease) for lease in self._ending]
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(max(min(times) - now, 0.001), self._step)

    def _expire(self, now: float) -> None:
        for lease in list(self._held):
            if lease.loss.is_set():
                self._lose(lease)
        for lease in list(self._ending):
            if self._give_up_at(lease) <= now:
                streams = ", ".join(link.stream for link in lease.links[:3])
                log.warning("the server has not confirmed the end of a lease, so messages of %s may come again", streams)
                self._close(lease, may_have_work=True)

    def _give_up_at(self, lease: Lease) -> float:
        assert lease.ended_at is not None, "only an end is given up"
        soon = lease.ended_at + LAST_ATTEMPT_SECONDS
        return soon if self._is_hurried else max(soon, lease.loss.deadline)

    def _send_at(self) -> float:
        leases = self._held | self._ending
        due_at = min(-math.inf if lease.is_urgent else lease.renew_at for lease in leases)
        shortest = LAST_ATTEMPT_SECONDS if self._is_hurried and self._ending else math.inf
        shortest = min(shortest, *(lease.seconds for lease in leases))
        pause = min(shortest * HEDGE_FRACTION, HEDGE_SECONDS_MAX)
        if not self._requests:
            pause = min(pause, self._backoff_seconds)
        return max(due_at, self._sent_at + pause)

    def _send(self, now: float) -> None:
        renews_all = any(lease.renew_at <= now for lease in self._held)
        leases = [lease for lease in self._held | self._ending if renews_all or lease.is_urgent]
        leases.sort(key=lambda lease: lease.renew_at)
        reports = [lease.report() for lease in leases[:LEASES_PER_REQUEST]]
        request = asyncio.create_task(self._request(reports, list(self._requests)))
        request.add_done_callback(self._note_request_done)
        self._requests.append(request)
        self._sent_at = now

    def _note_request_done(self, request: asyncio.Task[None]) -> None:
        self._requests.remove(request)
        self.wake()

    async def _request(self, reports: list[Report], earlier: list[asyncio.Task[None]]) -> None:
        try:
            outcomes = await renewals.send(self._session, self._path, reports)
        except Exception as error:
            self._abandon(reports, error)
            return
        failure: Failure | None = None
        for report, outcome in zip(reports, outcomes, strict=True):
            if isinstance(outcome, Result):
                self._apply(report, outcome)
            elif retries.judge(outcome, True, self._session.tokens.can_renew).then == "fail":
                self._abandon([report], outcome.error(False))
            else:
                failure = outcome
        if failure:
            self._back_off(failure)
            return
        self._backoff = retries.Backoff()
        self._backoff_seconds = 0.0
        for request in earlier:
            request.cancel()

    def _back_off(self, failure: Failure) -> None:
        if failure.status == 401:
            self._session.tokens.forget()
        self._backoff_seconds = self._backoff.next_ms(failure, random.random()) / 1000

    def _apply(self, report: Report, result: Result) -> None:
        lease = report.lease
        if result.refusal == "INVALID_OFFSET" and report.acks:
            lease.note_invalid_offset(report)
        elif result.refusal:
            self._lose(lease)
            self._close(lease, may_have_work=True)
        elif report.is_end:
            self._close(lease, result.may_have_work)
        else:
            lease.token = result.token or lease.token
            lease.note_accepted(report)

    def _abandon(self, reports: list[Report], error: Exception) -> None:
        """No retry can help, and further claims would only repeat their events."""
        self._listener.fail(error)
        for report in reports:
            self._lose(report.lease)
            self._close(report.lease, may_have_work=True)

    def _lose(self, lease: Lease) -> None:
        if lease in self._held:
            self._held.remove(lease)
            lease.loss.set()
            self._listener.note_lost(lease)

    def _close(self, lease: Lease, may_have_work: bool) -> None:
        self._ending.discard(lease)
        self._listener.note_closed(lease, may_have_work)
