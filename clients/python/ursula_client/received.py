"""What a reader of many streams has received, by which it recognises repeats and gaps."""

from __future__ import annotations

import re
from datetime import datetime
from typing import TypeVar

from .events import Event, Place

T = TypeVar("T")

# Streams whose last event is remembered, because the server may repeat events after a reconnect.
RECEIVED_MAX = 100_000
DELETION = re.compile("deleted (.*?);")


class Received:
    """After a reconnect the server repeats the events after its last id, so a token has marks of them.

    The mark of a stream is the end of its last message. That of a line feed and the stream lists its changes.
    """

    def __init__(self, marks: dict[str, str]) -> None:
        # The end and the time of the last message of each stream. Those from a token have no time.
        self._last: dict[str, tuple[str, datetime | None]] = {stream: (end, None) for stream, end in marks.items()}
        # Where streams begin that were trimmed beyond their last message.
        self._gaps: dict[str, str] = {}
        self._marks = marks
        # Every value of the marks, so that an event needs no copy of them.
        self._history = list(marks.items())
        # The marks of earlier connections that this one has not repeated yet.
        self._awaited: dict[str, str] = {}

    def place(self, after: str) -> Place:
        return Place(after, self._history, len(self._history))

    def reconnect(self) -> None:
        self._awaited = {key: mark for key, mark in self._marks.items() if mark}

    def pass_id(self) -> None:
        """An id covers the events of its connection. Those of other groups may still be repeated after it."""
        self._marks, self._history = dict(self._awaited), list(self._awaited.items())

    def end_repeats(self) -> None:
        self._awaited = {}

    def skip(self) -> None:
        """Deletions are unknown, so an offset without a time proves nothing."""
        self._last = {stream: last for stream, last in self._last.items() if last[1]}
        self.end_repeats()

    def add_message(self, message: Event) -> bool:
        """Returns whether it is new. One with an old offset and a later time belongs to a new stream with the same name."""
        stream = message.stream
        end, time = self._last.get(stream, ("", None))
        is_new = message.next > end or bool(time and message.time and message.time > time)
        if self._awaited:
            deletion = DELETION.search(self._awaited.get(f"\n{stream}", ""))
            if deletion and message.next <= deletion[1]:
                return False
            if is_new or message.next == end:
                self._awaited.pop(stream, None)
        if is_new:
            remember(self._last, stream, (message.next, message.time))
            self._mark(stream, message.next)
        return is_new

    def ends_gap(self, message: Event, is_filtered: bool) -> bool:
        """Whether a new message is the first one after messages that were trimmed before they arrived."""
        earliest = self._gaps.pop(message.stream, None)
        return earliest is not None and (earliest == message.offset or is_filtered)

    def add_change(self, change: Event, is_wanted: bool) -> bool:
        """Returns whether it is new. Of the changes that the program does not want, only deletions need a mark."""
        stream, is_deletion = change.stream, change.kind == "deleted"
        if is_deletion:
            self._gaps.pop(stream, None)
        elif change.kind == "trimmed" and change.offset > self._last.get(stream, ("", None))[0]:
            remember(self._gaps, stream, change.offset)
        key, mark = f"\n{stream}", f"{change.kind} {change.offset};"
        if mark in self._awaited.get(key, ""):
            if rest := self._awaited.pop(key).replace(mark, "", 1):
                self._awaited[key] = rest
            return False
        if is_deletion:
            self._last.pop(stream, None)
            self._awaited.pop(stream, None)
            self._mark(stream, "")
        if is_deletion or is_wanted:
            self._mark(key, self._marks.get(key, "") + mark)
        return True

    def _mark(self, key: str, mark: str) -> None:
        self._marks[key] = mark
        self._history.append((key, mark))


def remember(streams: dict[str, T], stream: str, value: T) -> None:
    """Stores a value as the newest, and forgets the oldest beyond the limit."""
    streams.pop(stream, None)
    streams[stream] = value
    if len(streams) > RECEIVED_MAX:
        del streams[next(iter(streams))]
