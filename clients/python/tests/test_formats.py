"""Requests and responses of records and of many streams. The responses are scripted."""

from __future__ import annotations

import json
from datetime import datetime, timezone
from typing import Any

from ursula_client import Event, TrimmedError, UrsulaError
from ursula_client.read.events import Place

from .support import ServerTest, take

PLACES = [f"0000000000000000_{n:016}" for n in (0, 4, 9)]
TIMES = ["2030-01-31T12:00:00.000Z", "2030-01-31T12:00:00.123Z"]
RECORDS: list[dict[str, Any]] = [
    {"offset": PLACES[0], "next": PLACES[1], "time": TIMES[0], "data": {"n": 1}},
    {"offset": PLACES[1], "next": PLACES[2], "time": TIMES[1], "base64": "/wA="},
]
EVENTS = [
    Event({"n": 1}, PLACES[0], PLACES[1], datetime(2030, 1, 31, 12, tzinfo=timezone.utc), "s"),
    Event(b"\xff\0", PLACES[1], PLACES[2], datetime(2030, 1, 31, 12, 0, 0, 123_000, tzinfo=timezone.utc), "s"),
]


def response(body: str, content_type: str, **headers: str) -> dict[str, Any]:
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    return {"fault": "status", "status": 200, "headers": {"content-type": content_type, **headers}, "body": body}


def lines(records: list[dict[str, Any]], **headers: str) -> dict[str, Any]:
    end = {"stream_next_offset": records[-1]["next"] if records else PLACES[2]}
    return response("".join(json.dumps(record) + "\n" for record in records), "application/x-ndjson", **{**end, **headers})


def events(*found: tuple[str, dict[str, Any], str | None]) -> dict[str, Any]:
    parts = [f"event: {kind}\ndata:{json.dumps(data)}\n" + (f"id:{token}\n" if token else "") + "\n" for kind, data, token in found]
    return response("".join(parts), "text/event-stream")


class Formats(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        self.scripted = self.proxy()
        self.client = self.connect(self.scripted.url, retry_seconds=0.1)

    def paths(self) -> list[str]:
        return [request["path"] for request in self.scripted.report()["requests"]]

    def test_records(self) -> None:
        self.scripted.script(lines(RECORDS[:1]), {**lines(RECORDS[1:], stream_up_to_date="true"), "path": PLACES[1]})
        self.assertEqual(list(self.client.stream("s").read()), EVENTS)
        self.assertEqual(self.scripted.report()["left"], [])

    def test_records_of_an_event_stream(self) -> None:
        closed = ("control", {"streamNextOffset": PLACES[2], "upToDate": True, "streamClosed": True}, "end")
        first, second = (("data", record, str(record["next"])) for record in RECORDS)
        self.scripted.script(events(first), {**events(second, closed), "path": f"live=sse.*{PLACES[1]}"})
        self.assertEqual(list(self.client.stream("s").follow()), EVENTS)

    def test_times(self) -> None:
        stream = self.client.stream("s")
        time = datetime(2030, 1, 31, 12, tzinfo=timezone.utc)
        at, later = 1896091200000, 1896091200001
        up_to_date = {"stream_up_to_date": "true"}
        self.scripted.script(lines(RECORDS[1:]), lines(RECORDS[1:], **up_to_date))
        self.assertEqual(list(stream.read(time)), EVENTS[1:])
        self.assertEqual(self.paths()[0], f"/default/s?at={at}&format=records&limit=1")
        # Nothing is that late.
        self.scripted.script(lines([]), lines([], **up_to_date))
        self.assertEqual(list(stream.read("2030-01-31T13:00:00+01:00")), [])
        self.assertIn(f"offset={PLACES[2]}", self.paths()[1])
        # A state contains the events of its millisecond.
        self.scripted.script(lines(RECORDS[1:]), lines(RECORDS, **up_to_date))
        self.assertEqual(stream.state(lambda state, data: [*state, data], []).at(time), [{"n": 1}])
        self.assertIn(f"at={later}", self.paths()[0])

    def test_events_of_many_streams(self) -> None:
        created = ("created", {"stream": "s", "offset": PLACES[0]}, None)
        first, second = ({"stream": "s", **record} for record in RECORDS)
        control = ("control", {"upToDate": True}, "t1")
        closed = ("closed", {"stream": "s", "offset": PLACES[2]}, "t2")
        script = [events(created, ("data", first, "t1"), control), {**events(("data", second, None), closed), "path": "after=t1&"}]
        self.scripted.script(*script)
        found = take(self.client.follow("a b/", "start", changes=True), 4)
        after_created = f'-1{{"\\ns": "created {PLACES[0]};"}}'
        self.assertEqual([(event.kind, event.token) for event in found[:2]], [("created", after_created), ("data", "t1")])
        # The last two were stored together, so the server repeats both for a reader that stops between them.
        between = f't1{{"s": "{PLACES[2]}"}}'
        self.assertEqual([(event.kind, event.token) for event in found[2:]], [("data", between), ("closed", "t2")])
        self.assertEqual([event.data for event in found], [None, {"n": 1}, b"\xff\0", None])
        self.assertEqual(self.paths()[0], "/default?live=sse&prefix=a%20b%2F&after=start&heartbeat=active")
        self.scripted.script(*script)
        self.assertEqual([event.kind for event in take(self.client.follow("a b/", "start"), 2)], ["data", "data"])
        self.scripted.script(script[1])
        self.assertEqual([event.kind for event in take(self.client.follow("a b/", between, changes=True), 1)], ["closed"])

    def test_positions_in_many_streams(self) -> None:
        time = datetime(2030, 1, 31, 12, tzinfo=timezone.utc)
        for start, query in (("now", ""), ("t7", "&after=t7"), (time, "&at=1896091200000"), (EVENTS[0], "&after=t8")):
            EVENTS[0]._place = Place("t8")
            self.scripted.script(events(("data", {"stream": "s", **RECORDS[0]}, "t9")))
            self.assertEqual(next(self.client.follow("p", start)).token, "t9")
            self.assertEqual(self.paths()[0], f"/default?live=sse&prefix=p{query}&heartbeat=active")
        EVENTS[0]._place = None

    def test_missing_changes_of_many_streams_are_an_error(self) -> None:
        old = ("skipped", {"code": "old_position", "message": "deleted streams are not reported"}, None)
        unknown = ("skipped", {"code": "unknown_position", "message": "changes are missing"}, "t1")
        self.scripted.script(events(old, ("data", {"stream": "s", **RECORDS[0]}, "t1")), events(unknown))
        follow = self.client.follow("p", "t0")
        self.assertEqual(next(follow).data, {"n": 1})
        self.assertRaises(TrimmedError, next, follow)

    def test_a_reader_of_many_streams_warns_of_an_accepted_loss(self) -> None:
        lost = ("skipped", {"code": "history_damaged", "message": "records are lost", "stream": "p", "lost": True}, None)
        self.scripted.script(events(lost, ("data", {"stream": "p", **RECORDS[0]}, "t1")))

        with self.assertLogs("ursula_client") as logs:
            self.assertEqual(next(self.client.follow("p", "t0")).data, {"n": 1})
        self.assertIn("records are lost", logs.output[0])

    def test_another_service_is_reported(self) -> None:
        self.scripted.script({"fault": "status", "status": 404, "body": "<html>", "times": 10})
        with self.assertRaisesRegex(UrsulaError, "does not come from an Ursula server"):
            self.client.stream("s").append(1)
