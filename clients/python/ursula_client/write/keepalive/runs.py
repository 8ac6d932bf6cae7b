"""The timers of the runs of agent frameworks. They never delay or fail a run.

A final status cancels a timer in the server. All functions but `cancel_all` need the library's event loop.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import json
import os
import sys
import weakref
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from ...transport.cancellation import LAST_ATTEMPT_SECONDS
from ...transport.encoding import Encoder
from ...transport.errors import UnavailableError, UrsulaError
from ...transport.portal import portal
from .. import attributes, ending, timers
from ..target import Target
from .renewal import ABANDONED, FINAL_CODES, ID, RETRY_SECONDS, Keepalive

if TYPE_CHECKING:
    from ...aio_stream import AsyncStream

IDLE_SECONDS = 30.0
# How long an end waits for a timer that is still being set.
UNCONFIRMED_SECONDS = 0.5

# The latest run of each stream.
_runs: dict[Target, RunKeepalive] = {}


def begin(stream: AsyncStream, run: object, owner: weakref.ref[Any], stops_with_owner: bool = False) -> None:
    """Covers a run whose `status` and `run` are stored, until its owner leaves it or is garbage collected.

    The run then becomes `failed`, or with `stops_with_owner` `stopped`, unless it appends again within the idle time.
    """
    earlier = _runs.get(stream._target)
    if earlier and earlier.covers(run):
        earlier.owner = owner
        return
    stop(stream)
    ending.guard_child_process()
    _runs[stream._target] = RunKeepalive(stream, run, owner, stops_with_owner, earlier.task if earlier else None)


def stop(stream: AsyncStream) -> None:
    """Ends the renewals. The timer fires unless a final status is stored."""
    if keepalive := _runs.get(stream._target):
        keepalive.stop()


def conclude(stream: AsyncStream, outcome: Mapping[str, Any]) -> None:
    """Lets the timer set the final status, unless `stop` has said that it is stored."""
    if keepalive := _runs.get(stream._target):
        keepalive.end_with({"after": 0, "attributes": {key: outcome.get(key) for key in ("status", "error")}})


async def cancel_owned(owner: object | None) -> None:
    """Leaves the runs of an owner, or all. Waits briefly, and then goes on in the background."""
    owned = [keepalive for keepalive in _runs.values() if owner is None or keepalive.owner() is owner]
    for keepalive in owned:
        keepalive.leave()
    cancelled = [keepalive for keepalive in owned if keepalive.ending]
    if cancelled:
        is_confirmed = any(keepalive.is_confirmed for keepalive in cancelled)
        seconds = LAST_ATTEMPT_SECONDS if is_confirmed else UNCONFIRMED_SECONDS
        await asyncio.wait([keepalive.task for keepalive in cancelled], timeout=seconds)


def cancel_all() -> None:
    """At the end of a program. An uncaught exception is a death, except Ctrl-C."""
    has_crashed = hasattr(sys, "last_value") and not ending.is_interrupted()
    if _runs and not has_crashed:
        concurrent.futures.wait([portal.submit(cancel_owned(None))], LAST_ATTEMPT_SECONDS)


class RunKeepalive(Keepalive):
    def __init__(
        self,
        stream: AsyncStream,
        run: object,
        owner: weakref.ref[Any],
        stops_with_owner: bool,
        earlier: asyncio.Task[None] | None,
    ) -> None:
        options = {"idle": IDLE_SECONDS, "attributes": ABANDONED, "while_": {"status": "running", "run": run}}
        definition = timers.definition(options, stream._shared.encoder)
        super().__init__(stream._target, IDLE_SECONDS, definition)
        self.owner = owner
        self._run = json.loads(definition)["while"]["run"]
        self._is_refused = False
        """Whether the server or the token does not allow the timer."""
        self._stops_with_owner = stops_with_owner
        self.ending: Mapping[str, Any] = {}
        """The timer that replaces this one at an orderly end."""
        self.is_confirmed = False
        self.task = asyncio.create_task(self._cover(earlier))

    def covers(self, run: object) -> bool:
        return run == self._run and not self._stopped.is_set()

    def stop(self) -> None:
        self._stopped.set()

    def end_with(self, ending: Mapping[str, Any]) -> None:
        if not self._stopped.is_set():
            self.ending = ending
        self.stop()

    def leave(self) -> None:
        """The owner no longer watches the run. The run may still work, as after a flush for another session."""
        if self._stops_with_owner:
            self.end_with({"idle": IDLE_SECONDS, "attributes": {"status": "stopped"}})
        self.stop()

    def _is_needed(self) -> bool:
        return self.owner() is not None

    async def _cover(self, earlier: asyncio.Task[None] | None) -> None:
        try:
            if earlier:
                # Its cancellation would remove this timer.
                await asyncio.wait([earlier])
            await self._begin()
            await self._keep()
            # Unless it was stopped, its owner is gone.
            self.leave()
            if self.ending and not self._is_refused:
                await self._replace()
        finally:
            if _runs.get(self._target) is self:
                del _runs[self._target]

    async def _begin(self) -> None:
        may_be_set = False
        while not self._stopped.is_set() and self._is_needed():
            try:
                await self._set()
                self.is_confirmed = True
                return
            except UrsulaError as error:
                if error.code in FINAL_CODES:
                    self.stop()
                if not isinstance(error, UnavailableError):
                    # A timer that an earlier attempt has set needs its renewals.
                    self._is_refused = not may_be_set
                    return
                may_be_set |= error.may_be_applied
            await self._pause(RETRY_SECONDS)

    async def _renew(self) -> None:
        if not self._is_refused:
            await super()._renew()

    async def _restore(self) -> None:
        try:
            await self._set()
        except UrsulaError as error:
            if error.code != "timer_condition_unmet" or not await self._revive():
                raise
            await self._set()

    async def _revive(self) -> bool:
        """Takes back the mark of this run, and no other status. Returns whether the run is `running` now."""
        path = attributes.path_of(self._target)
        try:
            answer = await self._attempt("GET", path, {})
        except UrsulaError as error:
            if error.code == "forbidden":
                return False
            raise
        present = attributes.of_answer(answer)
        if not has_values(present.data, {**ABANDONED, "run": self._run}):
            return has_values(present.data, {"status": "running", "run": self._run})
        headers = {"content-type": attributes.MERGE_PATCH, "if-match": present.etag}
        await self._attempt("PATCH", path, headers, b'{"status":"running","error":null}')
        return True

    async def _replace(self) -> None:
        """Unlike a cancellation, a timer has a condition, and so spares a later run."""
        options = {**self.ending, "while_": {"status": "running", "run": self._run}}
        request = timers.setting(ID, timers.definition(options, Encoder(None)))

        while True:
            try:
                await self._send(request)
                return
            except UrsulaError as error:
                if not isinstance(error, UnavailableError):
                    return
            await asyncio.sleep(RETRY_SECONDS)


def has_values(present: Mapping[str, Any], values: Mapping[str, Any]) -> bool:
    return all(present.get(key) == value for key, value in values.items())


ending.before_exit.append(cancel_all)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_runs.clear)
