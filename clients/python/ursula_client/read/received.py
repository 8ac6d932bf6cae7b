"""What a reader of many streams has received, by which it recognises repeats and gaps."""

from __future__ import annotations

import json
from collections import OrderedDict
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple

from .events import Event, Place
from .gaps import STREAMS_MAX, Gaps, OpenGaps

# The key of the open gaps in a token. No stream has an empty name.
GAPS = "\n"


class Change(NamedTuple):
    kind: str
    offset: str


@dataclass(slots=True)
class Marks:
    """What a reader has of the events after its last id, which the server repeats after a reconnect.

    In a token, the key `NAME` has the end. A line feed and `NAME` has the changes, each as `KIND OFFSET;`.
    """

    ends: dict[str, str] = field(default_factory=dict)
    """The end of the last message of each stream."""
    changes: dict[str, list[Change]] = field(default_factory=dict)

    @staticmethod
    def parse(stored: dict[str, str]) -> Marks:
        marks = Marks()
        for key, text in stored.items():
            if key.startswith("\n"):
                marks.changes[key[1:]] = [Change(*change.split(" ")) for change in text.split(";")[:-1]]
            elif text:
                marks.ends[key] = text
        return marks

    def entries(self) -> list[tuple[str, str]]:
        return [*self.ends.items(), *map(self.entry_of_changes, self.changes)]

    def entry_of_changes(self, stream: str) -> tuple[str, str]:
        return f"\n{stream}", "".join(f"{kind} {offset};" for kind, offset in self.changes[stream])

    def copy(self) -> Marks:
        return Marks(self.ends.copy(), {stream: changes.copy() for stream, changes in self.changes.items()})

    def deletion(self, stream: str) -> str:
        """Where a stream ended at its first marked deletion, or an empty text."""
        for change in self.changes.get(stream, ()):
            if change.kind == "deleted":
                return change.offset
        return ""

    def remove_change(self, stream: str, change: Change) -> bool:
        """Returns whether the change was marked."""
        changes = self.changes.get(stream, [])
        if change not in changes:
            return False
        changes.remove(change)
        if not changes:
            del self.changes[stream]
        return True


@dataclass(slots=True)
class PlaceWithGaps(Place):
    gaps: OpenGaps | None = None

    def token(self) -> str:
        return self.after + json.dumps({**dict(self.marks[: self.count]), GAPS: self.gaps})


class Received:
    def __init__(self, stored: dict[str, Any]) -> None:
        self._gaps = Gaps(stored.pop(GAPS, None))
        self._marks = Marks.parse(stored)
        # The end and the time of the last message of each stream, oldest first. Those from a token have no time.
        self._last: OrderedDict[str, tuple[str, datetime | None]] = OrderedDict()
        for stream, end in self._marks.ends.items():
            self._last[stream] = (end, None)
        # Every value of the marks as an entry of a token, so that an event needs no copy of them.
        self._history = self._marks.entries()
        # The marks of earlier connections that this one has not repeated yet.
        self._awaited = Marks()

    def place(self, after: str) -> Place:
        if self._gaps.stored:
            return PlaceWithGaps(after, self._history, len(self._history), self._gaps.stored)
        return Place(after, self._history, len(self._history))

    def reconnect(self) -> None:
        self._awaited = self._marks.copy()

    def pass_id(self) -> None:
        """An id covers the events of its connection. Those of other groups may still be repeated after it."""
        if self._awaited.ends or self._awaited.changes:
            self._marks = self._awaited.copy()
            self._history = self._marks.entries()
        else:
            # Nearly every live event takes this path, which copies nothing.
            self._marks.ends.clear()
            self._marks.changes.clear()
            self._history = []

    def end_repeats(self) -> None:
        self._awaited = Marks()

    def skip(self) -> None:
        """Deletions are unknown, so an offset without a time proves nothing."""
        self._last = OrderedDict((stream, last) for stream, last in self._last.items() if last[1])
        self.end_repeats()

    def add_message(self, message: Event) -> bool:
        """Returns whether it is new. One with an old offset and a later time belongs to a new stream with the same name."""
        stream = message.stream
        end, time = self._last.get(stream, ("", None))
        is_new = message.next > end or bool(time and message.time and message.time > time)
        if message.next <= self._awaited.deletion(stream):
            return False
        if is_new or message.next == end:
            self._awaited.ends.pop(stream, None)
        if is_new:
            self._last[stream] = (message.next, message.time)
            self._last.move_to_end(stream)
            if len(self._last) > STREAMS_MAX:
                self._last.popitem(last=False)
            self._marks.ends[stream] = message.next
            self._history.append((stream, message.next))
        return is_new

    def ends_gap(self, message: Event, is_filtered: bool) -> bool:
        """Whether a new message is the first one after messages that were trimmed before they arrived."""
        end = self._gaps.close(message.stream)
        return bool(end) and (message.offset <= end or is_filtered)

    def add_change(self, change: Event, is_wanted: bool) -> bool:
        """Returns whether it is new. Of the changes that the program does not want, only deletions need a mark."""
        stream = change.stream
        if change.kind != "trimmed":
            self._gaps.close(stream)
        elif change.offset > self._last.get(stream, ("", None))[0]:
            self._gaps.open(stream, change.offset)
        mark = Change(change.kind, change.offset)
        if self._awaited.remove_change(stream, mark):
            return False
        if change.kind == "deleted":
            self._last.pop(stream, None)
            self._awaited.ends.pop(stream, None)
            self._marks.ends.pop(stream, None)
            self._history.append((stream, ""))
        if change.kind == "deleted" or is_wanted:
            self._marks.changes.setdefault(stream, []).append(mark)
            self._history.append(self._marks.entry_of_changes(stream))
        return True
