"""Forks, whose offsets have another check after the fork point."""

from __future__ import annotations

from ursula_client import ConflictError, Stream, TrimmedError

from .support import ServerTest, data_of

ALL = [1, 2, 3, 4, 5, 6]


class Forks(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        self.source = self.stream()
        self.source.append_many([1, 2])

        parent = self.source.fork(self.name(), messages=[3, 4])
        self.fork = parent.fork(self.name(), messages=[5, 6])
        self.events = list(self.fork.read())

    def fork_again(self) -> Stream[int]:
        """Replaces the fork by one with events of the same sizes."""
        self.fork.delete()
        return self.source.fork(self.fork.name, messages=[7, 7, 7, 7, 7])

    def test_reads_between_any_two_positions(self) -> None:
        offsets = [self.events[0].offset, *(event.next for event in self.events)]
        self.assertEqual(len({offset[:16] for offset in offsets}), 3)

        for first, start in enumerate(offsets):
            for last, stop in enumerate(offsets):
                with self.subTest(start=start, stop=stop):
                    self.assertEqual(data_of(self.fork.read(start, stop)), ALL[first:last])

    def test_reads_with_the_check_of_the_tail_or_without_a_check(self) -> None:
        tail = self.events[-1].next
        for check in (tail[:12], "0" * 12):
            for count, event in enumerate(self.events, 1):
                offset = check + event.next[12:]
                with self.subTest(offset):
                    self.assertEqual(data_of(self.fork.read(stop=offset)), ALL[:count])
                    self.assertEqual(data_of(self.fork.read(offset)), ALL[count:])

    def test_the_last_events_reach_across_fork_points(self) -> None:
        self.assertEqual(data_of(self.fork.last(5)), ALL[1:])

        for count, event in enumerate(self.events):
            self.assertEqual(data_of(self.fork.last(3, event)), ALL[:count][-3:])

    def test_a_state_is_right_on_both_sides_of_a_fork_point(self) -> None:
        total = self.fork.state(lambda total, number: total + number, 0)

        self.assertEqual([total.at(event) for event in self.events], [1, 3, 6, 10, 15, 21])
        self.assertEqual(total.now(), 21)
        self.assertEqual([(change.before, change.after) for change in total.diff(self.events[0], self.events[4])], [(1, 15)])

    def test_a_conditional_append_at_the_fork_point_returns_its_own_end_after_a_lost_response(self) -> None:
        proxy = self.proxy()
        name = self.source.fork(self.name()).name
        fork = self.connect(proxy.url).stream(name)
        proxy.script({"method": "POST", "fault": "drop-after"})

        end = fork.append(3, if_match=self.source.info().tail)
        fork.append(4, if_match=end)

        self.assertEqual(data_of(fork.read()), [1, 2, 3, 4])

    def test_an_offset_of_a_deleted_fork_is_refused(self) -> None:
        stored = self.events[-1].next
        fork = self.fork_again()

        self.assertRaises(TrimmedError, list, fork.read(stored))
        self.assertRaises(TrimmedError, next, fork.follow(stored))
        self.assertRaises(TrimmedError, list, fork.read(stop=stored))

    def test_the_tail_of_a_deleted_fork_is_no_condition(self) -> None:
        self.fork.append(7)
        stored = self.fork.info().tail
        fork = self.fork_again()
        self.assertEqual(fork.info().tail[12:], stored[12:])

        self.assertRaises(ConflictError, fork.append, 8, if_match=stored)

    def test_a_state_begins_again_with_a_new_fork(self) -> None:
        total = self.fork.state(lambda total, number: total + number, 0)
        self.assertEqual(total.now(), 21)

        self.fork_again()

        self.assertEqual(total.now(), 38)

    def test_a_later_offset_of_the_source_is_no_end_in_the_fork(self) -> None:
        later = self.source.append(9)

        self.assertRaises(TrimmedError, list, self.fork.read(stop=later))
