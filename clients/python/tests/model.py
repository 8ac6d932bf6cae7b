"""What writers were told, what readers received, and what the server had. `check` compares them."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Literal

from ursula_client import Event


@dataclass
class Call:
    """One call that writes. Its messages are `source:number`, with numbers that grow in the order of the calls."""

    messages: list[str]
    told: Literal["stored", "refused", "unknown", "nothing"] = "nothing"
    """`nothing`: the call was cancelled, or has only handed its messages to a writer."""
    is_reported: bool = False
    """Whether an error or a line in the log has covered a call that was told nothing."""
    condition: str | None = None
    offset: str | None = None
    may_be_late: bool = False
    """A request that the client has given up can arrive after a deletion, where the server cannot recognise it."""


@dataclass
class Model:
    calls: list[Call] = field(default_factory=list)
    streams: list[dict[str, Event]] = field(default_factory=lambda: [{}])
    """The messages of each stream that had the name, by offset. They are read before anything removes them."""
    snapshots: set[str] = field(default_factory=set)
    readers: list[list[Event | None]] = field(default_factory=list)
    """What each reader received. None stands for an error that reports a gap, after which the reader begins again."""

    def check(self) -> None:
        streams = [[events[offset] for offset in sorted(events)] for events in self.streams if events]
        everything = [event for events in streams for event in events]
        for events in streams:
            check_order(events)
        self._check_calls(everything)
        for received in self.readers:
            self._check_reader(received, everything, {events[0].offset for events in streams})

    def _check_calls(self, everything: list[Event]) -> None:
        copies = Counter(event.data for event in everything)
        data = [event.data for event in everything]
        assert copies.keys() <= {message for call in self.calls for message in call.messages}, "a message was never written"
        for call in self.calls:
            count = copies[call.messages[0]]
            assert all(copies[message] == count for message in call.messages), f"stored in part: {call}"
            assert count <= 1 or call.may_be_late, f"stored twice: {call}"
            assert count or call.told != "stored", f"lost: {call}"
            assert count or call.told != "nothing" or call.is_reported, f"lost without a report: {call}"
            assert not count or call.told != "refused", f"refused and stored: {call}"
            if count != 1:
                continue
            at = data.index(call.messages[0])
            events = everything[at : at + len(call.messages)]
            assert [event.data for event in events] == call.messages, f"divided: {call}"
            assert call.offset is None or call.offset >= events[-1].next, f"an offset before the messages: {call}"
            if call.condition is not None:
                # The zero offset means the start of every stream, also of a later one of this name.
                is_start = call.condition == "0000000000000000_0000000000000000" and events[0].offset.endswith("_" + "0" * 16)
                assert is_start or call.condition == events[0].offset, f"the condition did not hold: {call}"
                assert call.offset in (None, events[-1].next), f"an offset after messages of others: {call}"

    def _check_reader(self, received: list[Event | None], everything: list[Event], beginnings: set[str]) -> None:
        stored = {event.offset: event.data for event in everything}
        late = {message for call in self.calls if call.may_be_late for message in call.messages}
        position: str | None = None
        for event in received:
            if event is None:
                position = None
                continue
            assert position is None or event.offset >= position, f"received twice or out of order: {event}"
            if event.kind == "snapshot":
                assert event.data == event.next and event.next in self.snapshots, f"an unknown snapshot: {event}"
            elif event.data not in late or event.offset in stored:
                assert stored.get(event.offset) == event.data, f"received, but not stored: {event}"
                is_next = event.offset in beginnings or event.after_trim if position is None else event.offset == position
                assert is_next, f"a silent gap between {position} and {event}"
            position = event.next
        assert position == everything[-1].next, f"a reader has ended at {position}"


def check_order(events: list[Event]) -> None:
    last: dict[str, int] = {}
    for event in events:
        source, number = event.data.split(":")
        assert int(number) > last.get(source, -1), f"out of order: {event}"
        last[source] = int(number)
