"""Which requests are hedged, after which delay, and within which budget. Pure: callers pass the time, in seconds."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping

DELAY_MIN_SECONDS = 0.75
FIRST_DELAY_SECONDS = 2.0
DELAY_PER_LATENCY = 4
# The weight of a sample above the usual latency, and of one below.
RISE_WEIGHT = 0.5
FALL_WEIGHT = 0.25
# A client that only follows streams has few samples, so those of a slow start must fade.
HALF_LIFE_SECONDS = 5.0
UPLOAD_BYTES_PER_SECOND = 256 << 10

TOKENS_PER_REQUEST = 0.05
BURST = 3.0
# A stuck client earns no tokens, so an empty bucket lends one after this time, which doubles with each token of debt.
LOAN_SECONDS = 1.0
# A server that resumes after a pause may answer a copy first. The other connections get this time for their answers.
GRACE_SECONDS = 0.1

SLOW_READ = re.compile(r"/__ds/state/|[?&](where=|contains=)")
# A second claim takes further leases, and a second undelete may bring back another stream of the name.
UNSAFE_POST = re.compile(r"/__ds/(undelete/|subscriptions/[^/]+/claim$)")


class Policy:
    """The usual latency of one client, and its token bucket for copies and alarms."""

    def __init__(self) -> None:
        self.on_evidence: set[Callable[[], None]] = set()
        """Each is called once, at the next evidence."""
        self._latency: float | None = None
        self._sampled_at = 0.0
        self._tokens = BURST
        self._spent_at = -math.inf
        self._evidence_at = -math.inf
        self._delay_at_evidence = 0.0
        self._grace_until = -math.inf

    def delay(self, now: float) -> float:
        """The hedge delay."""
        if self._latency is None:
            return FIRST_DELAY_SECONDS
        return max(DELAY_MIN_SECONDS, DELAY_PER_LATENCY * self._latency * self._freshness(now))

    def delay_of(self, silent_since: float, now: float) -> float:
        """That of one connection. Thousands of reconnects raise the latency, which must not hold up the last ones."""
        delay = self.delay(now)
        return min(delay, self._delay_at_evidence) if silent_since < self._evidence_at else delay

    def note_latency(self, seconds: float, now: float) -> None:
        # The time of the request itself does not age the earlier samples.
        usual = seconds if self._latency is None else self._latency * self._freshness(now - seconds)
        weight = RISE_WEIGHT if seconds > usual else FALL_WEIGHT
        self._latency = usual + weight * (seconds - usual)
        self._sampled_at = now

    def _freshness(self, now: float) -> float:
        age = now - self._sampled_at
        return math.pow(0.5, age / HALF_LIFE_SECONDS) if age > 0 else 1.0

    def note_request(self) -> None:
        if self._tokens < BURST:
            self._tokens = min(BURST, self._tokens + TOKENS_PER_REQUEST)

    def spend(self, silent_since: float, now: float) -> int | None:
        """Pays for a copy or an alarm. Returns its cost in tokens, or None if it must wait."""
        if silent_since < self._evidence_at:
            return 0 if now >= self._grace_until else None
        if self._tokens < 1 and now - self._spent_at < LOAN_SECONDS * 2**-self._tokens:
            return None
        self._tokens -= 1
        self._spent_at = now
        return 1

    def note_overtaken(self, latency: float, delay_at_alarm: float, cost: int, now: float) -> None:
        """A new connection has answered while the old one is still silent. A prompt answer rules out an overload."""
        if latency <= delay_at_alarm / 2:
            self._tokens = min(BURST, self._tokens + cost)
            if now - self._evidence_at > DELAY_MIN_SECONDS:
                self._grace_until = now + GRACE_SECONDS
            self._evidence_at = now
            self._delay_at_evidence = delay_at_alarm
            while self.on_evidence:
                notify = self.on_evidence.pop()
                notify()


def is_event_stream(headers: Mapping[str, str]) -> bool:
    """Such a request is a read, also if it is a POST with a long list of names."""
    return headers.get("accept") == "text/event-stream"


def is_repeatable(method: str, target: str) -> bool:
    return method != "POST" or not UNSAFE_POST.search(target)


def allowance(method: str, target: str, headers: Mapping[str, str], body: bytes) -> float | None:
    """The seconds that a request adds to the hedge delay. None if it is unsafe to repeat, or often slow."""
    if is_event_stream(headers):
        return 0.0
    if method == "POST":
        upload = len(body) / UPLOAD_BYTES_PER_SECOND
        if "producer-id" in headers:
            return upload
        path, _, wait_ms = target.partition("?wait=")
        # Each line of this client has a producer, and none creates a stream.
        if path.endswith("/__ds/append"):
            return upload + int(wait_ms or 0) / 1000
        is_renewal = "/__ds/subscriptions/" in path and path.endswith("/renew")
        return upload if is_renewal else None
    if method == "PUT":
        creates_stream = "content-type" in headers and "/snapshot/" not in target
        is_empty = not body and "stream-forked-from" not in headers
        return 0.0 if creates_stream and is_empty else None
    if method in ("GET", "HEAD") and not SLOW_READ.search(target):
        return 0.0
    return None
