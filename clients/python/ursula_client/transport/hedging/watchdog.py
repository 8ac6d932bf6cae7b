"""A timer that tells a silent connection from a blocked event loop, and raises alarms within the budget."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from time import monotonic

from . import policy

# After the limit, the event loop gets this time to deliver what has arrived.
CONFIRM_SECONDS = 0.02
# A timer that fires later than this proves nothing.
LATE_SECONDS = 0.1
# An event loop that is always late must leave a dead gateway, too.
LATE_CHECKS_MAX = 3
# How often a silent connection looks at the hedge delay and the budget, which other requests change.
POLL_SECONDS = 0.1


class Watchdog(ABC):
    """Progress does not move the timer, so it costs only a look at the clock."""

    def __init__(self, shared: policy.Policy) -> None:
        self._policy = shared
        self._cost = 0
        """The tokens that alarms have taken."""
        self._delay_at_alarm = 0.0
        self._since: float | None = None
        self._timer: asyncio.TimerHandle | None = None

    @abstractmethod
    def _limit(self, hedge_delay: float) -> float:
        """How many seconds of silence cause an alarm."""

    @abstractmethod
    def _alarm(self) -> None: ...

    def watch(self) -> None:
        """A wait for the socket begins."""
        self._since = monotonic()
        if self._timer is None:
            self._check_after(self._limit(policy.DELAY_MIN_SECONDS))

    def stop(self) -> None:
        self._since = None
        if self._timer:
            self._timer.cancel()
            self._timer = None

    def _note_overtaken(self, latency: float) -> None:
        self._policy.note_overtaken(latency, self._delay_at_alarm, self._cost, monotonic())

    def _check_after(self, seconds: float, checks: int = 0) -> None:
        self._timer = asyncio.get_running_loop().call_later(seconds, self._check, monotonic() + seconds, checks)

    def _check(self, due_at: float, checks: int) -> None:
        """`checks` counts the earlier ones in a row that have found the limit exceeded."""
        self._timer = None
        if self._since is None:
            return
        now = monotonic()
        silence = now - self._since
        delay = self._policy.delay_of(self._since, now)
        until_earliest = self._limit(policy.DELAY_MIN_SECONDS) - silence
        if until_earliest > 0:
            self._check_after(until_earliest)
        elif silence < self._limit(delay):
            self._check_after(POLL_SECONDS)
        elif now - due_at > LATE_SECONDS and checks < LATE_CHECKS_MAX:
            self._check_after(POLL_SECONDS, checks + 1)
        elif checks == 0:
            self._check_after(CONFIRM_SECONDS, 1)
        elif (cost := self._policy.spend(self._since, now)) is None:
            self._check_after(POLL_SECONDS, checks)
        else:
            self._cost += cost
            self._delay_at_alarm = delay
            self._alarm()
