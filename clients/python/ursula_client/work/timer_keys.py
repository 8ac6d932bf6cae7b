"""The keys with which a handler changes timers. They are the same in each attempt and in all libraries."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

from ..read.events import Event


def event_key(subscription: str, event: Event) -> str:
    """Names an event within its stream, in the keys of its timers and in the records of its steps."""
    # A restore changes the first half of an offset.
    position = int(event.offset.rpartition("_")[2])
    return f"{subscription}@{position}"


class TimerKeys:
    """Those of one run of a handler, or of one step. Threads may share it.

    A step has keys of its own, so an attempt that skips the step shifts no other key.
    """

    __slots__ = ("_calls", "_scope")

    def __init__(self, event_key: str, step: str | None = None) -> None:
        self._scope = event_key if step is None else f"{event_key}/{step}"
        self._calls: dict[tuple[str, str], Iterator[int]] = {}

    def next(self, method: str, id: str) -> str:
        number = next(self._calls.setdefault((method, id), itertools.count()))
        return f"{self._scope}#{number}"
