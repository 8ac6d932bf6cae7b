"""Times that may lie among trimmed events."""

from __future__ import annotations

from datetime import datetime, timedelta

from ursula_client import Event, NotFoundError, TrimmedError

from .support import ServerTest, data_of, eventually, take

MILLISECOND = timedelta(milliseconds=1)


def time_of(event: Event) -> datetime:
    assert event.time
    return event.time


def marks(events: list[Event]) -> list[tuple[int, bool]]:
    return [(event.data, event.after_trim) for event in events]


class TrimmedTimes(ServerTest):
    """A stream of 1, 2, 3 and 4, each of another millisecond. The first two are trimmed."""

    def setUp(self) -> None:
        super().setUp()
        self.source = self.stream()
        self.events = [self.append_alone(number) for number in (1, 2, 3, 4)]
        self.earliest = self.source.trim(self.events[2])

        self.trimmed = time_of(self.events[1])
        self.stored = time_of(self.events[3])

    def append_alone(self, number: int) -> Event:
        """Appends an event, and waits until the server gives later times."""
        self.source.append(number)
        [event] = self.source.last(1)

        eventually(lambda: self.source.timers().now > time_of(event) + MILLISECOND)
        return event

    def test_a_read_from_a_trimmed_time_marks_its_first_event(self) -> None:
        self.assertEqual(marks(list(self.source.read(self.trimmed))), [(3, True), (4, False)])
        self.assertEqual(marks(list(self.source.read(self.trimmed, where=">3"))), [(4, True)])

    def test_a_follower_from_a_trimmed_time_marks_its_first_event(self) -> None:
        self.assertEqual(marks(take(self.source.follow(self.trimmed), 2)), [(3, True), (4, False)])
        self.assertEqual(marks(take(self.source.follow(self.trimmed, where=">3"), 1)), [(4, True)])

    def test_a_reader_from_a_later_time_marks_nothing(self) -> None:
        self.assertEqual(marks(list(self.source.read(self.stored))), [(4, False)])
        self.assertEqual(marks(take(self.source.follow(self.stored), 1)), [(4, False)])

    def test_a_time_before_a_whole_stream_is_its_start(self) -> None:
        whole = self.stream()
        whole.append(1)
        whole.trim("start")

        self.assertEqual(marks(list(whole.read(self.trimmed))), [(1, False)])
        self.assertEqual(data_of(whole.fork(self.name(), self.trimmed).read()), [])

    def test_a_fork_at_a_trimmed_time_is_refused(self) -> None:
        fork = self.stream()

        with self.assertRaises(TrimmedError) as raised:
            self.source.fork(fork.name, self.trimmed)

        self.assertEqual([raised.exception.code, raised.exception.earliest], ["offset_gone", self.earliest])
        self.assertRaises(NotFoundError, fork.info)

    def test_a_fork_at_a_time_is_refused_if_all_events_are_trimmed(self) -> None:
        self.source.trim("now")

        self.assertRaises(TrimmedError, self.source.fork, self.name(), self.trimmed)

    def test_a_fork_at_a_later_time_has_the_events_before_it(self) -> None:
        fork = self.source.fork(self.name(), self.stored)

        self.assertEqual(data_of(fork.read()), [3])

    def test_a_trim_at_a_trimmed_time_changes_nothing(self) -> None:
        self.assertEqual(self.source.trim(self.trimmed), self.earliest)
        self.assertEqual(data_of(self.source.read()), [3, 4])

    def test_a_checkpoint_at_the_beginning_is_not_the_state_of_a_trimmed_time(self) -> None:
        stream = self.stream()
        stream.append(1)
        [one] = stream.read()
        state = stream.state(lambda total, number: total + number, 0, checkpoint="sum")
        state.now()
        state.save()
        stream.trim("now")
        stream.append(3)

        with self.assertRaises(TrimmedError):
            state.at(time_of(one) - MILLISECOND)
