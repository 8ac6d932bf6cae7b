"""The keys with which a handler changes timers. They are the same in each attempt and in all libraries."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

from ..events import Event


class TimerKeys:
    """Those of one attempt on one event. Threads may share it."""

    __slots__ = ("_calls", "_event", "_subscription")

    def __init__(self, subscription: str, event: Event) -> None:
        self._subscription = subscription
        self._event = event
        self._calls: dict[tuple[str, str], Iterator[int]] = {}

    def next(self, method: str, id: str) -> str:
        number = next(self._calls.setdefault((method, id), itertools.count()))
        # A restore changes the first half of an offset.
        position = int(self._event.offset.rpartition("_")[2])
        # A snapshot has the offset of the message after it.
        kind = "snapshot-" if self._event.kind == "snapshot" else ""
        return f"{self._subscription}@{kind}{position}#{number}"
