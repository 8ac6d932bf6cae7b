"""Keeps the timer from firing. Runs in the library's thread, so a blocked event loop does not look like a death."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from ...transport.errors import UrsulaError, log
from ...transport.retries import Answer
from .. import timers
from ..target import Target

ID = "alive"
ABANDONED = {"status": "failed", "error": "abandoned"}
# The timer is renewed so often during its time.
RENEWALS = 3
RETRY_SECONDS = 1.0
TIMEOUT_SECONDS = 5.0
# A renewal that hangs leaves time for another one.
TIMEOUT_FRACTION = 0.2
# The number of refused renewals that causes a warning. Fewer can come from a token that is being replaced.
WARN_REFUSALS = 3
# The stream has ended, or belongs to a successor. Every other error may pass.
FINAL_CODES = (
    "bucket_not_found",
    "producer_epoch_stale",
    "stream_closed",
    "stream_gone",
    "stream_not_found",
    "timer_condition_unmet",
)


class Keepalive:
    """Has at most one request in flight, so that a cancellation comes after the last setting."""

    def __init__(self, target: Target, seconds: float, definition: bytes) -> None:
        self._target = target
        self._seconds = seconds
        self._definition = definition
        self._setting: timers.Request | None = None
        """Kept for its key until it succeeds, so that a delayed attempt has no effect."""
        self._stopped = asyncio.Event()
        self._refusals = 0
        """Since the last successful renewal."""

    def _is_needed(self) -> bool:
        raise NotImplementedError

    def _producer_headers(self) -> Mapping[str, str]:
        return {}

    async def _keep(self) -> None:
        """Renews a timer that is set, until it is stopped or no longer needed."""
        interval = self._seconds / RENEWALS
        pause = interval
        while await self._pause(pause):
            try:
                await self._renew()
                self._refusals = 0
                pause = interval
            except UrsulaError as error:
                if error.code in FINAL_CODES:
                    self._stopped.set()
                else:
                    self._note_failure(error)
                pause = min(RETRY_SECONDS, interval)

    def _note_failure(self, error: UrsulaError) -> None:
        """Warns once of refusals. An outage does not count, because it fires no timer."""
        if error.status not in range(400, 500) and error.code != "token_unavailable":
            return
        self._refusals += 1
        if self._refusals == WARN_REFUSALS:
            message = "cannot renew the timer of %s, so its run may be marked as abandoned: %s"
            log.warning(message, self._target.name, error)

    async def _pause(self, seconds: float) -> bool:
        """Returns whether to go on."""
        try:
            await asyncio.wait_for(self._stopped.wait(), seconds)
        except asyncio.TimeoutError:
            return not self._stopped.is_set() and self._is_needed()
        return False

    async def _renew(self) -> None:
        try:
            await self._send(timers.renewal(ID), min(TIMEOUT_SECONDS, self._seconds * TIMEOUT_FRACTION))
            self._setting = None
        except UrsulaError as error:
            if error.code != "timer_not_found":
                raise
            if not self._stopped.is_set():
                await self._restore()

    async def _restore(self) -> None:
        """The timer is gone, for example because the process was frozen."""
        raise NotImplementedError

    async def _set(self) -> None:
        self._setting = self._setting or timers.setting(ID, self._definition)
        await self._send(self._setting)
        self._setting = None

    async def _send(self, request: timers.Request, seconds: float = TIMEOUT_SECONDS) -> None:
        headers = {**request.headers, **self._producer_headers()}
        await self._attempt(request.method, request.path(self._target), headers, request.body, seconds)

    async def _attempt(
        self,
        method: str,
        path: str,
        headers: Mapping[str, str],
        body: bytes = b"",
        seconds: float = TIMEOUT_SECONDS,
    ) -> Answer:
        """Sends a request once. The usual retries would pause for too long, and give up."""
        session = self._target.session
        outcome = await session.exchange(method, path, headers, body, seconds)
        if isinstance(outcome, Answer):
            return outcome
        if outcome.status == 401 and session.tokens.can_renew:
            session.tokens.forget()
            outcome.retry = "later"
        raise outcome.error(outcome.may_be_applied)
