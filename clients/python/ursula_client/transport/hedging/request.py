"""A request that gets a copy on a new connection if it has no answer in time.

The original runs in the task of the caller, because a task for each request would slow down every append.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from enum import IntEnum
from time import monotonic

from ..connection import Transfer
from ..http import Http, Response
from ..retries import Failure
from .policy import Policy
from .watchdog import Watchdog

# Each copy has this much more time than the one before, until it is replaced.
DELAY_GROWTH = 1.5

Outcome = Response | Failure
Send = Callable[[Transfer], Awaitable[Outcome]]


class Rank(IntEnum):
    """The caller gets the higher of two outcomes."""

    TEMPORARY_FAILURE = 0
    REFUSAL = 1
    EXISTS = 2
    """A creation has found the stream, which the other request may have created."""
    SUCCESS = 3


class HedgedRequest(Watchdog):
    def __init__(self, policy: Policy, http: Http, send: Send, allowance: float, is_creation: bool) -> None:
        super().__init__(policy)
        self._http = http
        self._send = send
        self._allowance = allowance
        self._is_creation = is_creation
        self._original: Transfer | None = None
        """While it is in flight."""
        self._copies: list[Transfer] = []
        self._copying: asyncio.Task[None] | None = None
        """Sends the last copy. The earlier ones have ended."""
        self._answer_to_copy: Outcome | None = None
        self._retry_after = 0.0

    async def run(self, seconds: float) -> Outcome:
        """Copies do not prolong the time limit of `seconds`."""
        original = self._original = Transfer(self.watch)
        try:
            outcome = await self._send(original)
            self._original = None
            if self._copying:
                return await self._choose(original, outcome, self._copying, original.began_at + seconds)
            self._sample(original, outcome)
            return outcome
        finally:
            self.stop()
            self._original = None
            # The garbage collector closes the requests of a closed loop.
            if self._copying and not self._copying.get_loop().is_closed():
                self._copying.cancel()
                discard(self._answer_to_copy)

    async def _choose(
        self, original: Transfer, outcome: Outcome, copying: asyncio.Task[None], deadline: float
    ) -> Outcome:
        """The original has ended, by itself or because a copy has won."""
        rank = self._rank(outcome)
        if rank in (Rank.TEMPORARY_FAILURE, Rank.EXISTS) and self._answer_to_copy is None:
            now = monotonic()
            await asyncio.wait({copying}, timeout=min(self._limit(self._policy.delay(now)), deadline - now))
        copy = self._copies[-1]
        if original.is_aborted and rank is Rank.TEMPORARY_FAILURE:
            self._note_overtaken(self._latency(copy))
            self._http.retire_connections(copy.began_at)
        winner = original
        if self._answer_to_copy and self._rank(self._answer_to_copy) >= rank:
            discard(outcome)
            winner = copy
            outcome = self._answer_to_copy
            self._answer_to_copy = None
        self._sample(winner, outcome)
        outcome.has_copy = any(other.connection for other in (original, *self._copies) if other is not winner)
        return outcome

    def _limit(self, hedge_delay: float) -> float:
        delay = hedge_delay + self._allowance
        return max(delay * DELAY_GROWTH ** len(self._copies), self._retry_after) if self._copies else delay

    def _alarm(self) -> None:
        if self._original is None or self._answer_to_copy:
            return
        if self._copying:
            self._copying.cancel()
            self._http.avoid(self._copies[-1])
        self._http.avoid(self._original)
        copy = Transfer(self.watch, is_copy=True)
        self._copies.append(copy)
        self._copying = asyncio.create_task(self._send_copy(copy))

    async def _send_copy(self, copy: Transfer) -> None:
        outcome = await self._send(copy)
        self.stop()
        rank = self._rank(outcome)
        if isinstance(outcome, Failure) and rank is Rank.TEMPORARY_FAILURE:
            self._retry_after = outcome.wait_ms / 1000
            self.watch()
            return
        self._answer_to_copy = outcome
        if self._original and rank is Rank.EXISTS:
            await asyncio.sleep(self._policy.delay(monotonic()))
        if self._original:
            self._original.abort()

    def _rank(self, outcome: Outcome) -> Rank:
        if isinstance(outcome, Failure):
            return Rank.REFUSAL if outcome.retry == "no" and outcome.status else Rank.TEMPORARY_FAILURE
        return Rank.EXISTS if self._is_creation and outcome.status == 200 else Rank.SUCCESS

    def _latency(self, transfer: Transfer) -> float:
        return max(transfer.latency - self._allowance, 0.0)

    def _sample(self, transfer: Transfer, outcome: Outcome) -> None:
        if outcome.status and transfer.connection and not transfer.connection.has_slept:
            self._policy.note_latency(self._latency(transfer), monotonic())


def discard(outcome: Outcome | None) -> None:
    if isinstance(outcome, Response):
        outcome.close()
