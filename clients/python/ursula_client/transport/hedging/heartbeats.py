"""Interrupts a live reader whose connection misses the heartbeats that the server has announced."""

from __future__ import annotations

import math
from time import monotonic

from ..http import Http, Response, Witness
from .policy import Policy
from .watchdog import Watchdog

# The limit without an announcement or a budget. By default, servers send something every 15 seconds.
SILENCE_SECONDS = 45.0
ACTIVE_INTERVAL_MAX_MS = 1000
MISSED_HEARTBEATS = 3
MARGIN_MAX_SECONDS = 5.0
# A reader forgets its alarms after this time without one.
ALARMS_SECONDS = 60.0


class Heartbeats(Watchdog):
    """Watches the connections of one reader, one after the other."""

    def __init__(self, policy: Policy, http: Http) -> None:
        super().__init__(policy)
        self.mode = "active"
        """What the next connection asks for."""
        self._http = http
        self._response: Response | None = None
        self._interval_ms: int | None = None
        self._alarms = 0
        self._alarmed_at = -math.inf
        self._witness: Witness | None = None
        """The connection of the last alarm, until the next one has answered."""

    def note_connected(self, response: Response) -> None:
        if self._witness and self._witness.is_silent:
            self._note_overtaken(response.transfer.latency)
        self.close()
        self._cost = 0
        self._response = response
        self._interval_ms = None

    def note_bytes(self, interval_ms: int | None) -> None:
        """The wait has ended. `interval_ms` is the last announcement on this connection."""
        self._since = None
        if interval_ms != self._interval_ms and interval_ms is not None and self._response:
            self.stop()
            self._interval_ms = interval_ms
            self.mode = "active" if interval_ms <= ACTIVE_INTERVAL_MAX_MS else "idle"
            self._response.seconds = max(SILENCE_SECONDS, silence_limit(interval_ms, 0))

    def close(self) -> None:
        self.stop()
        if self._witness:
            self._witness.close()
            self._witness = None

    def _limit(self, hedge_delay: float) -> float:
        assert self._interval_ms is not None, "only a connection with an announcement is watched"
        return max(silence_limit(self._interval_ms, self._recent_alarms()), hedge_delay)

    def _recent_alarms(self) -> int:
        return self._alarms if monotonic() - self._alarmed_at < ALARMS_SECONDS else 0

    def _alarm(self) -> None:
        assert self._response, "only a connected reader is watched"
        self._alarms = self._recent_alarms() + 1
        self._alarmed_at = monotonic()
        self._http.fail_over(self._response.transfer)
        self._witness = self._response.interrupt()


def silence_limit(interval_ms: int, alarms: int) -> float:
    """In seconds. Each recent alarm after the first doubles it."""
    interval = interval_ms / 1000
    limit = min(MISSED_HEARTBEATS * interval, interval + MARGIN_MAX_SECONDS)
    doublings = min(max(alarms - 1, 0), 16)
    return max(limit, min(limit * (1 << doublings), SILENCE_SECONDS))
