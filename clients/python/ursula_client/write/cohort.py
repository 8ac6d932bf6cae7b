"""One task makes the first attempt for all writers that become busy in the same iteration of the event loop.

A task and a future for each append would cost more than the append itself. A writer whose append is not stored at once
continues in a task of its own, so retries and errors are not handled here.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Protocol

from ..transport.cancellation import uncancel
from .sender import LINES_MAX, Exchange, Outcome, Sender, outcome_of
from .wire import REQUEST_BYTES, Result


class Member(Protocol):
    """A writer with messages to send."""

    stream: str

    def begin_lines(self, lines_max: int, bytes_max: int) -> list[bytes] | None:
        """Begins an attempt, unless the next append cannot be lines within these limits."""

    def send_plain(self) -> Awaitable[Result]:
        """Sends the same append without a line."""

    def conclude(self, outcome: Outcome | Exception) -> None:
        """Ends the attempt, and sends what is left."""

    def continue_alone(self, *, is_cancelled: bool = False) -> asyncio.Task[None]:
        """Starts a task of its own."""


class Cohort:
    """Takes members until its task makes the first step."""

    def __init__(self, sender: Sender, exchange: Exchange) -> None:
        self._sender = sender
        self._members: dict[Member, None] = {}
        self._has_begun = False
        self.task = start_sender(partial(self._run, exchange))

    def is_open(self) -> bool:
        if self._has_begun or self.task.done():
            return False
        return 0 < len(self._members) < LINES_MAX and self._sender.is_current

    def join(self, member: Member) -> None:
        self._members[member] = None

    def leave(self, member: Member) -> None:
        self._members.pop(member, None)
        if not self._members:
            self.task.cancel()

    async def _run(self, exchange: Exchange, is_cancelled: bool) -> None:
        self._has_begun = True
        try:
            if not is_cancelled:
                await self._send(exchange)
        except asyncio.CancelledError:
            uncancel()
        except Exception as error:
            for member in self._release():
                member.conclude(error)
        # `asyncio.run` waits only for the tasks that it has cancelled.
        if tasks := [member.continue_alone(is_cancelled=True) for member in self._release()]:
            await asyncio.wait(tasks)

    def _release(self) -> dict[Member, None]:
        members = self._members
        self._members = {}
        return members

    async def _send(self, exchange: Exchange) -> None:
        streams = self._sender.streams
        senders: list[Member] = []
        lines: list[bytes] = []
        ends: list[int] = []
        room = REQUEST_BYTES
        try:
            for member in list(self._members):
                if member.stream not in streams and (own := member.begin_lines(LINES_MAX - len(lines), room)):
                    senders.append(member)
                    streams.add(member.stream)
                    lines += own
                    ends.append(len(lines))
                    room -= sum(map(len, own))
                else:
                    del self._members[member]
                    member.continue_alone()
            if not lines:
                return
            outcomes = await self._sender.queues[0].send(lines, exchange, senders[0].send_plain)
        finally:
            streams.difference_update([member.stream for member in senders])
        members = self._release()
        for member, start, end in zip(senders, [0, *ends], ends, strict=False):
            if member in members:
                member.conclude(outcome_of(outcomes[start:end]))


def start_sender(work: Callable[[bool], Awaitable[None]]) -> asyncio.Task[None]:
    """Starts a task that runs even if it is cancelled before its first step. `work` is told whether it was."""

    async def run() -> None:
        is_cancelled = False
        try:
            await asyncio.sleep(0)
        except asyncio.CancelledError:
            uncancel()
            is_cancelled = True
        await work(is_cancelled)

    coroutine = run()
    # Only a coroutine that has begun can catch a cancellation. A task factory of the program could not wrap it.
    coroutine.send(None)
    return asyncio.Task(coroutine, loop=asyncio.get_running_loop())
