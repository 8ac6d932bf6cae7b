"""A stream to write to, and what the writers of one client share."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import Any, Protocol

from ..transport.address import stream_path
from ..transport.session import Session
from .cohort import Cohort
from .sender import Sender

# Failed writers that a client keeps for `close`. The log has all of them.
UNNOTICED_MAX = 100


@dataclass(slots=True, frozen=True)
class Target:
    """A stream to append to."""

    session: WriteSession
    bucket: str
    """The path of the bucket."""
    name: str
    content_type: str

    @property
    def path(self) -> str:
        return stream_path(self.bucket, self.name)


class Renewal(Protocol):
    """Keeps the timer of a writer from firing, until the writer or its client ends."""

    is_in_block: bool

    def seal(self) -> None: ...

    async def cancel(self) -> None: ...

    def stop(self) -> None: ...


class WriteSession(Session):
    """A session with the state of its writers."""

    def _reset(self) -> None:
        super()._reset()
        self.unnoticed: dict[Any, None] = {}
        """The outboxes of writers whose error no call has raised yet, oldest first."""
        self.stranded: set[asyncio.Task[None]] = set()
        """Senders whose event loop has stopped for good."""
        self.keepalives: set[Renewal] = set()
        self._senders: dict[str, Sender] = {}
        self._cohorts: dict[str, Cohort] = {}

    def cohort(self, bucket: str) -> Cohort:
        """One that takes another member, in the running event loop."""
        cohort = self._cohorts.get(bucket)
        if cohort is None or not cohort.is_open():
            self._before_start()
            cohort = self._cohorts[bucket] = Cohort(self.sender(bucket), self.exchange)
        return cohort

    def sender(self, bucket: str) -> Sender:
        """That of the running event loop."""
        sender = self._senders.get(bucket)
        if sender is None or not sender.is_current:
            sender = self._senders[bucket] = Sender(bucket)
        return sender

    def remember_unnoticed(self, outbox: object) -> None:
        if len(self.unnoticed) < UNNOTICED_MAX:
            self.unnoticed[outbox] = None
