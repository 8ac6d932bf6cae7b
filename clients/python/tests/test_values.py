"""Values of a program as messages, and their types. mypy checks this file as it does the code of a user."""

from __future__ import annotations

import asyncio
import importlib
import importlib.util
import math
import unittest
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from pathlib import PurePosixPath
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, TypedDict
from uuid import UUID

from ursula_client import AsyncStream, AsyncUrsula, Event, Stream, Ursula, Writer

from .support import ServerTest, data_of

if TYPE_CHECKING:
    from typing_extensions import assert_type

NOON = datetime(2030, 1, 31, 12, 0, 0, 5, tzinfo=timezone.utc)


class Color(Enum):
    RED = "red"


@dataclass
class Order:
    id: int
    at: datetime


class Step(TypedDict):
    text: str


class Values(ServerTest):
    def test_a_value_with_a_cycle_is_refused_and_can_be_written_without_it(self) -> None:
        stream = self.stream()
        value: list[object] = [1]
        value.append(value)
        self.assertRaisesRegex(ValueError, "Circular", stream.append, value)
        value.pop()
        stream.append(value)
        self.assertEqual(data_of(stream.read()), [[1]])

    def test_a_lone_surrogate_is_stored_as_its_escape(self) -> None:
        stream, text = self.stream(), "cut \\\ud83d"
        stream.append(text)
        stream.append_many([{text: text}])
        self.assertEqual(data_of(stream.read()), [text, {text: text}])

    def test_converts_common_types(self) -> None:
        pairs = [
            (Order(1, NOON), {"id": 1, "at": "2030-01-31T12:00:00.000005+00:00"}),
            ([date(2030, 1, 31), time(14, 32)], ["2030-01-31", "14:32:00"]),
            ([timedelta(days=1), timedelta(seconds=-1.5), timedelta()], ["PT86400S", "-PT1.5S", "PT0S"]),
            (Decimal("0.10000000000000000000001"), "0.10000000000000000000001"),
            (UUID(int=1), "00000000-0000-0000-0000-000000000001"),
            (MappingProxyType({"a": {Color.RED}}), {"a": ["red"]}),
            (PurePosixPath("a/b"), "a/b"),
            (1234567890123456789, 1234567890123456789),
        ]
        stream = self.stream()
        stream.append_many(value for value, _ in pairs)
        self.assertEqual(data_of(stream.read()), [expected for _, expected in pairs])
        for unknown in (b"bytes", Order, ValueError("boom")):
            self.assertRaisesRegex(TypeError, "json_default", stream.append, unknown)

    def test_a_key_that_json_would_change_is_refused(self) -> None:
        stream = self.stream()
        kept = {"200": 1, "true": [{"null": '"1":'}]}
        stream.append(kept)

        changed: list[Any] = [{200: 1}, {1: "a", "1": "b"}, {-1e300: 1}, {"a": ({None: 1},)}, MappingProxyType({True: 1})]
        for value in changed:
            self.assertRaisesRegex(TypeError, "would change the key", stream.append, value)
            self.assertRaisesRegex(TypeError, "would change the key", stream.update_attributes, value)
        self.assertEqual(data_of(stream.read()), [kept])

    @unittest.skipUnless(importlib.util.find_spec("pydantic"), "needs the packages of tests/py/requirements.txt")
    def test_nan_in_a_model_of_pydantic_is_refused(self) -> None:
        model = importlib.import_module("pydantic").create_model("Measurement", value=(Any, ...))
        stream = self.stream()
        self.assertRaises(ValueError, stream.append, model(value=[math.nan]))

        stream.append(model(value=None))
        self.assertEqual(data_of(stream.read()), [{"value": None}])

    def test_a_hook_comes_before_the_built_in_conversions(self) -> None:
        def hook(value: Any) -> Any:
            if isinstance(value, (Fraction, Decimal)):
                return float(value)
            raise TypeError

        with Ursula(self.server.url, json_default=hook) as client:
            stream = client.stream(self.name())
            stream.publish(Fraction(1, 4), stream.append([Fraction(1, 2), Decimal("2.5"), Color.RED]))
            snapshot = stream.snapshot()
            self.assertEqual((data_of(stream.read()), snapshot and snapshot.data), ([[0.5, 2.5, "red"]], 0.25))

    @unittest.skipUnless(importlib.util.find_spec("pydantic"), "needs the packages of tests/py/requirements.txt")
    def test_models_of_pydantic_are_read_as_they_were_written(self) -> None:
        pydantic = importlib.import_module("pydantic")
        model = pydantic.create_model("Payment", at=(datetime, ...), amount=(Decimal, pydantic.Field(alias="sum")))
        payment = model(at=NOON, sum=Decimal("0.10000000000000000000001"))
        stream = self.client.stream(self.name(), decode=model.model_validate)
        stream.append(payment)
        self.assertEqual(data_of(stream.read()), [payment])

    def test_a_decoder_cannot_end_a_reader_silently(self) -> None:
        stream = self.client.stream(self.name(), decode=lambda data: next(iter(data)))
        stream.append_many([[1], [], [3]])
        with self.assertRaisesRegex(RuntimeError, "StopIteration"):
            list(stream.read())

    def test_decodes_messages_but_no_snapshots(self) -> None:
        orders = self.client.stream(self.name(), decode=lambda data: Order(data["id"], datetime.fromisoformat(data["at"])))
        offset = orders.append(Order(1, NOON))
        orders.finish(Order(2, NOON))
        self.assertEqual(orders.state(lambda total, order: total + order.id, 0).now(), 3)
        orders.publish("first", offset)
        orders.trim(offset)

        async def read() -> list[Any]:
            async with AsyncUrsula(self.server.url) as client:
                ids = client.stream(orders.name, decode=lambda data: data["id"])
                return [event.data async for event in ids.follow(snapshots=True)]

        self.assertEqual((data_of(orders.read(snapshots=True)), asyncio.run(read())), (["first", Order(2, NOON)], ["first", 2]))
        if TYPE_CHECKING:
            assert_type(orders, Stream[Order])

    def test_streams_writers_and_events_take_the_type_of_their_messages(self) -> None:
        steps: Stream[Step] = self.client.stream(self.name())
        with steps.writer() as writer:
            writer.append({"text": "a"})
        events = steps.follow()
        event = next(events)
        events.close()
        self.assertEqual((event.data["text"], list(events)), ("a", []))
        self.assertEqual([alias.__args__ for alias in list[Any]((Stream[Step], Writer[Step], Event[Step]))], [(Step,)] * 3)

        async def first() -> Step:
            async with AsyncUrsula(self.server.url) as client:
                stream: AsyncStream[Step] = client.stream(steps.name)
                async with aclosing(stream.follow()) as following:
                    return (await anext(following)).data

        self.assertEqual(asyncio.run(first()), {"text": "a"})
        if TYPE_CHECKING:
            assert_type(writer, Writer[Step])
            assert_type(event, Event[Step])
            steps.append(1)  # type: ignore[arg-type]
            steps.create(time_to_live=1)  # type: ignore[call-arg]
            # Code without a type argument.
            plain = self.client.stream("plain")
            assert_type(next(plain.read()).data, Any)
            _iterators: tuple[Iterator[Event], AsyncIterator[Event]] = plain.read(), AsyncUrsula().follow()
