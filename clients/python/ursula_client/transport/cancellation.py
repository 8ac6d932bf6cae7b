"""What the library does when a task is cancelled."""

from __future__ import annotations

import asyncio


def uncancel() -> None:
    """Python counts the cancellations of a task since 3.11."""
    if method := getattr(asyncio.current_task(), "uncancel", None):
        method()
