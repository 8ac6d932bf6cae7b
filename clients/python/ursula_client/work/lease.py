"""What a worker has claimed, how far it has come, and what the server does not know yet. Sends nothing."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

# A lease is renewed so often during its time.
RENEWALS = 3


class Loss(threading.Event):
    """Set when a lease is lost. `is_set` reads the clock, because the timers of a blocked event loop are late."""

    def __init__(self, deadline: float) -> None:
        super().__init__()
        self.deadline = deadline

    def is_set(self) -> bool:
        if time.monotonic() >= self.deadline:
            self.set()
        return super().is_set()


class Link:
    """One stream of a lease."""

    def __init__(self, claimed: Mapping[str, Any]) -> None:
        self.stream: str = claimed["path"]
        self.acked: str = claimed["acked_offset"]
        self.tail: str = claimed["tail_offset"]
        self.attempt: int = claimed["attempt"]
        """That of the first event."""
        self.producer_id: str = claimed["producer_id"]
        self.done = self.acked
        """The offset after the last event that was handled or skipped."""
        self.is_finished = False
        self.is_replaced = False
        """Whether the server has refused an offset, because the name belongs to another stream now."""
        self.has_failed = False
        self.retry_after: float | None = None
        self.reason: str | None = None
        self.acknowledged: asyncio.Future[None] | None = None
        """What its job waits for, if the server must know `done` before the next event begins."""

    @property
    def has_progress(self) -> bool:
        return self.done != self.acked and not self.is_replaced


@dataclass(slots=True)
class Report:
    """What one request says about a lease."""

    lease: Lease
    acks: dict[Link, str]
    is_end: bool
    sent_at: float


class Lease:
    """One claim. Its times are those of `time.monotonic`, and count from the start of a request."""

    def __init__(self, claim: Mapping[str, Any], is_of_all: bool, since: float) -> None:
        self.token: str = claim["token"]
        self.wake_id: str = claim["wake_id"]
        self.generation: int = claim["generation"]
        self.seconds: float = claim["lease_ttl_ms"] / 1000
        self.links = [Link(link) for link in claim["streams"] if link["has_pending"]]
        self.is_of_all = is_of_all
        """Whether it is the lease of the whole subscription."""
        self.links_left = len(self.links)
        self.renew_at = since + self.seconds / RENEWALS
        self.loss = Loss(since + self.seconds)
        self.ended_at: float | None = None
        """When its last job ended."""
        self._suspects: list[Link] = []
        """One invalid offset refuses a whole report. These links are then acknowledged one at a time."""

    @property
    def failed(self) -> list[Link]:
        return [link for link in self.links if link.has_failed and not link.is_replaced]

    @property
    def is_stopped(self) -> bool:
        """Whether it leaves work that has not failed."""
        return any(link.is_replaced or not (link.is_finished or link.has_failed) for link in self.links)

    @property
    def is_urgent(self) -> bool:
        """Whether its report cannot wait for the next renewal."""
        if self.ended_at is not None or self._suspects:
            return True
        return any(link.acknowledged and not link.acknowledged.done() for link in self.links)

    def report(self) -> Report:
        links = self._suspects[:1] or self.links
        acks = {link: link.done for link in links if link.has_progress}
        is_end = self.ended_at is not None and not self._suspects
        return Report(self, acks, is_end, time.monotonic())

    def note_accepted(self, report: Report) -> None:
        if not self.loss.is_set():
            self.loss.deadline = max(self.loss.deadline, report.sent_at + self.seconds)
            self.renew_at = max(self.renew_at, report.sent_at + self.seconds / RENEWALS)
        for link, offset in report.acks.items():
            link.acked = max(link.acked, offset)
        self._suspects = [link for link in self._suspects if link.has_progress and link not in report.acks]
        self._resume_jobs()

    def note_invalid_offset(self, report: Report) -> None:
        self._suspects = list(report.acks)
        if len(self._suspects) == 1:
            self._suspects.pop().is_replaced = True
            self._resume_jobs()

    def _resume_jobs(self) -> None:
        for link in self.links:
            if link.acknowledged and not link.acknowledged.done() and not link.has_progress:
                link.acknowledged.set_result(None)
