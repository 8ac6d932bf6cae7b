"""States, also of earlier times, and their checkpoints."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from collections.abc import Callable
from typing import Any
from unittest import mock

from ursula_client import MISSING, AsyncUrsula, Event, TrimmedError
from ursula_client.read import folding as folding_module

from .support import ServerTest
from .test_vectors import vectors


def put(state: dict[str, Any], data: dict[str, Any]) -> dict[str, Any]:
    if "value" in data:
        state[data["key"]] = data["value"]
    else:
        del state[data["key"]]
    return state


EMPTY: dict[str, Any] = {}
FOLDS: dict[str, Callable[[Any, Any], Any]] = {
    "sum": lambda state, data: state + data["add"],
    "put": put,
    "join": lambda state, data: state + data,
}


def has(path: list[str | int], value: Any) -> Callable[[Any], bool]:
    def test(state: Any) -> bool:
        for key in path:
            if not (isinstance(state, (dict, list)) and key in state):
                return False
            state = state[key]  # type: ignore[index]
        return bool(state == value)

    return test


class States(ServerTest):
    def test_vectors(self) -> None:
        for case in vectors("state")["cases"]:
            with self.subTest(case["name"]):
                stream = self.stream()
                for data in case["events"]:
                    stream.append(data)
                events = list(stream.read())
                state = stream.state(FOLDS[case["fold"]], case["initial"])
                self.assertEqual(state.now(), case["now"])

                def after(count: int, events: list[Event] = events) -> str:
                    return events[count - 1].next if count else "start"

                for at in case["at"]:
                    self.assertEqual(state.at(after(at["after"])), at["state"])
                    if at["after"]:
                        self.assertEqual(state.at(events[at["after"] - 1]), at["state"])
                for diff in case["diff"]:
                    found = []
                    for change in state.diff(after(diff["from"]), after(diff["to"])):
                        sides = {"before": change.before, "after": change.after}
                        present = {name: value for name, value in sides.items() if value is not MISSING}
                        found.append({"path": list(change.path), **present})
                    self.assertEqual(found, diff["changes"])
                for first in case["first"]:
                    event = state.first(has(first["path"], first["value"]))
                    self.assertEqual(events.index(event) if event else None, first["event"])
                self.assertEqual(state.now(), case["now"])

    def test_a_difference_folds_each_event_once(self) -> None:
        stream = self.stream()
        stream.append_many({"key": f"k{n}", "value": n} for n in range(5))
        events = list(stream.read())
        folded: list[int] = []

        def counting_put(state: dict[str, Any], data: dict[str, Any]) -> dict[str, Any]:
            folded.append(data["value"])
            return put(state, data)

        for end, values in ((events[3].next, [0, 1, 2, 3]), ("now", [0, 1, 2, 3, 4])):
            folded.clear()
            changes = stream.state(counting_put, EMPTY).diff(events[1], end)
            self.assertEqual([change.after for change in changes], values[2:])
            self.assertEqual(folded, values)

        backwards = stream.state(put, EMPTY).diff(events[3], events[1])
        self.assertEqual([(change.before, change.after) for change in backwards], [(2, MISSING), (3, MISSING)])

    def test_looks_around_a_found_event_do_not_begin_at_the_start(self) -> None:
        stream = self.stream()
        stream.append_many({"add": 1} for _ in range(5000))
        fold = mock.Mock(wraps=FOLDS["sum"])
        state = stream.state(fold, 0)

        found = state.first(lambda total: total == 4000)
        assert found is not None
        fold.reset_mock()
        self.assertEqual((state.at(found.offset), state.at(found), len(state.diff(found.offset, found))), (3999, 4000, 1))
        self.assertLess(fold.call_count, 1000)

        stream.delete()
        stream.append_many({"add": 2} for _ in range(5000))
        self.assertEqual(state.now(), 10_000)

    def test_messages_that_arrive_together_are_parsed_together(self) -> None:
        stream = self.stream()
        stream.append_many({"add": 1} for _ in range(1000))

        with mock.patch.object(json, "loads", wraps=json.loads) as loads:
            self.assertEqual(stream.state(FOLDS["sum"], 0).now(), 1000)
        self.assertLess(loads.call_count, 200)

    def test_reads_only_what_is_new(self) -> None:
        proxy, name = self.proxy(), self.name()
        stream = self.connect(proxy.url).stream(name)
        stream.append({"key": "a", "value": [1]})
        state = stream.state(put, EMPTY)
        found = state.now()
        found["a"].append(2)
        self.assertEqual(state.now(), {"a": [1]})
        tail = stream.info().tail
        stream.append({"key": "b", "value": 2})
        proxy.script()
        self.assertEqual(state.now(), {"a": [1], "b": 2})
        self.assertIn(f"offset={tail}", proxy.report()["requests"][0]["path"])

    def test_a_fold_that_fails_changes_nothing(self) -> None:
        stream = self.stream()
        stream.append({"key": "a", "value": 1})
        state = stream.state(put, EMPTY)
        self.assertEqual(state.now(), {"a": 1})
        stream.append({"key": "b", "value": 1})
        stream.append({"key": "missing"})
        self.assertRaises(KeyError, state.now)
        self.assertRaises(KeyError, state.now)
        self.assertEqual(state.at(next(iter(stream.read()))), {"a": 1})

    def test_continues_from_checkpoints_of_the_same_fold(self) -> None:
        stream = self.stream()
        sums = FOLDS["sum"]
        for n in range(10):
            stream.append({"add": n})
        state = stream.state(sums, 0, checkpoint="sum 1")
        self.assertEqual(state.now(), 45)
        state.save()
        snapshot = stream.snapshot()
        assert snapshot
        self.assertEqual((snapshot.data, snapshot.kind), (45, "snapshot"))
        stream.append({"add": 100})
        events = list(stream.read())
        # Another fold must not use it, and the first ten events are read again for an earlier state.
        self.assertEqual(stream.state(lambda state, data: state - data["add"], 0, checkpoint="difference").now(), -145)
        self.assertEqual(stream.state(sums, 0, checkpoint="sum 1").at(events[3]), 6)
        stream.trim(snapshot.next)
        self.assertEqual(stream.state(sums, 0, checkpoint="sum 1").now(), 145)
        self.assertRaises(TrimmedError, stream.state(sums, 0, checkpoint="sum 2").now)
        self.assertRaises(TrimmedError, stream.state(sums, 0).now)

    def test_stores_checkpoints_from_time_to_time(self) -> None:
        stream = self.stream()
        with stream.writer() as writer:
            for _ in range(folding_module.CHECKPOINT_EVENTS):
                writer.append({"add": 1})
        self.assertEqual(stream.state(FOLDS["sum"], 0, checkpoint="sum").now(), folding_module.CHECKPOINT_EVENTS)
        self.assertIsNotNone(stream.snapshot())

    def test_refuses_a_checkpoint_that_json_would_change(self) -> None:
        stream = self.stream()
        stream.append(1)
        changed: list[Any] = [{7: 1}, {"a": [(1, 2)]}, Counter("ab"), {"a": {1, 2}}, {"a": {None: 1}}]
        for wrong in changed:
            state = stream.state(lambda state, data: state, wrong, checkpoint="same")
            state.now()
            self.assertRaisesRegex(TypeError, "JSON would change", state.save)
        self.assertIsNone(stream.snapshot())

    def test_folds_a_stream_that_was_created_again_from_its_start(self) -> None:
        stream = self.stream()
        now, earlier = stream.state(FOLDS["sum"], 0), stream.state(FOLDS["sum"], 0)
        stream.append({"add": 5})
        self.assertEqual((now.now(), earlier.now()), (5, 5))
        stream.delete()
        offset = stream.append({"add": 2})
        self.assertEqual((now.now(), earlier.at(offset)), (2, 2))

    def test_serves_asyncio(self) -> None:
        async def run() -> None:
            async with AsyncUrsula(self.server.url) as client:
                stream = client.stream(self.name())
                for n in range(3):
                    await stream.append({"add": n})
                state = stream.state(FOLDS["sum"], 0)
                events = [event async for event in stream.read()]
                self.assertEqual(await asyncio.gather(state.now(), state.at(events[1]), state.now()), [3, 1, 3])
                self.assertEqual(await state.first(lambda state: state == 1), events[1])
                changes = await state.diff(events[0], "now")
                self.assertEqual([(change.before, change.after) for change in changes], [(0, 3)])

        asyncio.run(run())
