"""Makes a cancellation by AnyIO work like one by asyncio. A program that has not imported AnyIO needs none of this.

asyncio raises `CancelledError` once, so `await writer.finish()` in a `finally` works. AnyIO, with which Starlette cancels the route
of a closed page, raises it again at every `await` until the task has left the cancelled scope. Only a shielded scope stops that.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import importlib
import math
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from typing import Any, TypeVar

T = TypeVar("T")

# How long messages are still sent after a cancellation.
LAST_ATTEMPT_SECONDS = 3.0
# How often a waiting thread looks for a cancellation.
CHECK_SECONDS = 0.25

NO_SHIELD = nullcontext()


def shield_cleanup(seconds: float | None = None) -> AbstractContextManager[None]:
    """Holds off a cancellation by AnyIO for some time, but only in code that already handles one. The block must not `yield`.

    Any other call must stay cancellable, or a loop of such calls would never end.
    """
    if not isinstance(sys.exc_info()[1], (asyncio.CancelledError, GeneratorExit)):
        return NO_SHIELD

    anyio = sys.modules.get("anyio")
    if anyio is None or anyio.current_effective_deadline() > -math.inf:
        return NO_SHIELD

    return shield_for(anyio.CancelScope(shield=True), seconds or LAST_ATTEMPT_SECONDS)


async def wait_for_future(future: concurrent.futures.Future[T]) -> T:
    """The result of work in another task or thread, also during a cleanup."""
    with shield_cleanup():
        return await asyncio.wrap_future(future)


async def give_way() -> None:
    """Lets the event loop run once, also during a cleanup."""
    with shield_cleanup():
        await asyncio.sleep(0)


@contextmanager
def shield_for(scope: Any, seconds: float) -> Iterator[None]:
    lowering = asyncio.get_running_loop().call_later(seconds, setattr, scope, "shield", False)
    try:
        with scope:
            yield
    finally:
        lowering.cancel()


def wait_unless_cancelled(future: concurrent.futures.Future[Any]) -> None:
    """In a worker thread of AnyIO, waits for a future, or raises the cancellation of the task for which the thread works.

    Starlette iterates over a generator in such threads. It cannot stop one, so a live reader would outlast its page.
    """
    if "anyio" not in sys.modules:
        return

    # The check exists since AnyIO 4.1, and raises `RuntimeError` in any other thread.
    check = getattr(importlib.import_module("anyio.from_thread"), "check_cancelled", None)
    with suppress(RuntimeError):
        while check and not future.done():
            check()
            concurrent.futures.wait([future], CHECK_SECONDS)


def uncancel() -> None:
    """Python counts the cancellations of a task since 3.11."""
    if method := getattr(asyncio.current_task(), "uncancel", None):
        method()
