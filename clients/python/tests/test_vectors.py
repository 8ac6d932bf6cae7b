"""The cases that all clients share: clients/testing/vectors."""

from __future__ import annotations

import json
import os
import time
import unittest
from datetime import datetime
from pathlib import Path
from typing import Any
from unittest import mock

from ursula_client.read import events
from ursula_client.transport import offsets, retries
from ursula_client.transport.sse import Parser
from ursula_client.transport.times import parse_time, to_ms

VECTORS = Path(__file__).parents[2] / "testing" / "vectors"


def vectors(name: str) -> dict[str, Any]:
    found: dict[str, Any] = json.loads((VECTORS / f"{name}.json").read_text(encoding="utf-8"))
    return found


class Vectors(unittest.TestCase):
    def test_parses_server_sent_events(self) -> None:
        for case in vectors("sse")["cases"]:
            data = case["text"].encode()
            divisions = [[data], [data[i : i + 1] for i in range(len(data))]]
            divisions += [[data[:cut], data[cut:]] for cut in range(len(data))]
            for parts in divisions:
                with self.subTest(case["name"], parts=parts):
                    parser = Parser()
                    found = [event for part in parts for event in parser.feed(part)]
                    self.assertEqual([{"event": e.event, "data": e.data, "id": e.id} for e in found], case["events"])
                    self.assertEqual(parser.retry_ms, case.get("retry"))

    def test_decides_what_follows_a_failure(self) -> None:
        for case in vectors("retries")["cases"]:
            with self.subTest(case["name"]):
                given = case["failure"]
                if isinstance(given, str):
                    failure = {"lost": retries.lost, "unreachable": retries.unreachable}[given]("reason")
                else:
                    body = given["body"] if isinstance(given["body"], str) else json.dumps(given["body"])
                    failure = retries.refused(given["status"], given["headers"], body.encode())
                verdict = retries.judge(failure, case["repeatable"], case.get("renewable", False))
                self.assertEqual((verdict.then, verdict.wait_ms), (case["then"], case.get("wait_ms", 0)))
                if verdict.then == "fail":
                    self.assertEqual("may" if failure.may_be_applied else "not", case["applied"])

    def test_waits_between_retries(self) -> None:
        for case in vectors("retries")["backoff"]:
            waits = [retries.backoff_ms(case["retries"], random) for random in (0.0, 1.0)]
            self.assertEqual(waits, [case["min_ms"], case["max_ms"]])

    def test_a_time_without_a_zone_is_local_also_after_a_change_of_the_clocks(self) -> None:
        self.addCleanup(time.tzset)
        with mock.patch.dict(os.environ, TZ="CET-1CEST,M3.5.0,M10.5.0/3"):
            time.tzset()
            first_summer_morning = parse_time("2030-03-31T08:00:00Z")
            for local in ("14:32", "2030-03-30T14:32:00"):
                self.assertEqual(events.parse_position(local, first_summer_morning), parse_time("2030-03-30T13:32:00Z"))

    def test_compares_offsets_by_their_incarnation(self) -> None:
        for case in vectors("offsets")["comparable"]:
            self.assertEqual(offsets.are_comparable(case["one"], case["other"]), case["expected"], case)

    def test_orders_offsets_and_reads_positions(self) -> None:
        found = vectors("offsets")
        self.assertEqual(sorted(found["order"], reverse=True), found["order"][::-1])
        with mock.patch.dict(os.environ, TZ="UTC"):
            time.tzset()
            for case in found["positions"]:
                with self.subTest(case["value"]):
                    now = events.parse_position(case["now"]) if "now" in case else None
                    position = events.parse_position(case["value"], now if isinstance(now, datetime) else None)
                    at_ms = to_ms(position) if isinstance(position, datetime) else None
                    self.assertEqual(at_ms if at_ms else position, case.get("at_ms", case.get("offset")))
            for value in found["refused"]:
                self.assertRaises(ValueError, events.parse_position, value)
        time.tzset()


if __name__ == "__main__":
    unittest.main()
