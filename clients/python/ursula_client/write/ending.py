"""Stores the last messages at the end of a `with` block, of the program, and of a child process."""

from __future__ import annotations

import asyncio
import atexit
import sys
import threading
from collections.abc import Awaitable, Callable

from ..transport import generation
from ..transport.cancellation import LAST_ATTEMPT_SECONDS, give_way, shield_cleanup
from ..transport.session import Session
from . import losses
from .outbox import Outbox, busy, reports

# How long the end of the program waits for messages that are not stored yet.
EXIT_SECONDS = 60.0
# A cancellation needs an iteration of the event loop for each task on its way.
CANCELLATION_DEPTH = 10
GUARD = "ursula_client exit"

before_exit: list[Callable[[], None]] = []
"""Functions that wait for queues of their own, which feed the outboxes. The last one runs first."""
_guarded_generation = -1


def unfinished(session: Session | None = None) -> list[Outbox]:
    """The outboxes with messages: those of a client, or all of this process."""
    return [outbox for outbox in busy.copy() if not outbox.is_inherited and session in (None, outbox.session)]


def exit_seconds() -> float:
    """How long the end of the program waits, which is short after Ctrl-C."""
    return LAST_ATTEMPT_SECONDS if is_interrupted() else EXIT_SECONDS


def is_interrupted() -> bool:
    return isinstance(getattr(sys, "last_value", None), KeyboardInterrupt)


def is_cancellation(kind: type[BaseException] | None) -> bool:
    return kind is not None and issubclass(kind, (asyncio.CancelledError, KeyboardInterrupt))


async def let_cancelled_tasks_write() -> None:
    """uvicorn cancels its routes and at once ends the application, whose client must still store what their `finally` writes."""
    for _ in range(CANCELLATION_DEPTH):
        await give_way()


async def or_last_attempt(flushing: Awaitable[object], outboxes: list[Outbox]) -> None:
    """Waits for a flush. A cancellation cuts it short."""
    try:
        await flushing
    except asyncio.CancelledError:
        await last_attempt(outboxes)
        raise


async def last_attempt(outboxes: list[Outbox]) -> None:
    """Stores what can be stored in a short time, and reports the rest."""
    for outbox in outboxes:
        outbox.hurry()
    await settle(outboxes, LAST_ATTEMPT_SECONDS)


async def settle(outboxes: list[Outbox], seconds: float | None = None) -> None:
    """Returns when each outbox has stored what it has now, or has failed. With a time limit, the others are abandoned."""
    futures = {outbox: future for outbox in outboxes if not outbox.is_inherited and (future := outbox.settled())}
    if not futures:
        return
    waiting = [asyncio.wrap_future(future) for future in futures.values()]
    try:
        with shield_cleanup(seconds):
            await asyncio.wait(waiting, timeout=seconds)
    finally:
        for outbox, future in futures.items():
            if future.cancel() and seconds is not None:
                outbox.abandon()


def at_exit() -> None:
    """Waits for what is still being sent, because the thread or the event loop that sends it ends with the program."""

    async def finish() -> None:
        outboxes = unfinished()
        for outbox in outboxes:
            outbox.adopt()
        if is_interrupted():
            await last_attempt(outboxes)
        else:
            await settle(outboxes, EXIT_SECONDS)

    for function in reversed(before_exit):
        function()
    if unfinished():
        asyncio.run(finish())
    for report in reports.copy():
        report.wait(EXIT_SECONDS)


def guard_child_process() -> None:
    """A child of `multiprocessing` may skip `atexit`, but it waits for its threads. So a thread does the same after all others."""
    global _guarded_generation
    if _guarded_generation == generation.current:
        return
    processes = sys.modules.get("multiprocessing.process")
    if processes is None or processes.parent_process() is None:
        return
    _guarded_generation = generation.current

    def guard() -> None:
        while others := [t for t in threading.enumerate() if t.is_alive() and not t.daemon and t.name != GUARD]:
            others[0].join()
        at_exit()
        if sys.modules["multiprocessing"].get_start_method() != "spawn":
            losses.fail_forked_child()

    try:
        threading.Thread(target=guard, name=GUARD, daemon=False).start()
    except RuntimeError:
        # The interpreter is shutting down, so it runs `atexit`.
        return


atexit.register(at_exit)
