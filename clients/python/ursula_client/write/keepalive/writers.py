"""The timer of a writer with `abandon_after`.

All writers of a stream share the id of the timer, so that of a dead predecessor is replaced and marks no successor. Its condition
names its writer, so an orderly end leaves the timer of a successor. See `docs/adr/0071-timers.md`.
"""

from __future__ import annotations

import asyncio
import json
import secrets
import weakref
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Future
from dataclasses import replace
from typing import Any

from ...transport.encoding import Encoder
from ...transport.errors import NotFoundError, UrsulaError
from ...transport.media import is_json
from ...transport.portal import portal
from ...transport.session import Attempts
from .. import attributes, producer, timers
from ..outbox import Outbox
from ..target import Target
from ..wire import Append
from .renewal import ABANDONED, FINAL_CODES, ID, Keepalive

IDLE_MS_MIN = 100
# The id of the timer that breaks the condition of a writer's own timer.
END_ID = "alive-end"
NO_ROOM_CODES = ("too_many_timers", "attributes_too_large")
RUNNING = {"status": "running"}

Send = Callable[[timers.Request], Awaitable[None]]


class WriterKeepalive(Keepalive):
    """Begins at once. Any event loop can call its public methods."""

    def __init__(
        self,
        writer: object,
        outbox: Outbox,
        target: Target,
        settings: Mapping[str, str],
        idle: timers.Duration,
        sets_status: bool,
    ) -> None:
        idle_ms = timers.milliseconds("abandon_after", idle)
        if idle_ms < IDLE_MS_MIN:
            raise ValueError(f"abandon_after is at least {IDLE_MS_MIN / 1000} seconds, not {idle!r}")
        options: timers.TimerOptions = {"idle": idle, "attributes": ABANDONED}
        if is_json(target.content_type):
            options["data"] = {"type": "abandoned"}

        name = secrets.token_hex(8)
        self.sets_status = sets_status
        self._end_flag = f"ending-{name}"
        """An attribute that exists only for a moment, at the orderly end."""
        self._own: dict[str, str | None] = {"run": name} if sets_status else {self._end_flag: None}
        """The part of each condition that names this writer."""

        target = replace(target, session=target.session.in_background(portal.start))
        super().__init__(target, idle_ms / 1000, definition({**options, "while_": self._own}))
        self._while_running = definition({**options, "while_": {**RUNNING, **self._own}})
        self._has_condition = sets_status
        self._key: str | None = None
        """Kept until a setting is complete, so that a delayed attempt has no effect."""
        self._writer = weakref.ref(writer)
        self._outbox = outbox
        self.has_ended = False
        self._begun: Future[None] = Future()
        # A caller that is cancelled must not cancel this future.
        self._begun.set_running_or_notify_cancel()
        outbox.producer.precondition = self._begun
        outbox.outlast_outages()
        outbox.session.keepalives.add(self)
        self._running = portal.submit(self._run(settings))

    async def begun(self) -> None:
        """Returns when the timer has been set, or raises."""
        if not self._outbox.is_inherited:
            await asyncio.wrap_future(self._begun)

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
            await asyncio.wrap_future(portal.submit(self._cancel()))

    def _is_needed(self) -> bool:
        return self._writer() is not None and not self._outbox.has_failed

    def _producer_headers(self) -> Mapping[str, str]:
        return self._outbox.producer.identity()

    async def _run(self, settings: Mapping[str, str]) -> None:
        try:
            await self._begin(settings)
        except Exception as error:
            self._begun.set_exception(error)
        else:
            self._begun.set_result(None)
            await self._keep()
        finally:
            self._outbox.session.keepalives.discard(self)

    async def _begin(self, settings: Mapping[str, str]) -> None:
        try:
            await self._set_first()
        except NotFoundError:
            await producer.create(self._target, Append(b"", settings), self._attempts("PUT"))
            await self._set_first()

    async def _set_first(self) -> None:
        if self.sets_status:
            await self._ask(timers.setting(ID, patch_now({**RUNNING, **self._own, "error": None})))

        await self._set_for_status(self._ask)

    async def _renew(self) -> None:
        await super()._renew()
        self._key = None

    async def _restore(self) -> None:
        await self._set_for_status(self._send)

    async def _set_for_status(self, send: Send) -> None:
        """Takes back a mark, and spares a status that follows `running`."""
        if await self._set_if_met(send, "running", self._while_running):
            self._has_condition = True
        elif not self._has_condition:
            await self._unmark(send, None)
            await self._set_if_met(send, "always", self._definition)
        elif await self._unmark(send, "running"):
            await self._set_if_met(send, "running", self._while_running)
        self._key = None

    async def _unmark(self, send: Send, status: str | None) -> bool:
        """Returns whether there was a mark. Unlike a patch, a timer is fenced and needs no read."""
        unmark = patch_now({"status": status, "error": None}, {**ABANDONED, **self._own})
        return await self._set_if_met(send, "unmark", unmark)

    async def _set_if_met(self, send: Send, step: str, body: bytes) -> bool:
        """Each step has its own key, because the server accepts a known key whatever the condition."""
        self._key = self._key or secrets.token_hex(16)
        try:
            await send(timers.setting(ID, body, f"{self._key}-{step}"))
        except UrsulaError as error:
            if error.code != "timer_condition_unmet":
                raise
            return False
        return True

    async def _stop(self) -> None:
        self._stopped.set()

    async def _cancel(self) -> None:
        await asyncio.shield(asyncio.wrap_future(self._running))
        await self.begun()

        try:
            await (self._end_run() if self.sets_status else self._cancel_own())
        except UrsulaError as error:
            if error.code not in FINAL_CODES:
                raise

    async def _end_run(self) -> None:
        """Spares a later run and a final status of the program, but not the mark of a freeze."""
        for step, before in (("done", RUNNING), ("done-after-mark", ABANDONED)):
            done = patch_now({"status": "done", "error": None}, {**before, **self._own})
            if await self._set_if_met(self._ask, step, done):
                return

    async def _cancel_own(self) -> None:
        """The flag cancels the timer only if its condition names this writer."""
        try:
            await self._ask(timers.setting(END_ID, patch_now({self._end_flag: True})))
        except UrsulaError as error:
            if error.code not in NO_ROOM_CODES:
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


def patch_now(patch: Mapping[str, Any], condition: Mapping[str, Any] | None = None) -> bytes:
    """A timer that patches the attributes at once."""
    return definition({"after": 0, "attributes": patch, "while_": condition})


def definition(options: Mapping[str, Any]) -> bytes:
    return timers.definition(options, Encoder(None))
