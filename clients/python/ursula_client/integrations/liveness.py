"""Gives each running run of an integration a keepalive, for as long as its owner watches it. It never delays or fails a run.

A final status cancels the timer in the server. All functions but `leave_all` need the library's event loop.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import json
import os
import sys
import weakref
from collections.abc import Mapping
from typing import Any

from ..aio_stream import AsyncStream
from ..transport.cancellation import LAST_ATTEMPT_SECONDS
from ..transport.portal import portal
from ..write import ending
from ..write.keepalive import Keepalive, patch_now
from ..write.target import Target

IDLE_SECONDS = 30.0
# How long an end waits for a timer that is still being set.
UNCONFIRMED_SECONDS = 0.5


class LiveRun:
    def __init__(self, stream: AsyncStream, id: object, owner: weakref.ref[Any], stops_with_owner: bool) -> None:
        self.id, self.owner = id, owner
        self._target, self._stops_with_owner = stream._target, stops_with_owner
        # The id can be any value that the client can encode.
        own = json.loads(stream._shared.encoder.encode_attributes({"run": id}))
        self.keepalive = Keepalive(self._target, IDLE_SECONDS, own, lambda: self.owner() is not None)
        self.last_timer: Mapping[str, Any] | None = None
        """Replaces the timer at the end."""
        earlier = _runs.get(self._target)
        self.task: asyncio.Task[None] = asyncio.create_task(self._cover(earlier.task if earlier else None))

    def end_with(self, last_timer: Mapping[str, Any] | None) -> None:
        if not self.keepalive.is_stopped:
            self.last_timer = last_timer
        self.keepalive.stop_renewing()

    def leave(self) -> None:
        """The owner no longer watches the run. The run may still work, as after a flush for another session."""
        self.end_with({"idle": IDLE_SECONDS, "attributes": {"status": "stopped"}} if self._stops_with_owner else None)

    async def _cover(self, earlier: asyncio.Task[None] | None) -> None:
        try:
            if earlier:
                # Its last timer would replace this one.
                await asyncio.wait([earlier])
            await self.keepalive.keep(ends_with_status=True)

            # Unless it was stopped, its owner is gone.
            self.leave()
            if self.last_timer and not self.keepalive.is_refused:
                await self.keepalive.replace_timer(self.last_timer)
        finally:
            if _runs.get(self._target) is self:
                del _runs[self._target]


# The latest run of each stream.
_runs: dict[Target, LiveRun] = {}


def begin(stream: AsyncStream, id: object, owner: weakref.ref[Any], stops_with_owner: bool = False) -> None:
    """Covers a run whose `status` and `run` are stored, until its owner leaves it or is garbage collected.

    The run then becomes `failed`, or with `stops_with_owner` `stopped`, unless it appends again within the idle time.
    """
    earlier = _runs.get(stream._target)
    if earlier and earlier.id == id and not earlier.keepalive.is_stopped:
        earlier.owner = owner
        return

    stop(stream)
    ending.guard_child_process()
    _runs[stream._target] = LiveRun(stream, id, owner, stops_with_owner)


def stop(stream: AsyncStream) -> None:
    """Ends the renewals. The timer fires unless a final status is stored."""
    if run := _runs.get(stream._target):
        run.end_with(None)


def conclude(stream: AsyncStream, outcome: Mapping[str, Any]) -> None:
    """Lets the timer set the final status, unless `stop` has said that it is stored."""
    if run := _runs.get(stream._target):
        run.end_with(patch_now({key: outcome.get(key) for key in ("status", "error")}))


async def leave(owner: object | None) -> None:
    """Leaves the runs of an owner, or all. Waits briefly, and then goes on in the background."""
    owned = [run for run in _runs.values() if owner is None or run.owner() is owner]
    for run in owned:
        run.leave()

    if replaced := [run for run in owned if run.last_timer]:
        is_confirmed = any(run.keepalive.renewed_at for run in replaced)
        await asyncio.wait([run.task for run in replaced], timeout=LAST_ATTEMPT_SECONDS if is_confirmed else UNCONFIRMED_SECONDS)


def leave_all() -> None:
    """At the end of a program. An uncaught exception is a death, except Ctrl-C."""
    has_crashed = hasattr(sys, "last_value") and not ending.is_interrupted()
    if _runs and not has_crashed:
        concurrent.futures.wait([portal.submit(leave(None))], LAST_ATTEMPT_SECONDS)


ending.before_exit.append(leave_all)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_runs.clear)
