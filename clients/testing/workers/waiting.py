"""Waits for conditions, and compares values."""

import asyncio
import inspect
import os
import time
from collections.abc import Callable
from typing import Any

# Less than the minute after which a worker claims without a cause, which would hide a missed wake-up.
PATIENCE_SECONDS = int(os.environ.get("URSULA_PATIENCE_MS", "45000")) / 1000


async def until(what: str, condition: Callable[[], Any], seconds: float = PATIENCE_SECONDS) -> Any:
    """Returns the first true result of `condition`, which may be asynchronous."""
    deadline = time.monotonic() + seconds
    pause = 0.005
    while True:
        result = condition()
        if inspect.isawaitable(result):
            result = await result
        if result:
            return result
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        await asyncio.sleep(pause)
        pause = min(pause * 1.5, 0.2)


def same(what: str, found: object, expected: object) -> None:
    assert found == expected, f"{what}: {found!r}, expected {expected!r}"


def mentions(text: str | None, word: str) -> None:
    assert word.lower() in (text or "").lower(), f"expected {word!r} in {text!r}"
