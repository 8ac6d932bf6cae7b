"""How a worker notices a silent connection by itself."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable

from ..transport.hedging.watchdog import Watchdog
from ..transport.media import JSON_HEADERS
from ..transport.session import Session

# A worker is busy for this time after a job has begun or ended.
BUSY_SECONDS = 3.0
BUSY_WAIT_SECONDS = 1.5
# A claim with work leads to at least three requests, and a check adds two. So one for this many adds less than 10 %.
CLAIMS_PER_CHECK = 7
CREDIT_MAX = 4 * CLAIMS_PER_CHECK


class Checks:
    """When a busy worker ends a silent wait early, and claims. Pure: callers pass the time."""

    def __init__(self) -> None:
        self._credit = CLAIMS_PER_CHECK
        self._job_at = -math.inf

    def note_job(self, now: float) -> None:
        self._job_at = now

    def earn(self) -> None:
        """Counts a claim with work."""
        self._credit = min(CREDIT_MAX, self._credit + 1)

    def spend(self) -> None:
        self._credit -= CLAIMS_PER_CHECK

    def wait_limit(self, now: float) -> float | None:
        is_busy = now - self._job_at < BUSY_SECONDS
        return BUSY_WAIT_SECONDS if is_busy and self._credit >= CLAIMS_PER_CHECK else None


class ClaimWatchdog(Watchdog):
    """When a claim is overdue, a hedged request looks for a working connection. Then the next claim may begin."""

    def __init__(self, session: Session, path: str, on_overtaken: Callable[[], None]) -> None:
        super().__init__(session.hedging)
        self.is_overtaken = False
        self._session = session
        self._path = path
        self._on_overtaken = on_overtaken
        self._overtaking: asyncio.Task[None] | None = None

    def stop(self) -> None:
        super().stop()
        if self._overtaking and not self._overtaking.get_loop().is_closed():
            self._overtaking.cancel()

    def _limit(self, hedge_delay: float) -> float:
        return hedge_delay

    def _alarm(self) -> None:
        self._overtaking = asyncio.create_task(self._overtake())

    async def _overtake(self) -> None:
        # The next claim reports any failure.
        await self._session.exchange("POST", f"{self._path}/renew", JSON_HEADERS, b'{"leases":[]}')
        self.is_overtaken = True
        self._on_overtaken()
