"""Renews the idle timer that marks a run as abandoned when its process has died. Writers and integrations share it.

It runs in the library's thread, so a blocked event loop does not look like a death. All runs of a stream share the id of the timer, so
that of a dead predecessor is replaced and marks no successor. Its condition names its run, so an orderly end leaves the timer of a
successor. See docs/adr/0071-timers.md.
"""

from __future__ import annotations

import asyncio
import json
import secrets
import time
import weakref
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Future
from dataclasses import replace
from typing import Any

from ..transport.cancellation import wait_for_future
from ..transport.encoding import Encoder
from ..transport.errors import NotFoundError, UnavailableError, UrsulaError, log
from ..transport.media import is_json
from ..transport.portal import portal
from ..transport.retries import Failure
from ..transport.session import Attempts
from ..transport.waking import Pause
from . import attributes, producer, timers
from .outbox import Outbox
from .target import Target
from .wire import Append

ID = "alive"
# The id of the timer that breaks the condition of a writer's own timer.
END_ID = "alive-end"
RUNNING = {"status": "running"}
ABANDONED = {"status": "failed", "error": "abandoned"}
IDLE_MS_MIN = 100
# The timer is renewed so often during its time.
RENEWALS = 3
RETRY_SECONDS = 1.0
TIMEOUT_SECONDS = 5.0
# A renewal that hangs leaves time for another one.
TIMEOUT_FRACTION = 0.2
# The number of refused renewals that causes a warning. Fewer can come from a token that is being replaced.
WARN_REFUSALS = 3
# The stream has ended, or belongs to a successor. Every other error may pass.
ENDED = ("bucket_not_found", "producer_epoch_stale", "stream_closed", "stream_gone", "stream_not_found")

Send = Callable[[timers.Request], Awaitable[None]]


class Keepalive:
    """Has at most one request in flight, so that an end comes after the last setting. Only the library's event loop calls it.

    Args:
        own: the part of each condition that names the run.
        is_needed: whether the run goes on, if nothing has called `stop_renewing`.
        effects: further options of the timer.
    """

    def __init__(self, target: Target, seconds: float, own: Mapping[str, Any], is_needed: Callable[[], bool], **effects: Any) -> None:
        self._target, self._seconds, self._own, self._is_needed = target, seconds, own, is_needed
        self._timer = {"idle": seconds, "attributes": ABANDONED, **effects}
        self._has_status = "run" in own
        """Whether the timer holds only while the status is `running`."""
        self._stopped = asyncio.Event()
        self._key: str | None = None
        """Kept until a setting is complete, so that a delayed attempt has no effect."""
        self._refusals = 0
        """Since the last successful renewal."""
        self._may_be_set = False
        self.is_refused = False
        """Whether the server or the token has not allowed the timer from the start."""
        self.renewed_at: float | None = None
        """When the last successful setting or renewal began, by the wall clock, which also runs while a machine sleeps."""

    @property
    def is_stopped(self) -> bool:
        return self._stopped.is_set()

    def stop_renewing(self) -> None:
        """Leaves the timer."""
        self._stopped.set()

    async def keep(self, ends_with_status: bool = False) -> None:
        """Sets a missing timer and renews it, until it is stopped or no longer needed, or until the status has ended its run."""
        interval = self._seconds / RENEWALS
        pause = 0.0 if self.renewed_at is None else interval
        while await self._pause(pause):
            try:
                if not self.is_refused and not await self._renew() and ends_with_status:
                    self.stop_renewing()
                self._refusals = 0
                pause = interval
            except UrsulaError as error:
                self._note_failure(error)
                pause = min(RETRY_SECONDS, interval)

    async def replace_timer(self, ending: Mapping[str, Any]) -> None:
        """Unlike a cancellation, a timer has a condition, and so spares a later run. Outlasts any outage."""
        while True:
            try:
                await self._set_while_running(self._send_once, "last", ending)
                return
            except UnavailableError:
                await asyncio.sleep(RETRY_SECONDS)
            except UrsulaError:
                return

    async def _pause(self, seconds: float) -> bool:
        """Returns whether to go on. A sleep of the process ends it, because the timer may have fired."""
        stopping = asyncio.create_task(self._stopped.wait())
        await Pause().wait(seconds, stopping)
        stopping.cancel()
        return not self.is_stopped and self._is_needed()

    def _note_failure(self, error: UrsulaError) -> None:
        """Warns once of refusals. An outage does not count, because it fires no timer."""
        self._may_be_set |= error.may_be_applied
        if error.code in ENDED:
            self.stop_renewing()
        elif not self._may_be_set and not isinstance(error, UnavailableError):
            self.is_refused = True
        elif error.status in range(400, 500) or error.code == "token_unavailable":
            self._refusals += 1
            if self._refusals == WARN_REFUSALS:
                log.warning("cannot renew the timer of %s, so its run may be marked as abandoned: %s", self._target.name, error)

    async def _renew(self) -> bool:
        """Returns whether the timer is set. It can be gone, for example because the process was frozen."""
        if self.renewed_at is not None:
            began_at = time.time()
            try:
                await self._send_once(timers.renewal(ID), min(TIMEOUT_SECONDS, self._seconds * TIMEOUT_FRACTION))
                self.renewed_at, self._key = began_at, None
                return True
            except UrsulaError as error:
                if error.code != "timer_not_found":
                    raise

        return not self.is_stopped and await self._set(self._send_once)

    async def _set(self, send: Send) -> bool:
        """Takes back a mark, and spares a status that follows `running`. Returns whether the timer is set."""
        began_at = time.time()
        if self._has_status:
            is_set = await self._set_while_running(send, "running", self._timer)
        elif is_set := await self._set_if_met(send, "running", self._timer, RUNNING):
            self._has_status = True
        else:
            await self._unmark(send)
            is_set = await self._set_if_met(send, "always", self._timer, {})

        self.renewed_at, self._key = began_at, None
        self._may_be_set = True
        return is_set

    async def _set_while_running(self, send: Send, step: str, timer: Mapping[str, Any]) -> bool:
        if await self._set_if_met(send, step, timer, RUNNING):
            return True
        return await self._unmark(send) and await self._set_if_met(send, step, timer, RUNNING)

    async def _unmark(self, send: Send) -> bool:
        """Returns whether there was a mark. Unlike a patch, a timer is fenced and needs no read."""
        unmarked = {"status": "running" if self._has_status else None, "error": None}
        return await self._set_if_met(send, "unmark", patch_now(unmarked), ABANDONED)

    async def _set_if_met(self, send: Send, step: str, timer: Mapping[str, Any], condition: Mapping[str, Any]) -> bool:
        """Each step has its own key, because the server accepts a known key whatever the condition."""
        self._key = self._key or secrets.token_hex(16)
        body = definition({**timer, "while_": {**condition, **self._own}})
        try:
            await send(timers.setting(ID, body, f"{self._key}-{step}"))
        except UrsulaError as error:
            if error.code != "timer_condition_unmet":
                raise
            return False
        return True

    def _producer_headers(self) -> Mapping[str, str]:
        return {}

    async def _send_once(self, request: timers.Request, seconds: float = TIMEOUT_SECONDS) -> None:
        """The usual retries would pause for too long, and give up."""
        session = self._target.session
        headers = {**request.headers, **self._producer_headers()}
        outcome = await session.exchange(request.method, request.path(self._target), headers, request.body, seconds)
        if not isinstance(outcome, Failure):
            return

        if outcome.status == 401 and session.tokens.can_renew:
            session.tokens.forget()
            outcome.retry = "later"
        raise outcome.error(outcome.may_be_applied)


class WriterKeepalive(Keepalive):
    """The keepalive of a writer with `abandon_after`. It begins at once, and any event loop can call the methods below."""

    def __init__(
        self, writer: object, outbox: Outbox, target: Target, settings: Mapping[str, str], idle: timers.Duration, sets_status: bool
    ) -> None:
        idle_ms = timers.milliseconds("abandon_after", idle)
        if idle_ms < IDLE_MS_MIN:
            raise ValueError(f"abandon_after is at least {IDLE_MS_MIN / 1000} seconds, not {idle!r}")

        name = secrets.token_hex(8)
        self._end_flag = f"ending-{name}"
        """An attribute that exists only for a moment, at the orderly end."""
        own = {"run": name} if sets_status else {self._end_flag: None}
        effects = {"data": {"type": "abandoned"}} if is_json(target.content_type) else {}
        target = replace(target, session=target.session.in_background(portal.start))
        alive = weakref.ref(writer)
        super().__init__(target, idle_ms / 1000, own, lambda: alive() is not None and not outbox.has_failed, **effects)

        self._outbox, self._sets_status = outbox, sets_status
        self.has_ended = False
        self.is_in_block = False
        """Whether a `with` block ends the writer. Its client then does not."""
        self._begun: Future[None] = Future()
        # A caller that is cancelled must not cancel this future.
        self._begun.set_running_or_notify_cancel()
        outbox.producer.precondition = self._begun
        outbox.outlast_outages()
        outbox.session.keepalives.add(self)
        self._running = portal.submit(self._run(settings))

    @property
    def has_status_to_set(self) -> bool:
        """Whether the end sets a status or takes back a mark, which a closed stream would refuse."""
        return self._sets_status or (self.renewed_at is not None and time.time() - self.renewed_at >= self._seconds)

    async def begun(self) -> None:
        """Returns when the timer has been set, or raises."""
        if not self._outbox.is_inherited:
            await wait_for_future(self._begun)

    def seal(self) -> None:
        """A message after the end would have no timer, and follow the status `done`."""
        if not self.has_ended and not self._outbox.is_inherited:
            self._outbox.seal()

    def stop(self) -> None:
        """Lets the timer fire."""
        if not self.has_ended and not self._outbox.is_inherited:
            portal.start(self._stop())
        self.has_ended = True

    async def cancel(self) -> None:
        """The orderly end. It does nothing for a writer that has stopped or failed."""
        is_orderly = not self.has_ended and not self._outbox.is_inherited and self._is_needed()
        self.stop()
        if is_orderly:
            await wait_for_future(portal.submit(self._cancel()))

    def _producer_headers(self) -> Mapping[str, str]:
        return self._outbox.producer.identity()

    async def _run(self, settings: Mapping[str, str]) -> None:
        try:
            await self._begin(settings)
        except Exception as error:
            self._begun.set_exception(error)
        else:
            self._begun.set_result(None)
            await self.keep()
        finally:
            self._outbox.session.keepalives.discard(self)

    async def _begin(self, settings: Mapping[str, str]) -> None:
        try:
            await self._set_first()
        except NotFoundError:
            await producer.create(self._target, Append(b"", settings), self._attempts("PUT"))
            await self._set_first()

    async def _set_first(self) -> None:
        if self._sets_status:
            await self._ask(timers.setting(ID, definition(patch_now({**RUNNING, **self._own, "error": None}))))
        await self._set(self._ask)

    async def _stop(self) -> None:
        self.stop_renewing()

    async def _cancel(self) -> None:
        await asyncio.shield(asyncio.wrap_future(self._running))
        await self.begun()

        try:
            await (self._end_run() if self._sets_status else self._cancel_own())
        except UrsulaError as error:
            if error.code not in ENDED:
                raise

    async def _end_run(self) -> None:
        """Spares a later run and a final status of the program, but not the mark of a freeze."""
        for step, before in (("done", RUNNING), ("done-after-mark", ABANDONED)):
            if await self._set_if_met(self._ask, step, patch_now({"status": "done", "error": None}), before):
                return

    async def _cancel_own(self) -> None:
        """The flag cancels the timer only if its condition names this writer."""
        if self.has_status_to_set:
            # The writer has woken from a freeze, and ends before a renewal has taken back its mark.
            await self._unmark(self._ask)

        try:
            await self._ask(timers.setting(END_ID, definition(patch_now({self._end_flag: True}))))
        except UrsulaError as error:
            if error.code not in ("too_many_timers", "attributes_too_large"):
                raise
            # A successor sets its timer again with its next renewal.
            await self._ask(timers.cancellation(ID))
            return

        # Neither a takeover nor a close refuses a patch.
        await attributes.update(self._target, json.dumps({self._end_flag: None}), {})

    async def _ask(self, request: timers.Request) -> None:
        await timers.ask(self._target, request, self._producer_headers(), attempts=self._attempts(request.method))

    def _attempts(self, method: str) -> Attempts:
        return Attempts(self._target.session, method, is_of_run=True)


def patch_now(patch: Mapping[str, Any]) -> dict[str, Any]:
    """A timer that patches the attributes at once."""
    return {"after": 0, "attributes": patch}


def definition(timer: Mapping[str, Any]) -> bytes:
    return timers.definition(timer, Encoder(None))
