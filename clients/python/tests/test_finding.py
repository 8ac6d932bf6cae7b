"""The last events, filters, attributes, lists and searches. `test_model_of_finding.py` compares them with full scans."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from typing import Any
from uuid import UUID

from ursula_client import ConflictError, NotFoundError, TrimmedError, UnavailableError, UrsulaError
from ursula_client.transport.offsets import ZERO

from .support import ServerTest, data_of, eventually, in_background, refusal, take
from .test_formats import PLACES, RECORDS, events, lines, response

# Has everything that means something in a query, a condition or a header.
ODD = 'ü "a"=b&c+d%20!<\x7f\n'
PAST = datetime(2020, 1, 31, tzinfo=timezone.utc)


def pass_time(time: datetime | None) -> None:
    """Waits until the server gives later times."""
    assert time
    eventually(lambda: datetime.now(timezone.utc) > time + timedelta(milliseconds=2))


class OneStream(ServerTest):
    def test_the_last_events_take_one_request_and_lead_to_the_page_before(self) -> None:
        proxy = self.proxy()
        stream = self.connect(proxy.url).stream(self.name(), decode=str)
        stream.append_many(list(range(5)))  # type: ignore[arg-type]
        proxy.script()
        page = stream.last(2)
        self.assertEqual((data_of(page), len(proxy.report()["requests"])), (["3", "4"], 1))
        self.assertEqual(page, list(stream.read())[-2:])
        self.assertEqual(data_of(stream.last(2, page[0])), ["1", "2"])
        self.assertEqual(data_of(stream.last(10**9, page[0].offset)), ["0", "1", "2"])
        self.assertEqual([stream.last(1, "start"), stream.last(1, before=PAST), stream.last(1, "now")], [[], [], page[1:]])
        self.assertEqual(data_of(stream.read(last=3, stop=page[1], limit=2)), ["1", "2"])
        self.assertRaises(NotFoundError, self.stream().last, 1)

    def test_the_last_records_of_other_types_can_exceed_a_response(self) -> None:
        stream, records = self.stream("application/octet-stream"), [bytes([n]) * (3 << 19) for n in range(5)]
        for record in records:
            stream.append(record)
        stream.close()
        self.assertTrue(data_of(stream.last(4)) == data_of(stream.follow(last=4)) == records[1:])

    def test_ends_before_a_time(self) -> None:
        stream = self.stream()
        stream.append_many([1, 2])
        pass_time(stream.info().appended_at)
        stream.append(3)
        time = stream.last(1)[0].time
        self.assertEqual([data_of(stream.read(stop=time)), data_of(stream.read(stop=time, where=">1"))], [[1, 2], [2]])
        self.assertEqual(data_of(stream.last(1, before=time)), [2])

    def test_a_mapping_keeps_texts_and_keys_apart_from_conditions(self) -> None:
        stream, id = self.stream(), UUID(int=7)
        stream.append_many([{"a": 42}, {"a": "42"}, {"a": ODD}, {ODD: None}, {"a": id}, {"a": True}, "whole"])

        def found(where: Any) -> list[Any]:
            return data_of(stream.read(where=where))

        self.assertEqual([found({"/a": "42"}), found({"/a": 42})], [[{"a": "42"}], [{"a": 42}, {"a": "42"}]])
        self.assertEqual([found({"/a": ODD}), found({f"/{ODD}": None})], [[{"a": ODD}], [{ODD: None}]])
        self.assertEqual([found({"/a": id}), found({"/a": True}), found({"": "whole"})], [[{"a": str(id)}], [{"a": True}], ["whole"]])
        self.assertEqual([len(found({})), found(iter(["/a", "/a!=42", "/a=true"]))], [7, [{"a": True}]])
        self.assertEqual(found({"/a ": 42}), [])
        self.assertEqual(data_of(stream.read(contains=[ODD.upper(), ODD], ignore_case=True)), [{"a": ODD}])

    def test_invalid_input_names_its_cause(self) -> None:
        stream: Any = self.stream()
        stream.append(10)
        client: Any = self.client
        text = self.stream("text/plain")
        text.append("a")
        cases: list[tuple[type[Exception], str, Callable[[], object]]] = [
            (ValueError, "at least 1", lambda: stream.last(0)),
            (ValueError, "at least 1", lambda: stream.follow(last=-1)),
            (TypeError, "number of events", lambda: stream.read(last=True)),
            (TypeError, "not both", lambda: stream.read("now", last=1)),
            (TypeError, "no option 'until'", lambda: stream.follow(until="now")),
            (TypeError, "not bytes", lambda: stream.read(contains=b"a")),
            (TypeError, "not with list", lambda: stream.read(where={"/a": [1]})),
            (ValueError, "not '10m'", lambda: list(stream.read(stop="10m"))),
            (ValueError, "JSON pointer", lambda: stream.read(where={"type": 1})),
            (TypeError, "mapping", lambda: stream.create(attributes="{}")),
            (TypeError, "mapping", lambda: stream.update_attributes([])),
            (ValueError, "needs where or contains", lambda: client.search(where=[], ignore_case=True)),
            (ValueError, "is a time", lambda: client.search(contains="a", until=ZERO)),
            (ValueError, "cannot be -1", lambda: client.streams(limit=-1)),
            (TypeError, "recent", lambda: client.streams(recent=True)),
            (UrsulaError, "invalid_query", lambda: list(client.streams(order="size"))),
            (UrsulaError, "invalid_query", lambda: list(stream.read(where="type=a"))),
            (UrsulaError, "invalid_query", lambda: next(stream.follow(contains=""))),
            (UrsulaError, "offset_invalid", lambda: stream.last(1, f"{stream.info().tail[:-1]}1")),
            (UrsulaError, "not_json", lambda: text.last(1, where="/a")),
            (UrsulaError, "attributes_too_large", lambda: stream.update_attributes({"a": "a" * 5000})),
            (UrsulaError, "invalid_name", lambda: client.stream("a/../b").attributes()),
        ]
        for kind, cause, call in cases:
            with self.subTest(cause):
                self.assertRaisesRegex(kind, cause, call)

    def test_a_follower_uses_last_once_and_continues_after_what_did_not_match(self) -> None:
        stream, proxy = self.stream(), self.proxy()
        passed = stream.append_many([1, 2, 3, 0])
        follow = self.connect(proxy.url).stream(stream.name).follow(last=2, where=">0")
        self.assertEqual(data_of(take(follow, 2)), [2, 3])
        skipped = stream.append(0)
        stream.finish(4)
        progress = events(("control", {"streamNextOffset": skipped}, skipped))
        progress["headers"]["stream-has-more"] = "true"
        proxy.script(progress)
        self.assertEqual(data_of(follow), [4])
        queries = [request["path"].partition("?")[2] for request in proxy.report()["requests"]]
        query = "format=records&live=sse&offset={}&where=%3E0&heartbeat=active"
        self.assertEqual(queries, [query.format(passed), query.format(skipped)])

    def test_a_follower_reads_a_stream_that_was_missing_from_its_start(self) -> None:
        stream, proxy = self.stream(), self.proxy()
        follow = in_background(lambda: data_of(self.connect(proxy.url).stream(stream.name).follow(last=1, where=">0")))
        eventually(lambda: len(proxy.report()["requests"]) > 1)
        stream.create(messages=[1, 0, 2], closed=True)
        self.assertEqual(follow(), [1, 2])

    def test_describes_the_history_of_a_stream(self) -> None:
        stream = self.stream()
        stream.create()
        pass_time(stream.info().created_at)
        stream.append(1)
        info, fork = stream.info(), stream.fork(self.name()).info()
        assert info.created_at and info.appended_at
        self.assertLess(info.created_at, info.appended_at)
        self.assertEqual([info.appended_at, info.forked_from, info.fork_offset], [stream.last(1)[0].time, None, None])
        self.assertEqual([fork.forked_from, fork.fork_offset], [f"/default/{stream.name}", fork.tail])


class StreamAttributes(ServerTest):
    def test_are_set_by_each_way_of_creation_and_not_inherited(self) -> None:
        stream = self.client.stream(self.name(), attributes={ODD: PAST})
        stream.append(1)
        self.assertEqual(stream.attributes().data, {ODD: PAST.isoformat()})
        self.assertFalse(stream.create(attributes={"other": 1}))
        self.assertEqual(stream.fork(self.name(), attributes={"a": 1}).attributes().data, {"a": 1})
        fork = stream.fork(self.name())
        fork.delete()
        self.assertRaises(NotFoundError, fork.attributes)
        fork.append(1)
        self.assertEqual(fork.attributes().data, {})

    def test_a_lost_response_is_retried_and_never_a_conflict(self) -> None:
        proxy, lost = self.proxy(), {"method": "PATCH", "fault": "drop-after"}
        stream = self.connect(proxy.url).stream(self.name())
        stream.create(attributes={"a": 1, "b": 1})
        first = stream.attributes().etag
        proxy.script(lost)
        second = stream.update_attributes({"a": None})
        self.assertRaises(ConflictError, stream.update_attributes, {"b": 9}, if_match=first)
        proxy.script(lost)
        with self.assertRaisesRegex(UnavailableError, "outcome_unknown") as raised:
            stream.update_attributes({"b": 2}, if_match=second)
        self.assertEqual([raised.exception.may_be_applied, stream.attributes().data], [True, {"b": 2}])


class ManyStreams(ServerTest):
    def test_a_search_joins_deltas_and_selects_streams_and_a_list_takes_texts_and_times(self) -> None:
        prefix = f"{self.name()}/"
        stream = self.client.stream(f"{prefix}Ab12", attributes={"user": ODD})
        stream.append_many([{"delta": "ref", "text": "ba"}, {"delta": "und", "text": "ck"}])

        def joined(text: str, **options: Any) -> list[str | None]:
            return [event.joined for event in self.client.search(prefix, contains=text, **options)]

        self.assertEqual([joined("refund", having={"/user": ODD}), joined("back", join="/text")], [["refund"], ["back"]])
        self.assertEqual([joined("refund", having="/user=bo"), joined("refund", join="none")], [[], []])
        self.assertEqual([one.name for one in self.client.streams(prefix, contains="/aB1", ignore_case=True, at=PAST)], [stream.name])
        self.assertEqual([*self.client.streams(prefix, contains="/aB1"), *self.client.streams(prefix, until=PAST)], [])

    def test_lists_details_and_without_options_names(self) -> None:
        prefix = f"{self.name()}/"
        source = self.client.stream(f"{prefix}a")
        earliest = source.trim(source.append(1))
        source.append(22)
        pass_time(source.info().appended_at)
        info = source.fork(f"{prefix}b", closed=True, messages=[3], attributes={"user": ODD}).info()
        (found,) = self.client.streams(prefix, order="recent", limit=1)
        self.assertEqual([found.name, found.bytes, found.earliest, found.attributes], [f"{prefix}b", 5, earliest, {"user": ODD}])
        for field in ("content_type", "tail", "is_closed", "created_at", "appended_at", "forked_from", "fork_offset"):
            self.assertEqual(getattr(found, field), getattr(info, field))
        self.assertEqual(list(self.client.streams(prefix, where={"/user": ODD})), [found])
        self.assertEqual(list(self.client.streams(prefix, limit=0)), [])
        self.assertEqual(list(self.client.streams(prefix)), [f"{prefix}a", f"{prefix}b"])

    def test_follows_matches_and_attributes(self) -> None:
        stream = self.stream()
        stream.create(attributes={"status": "running"}, messages=[0, 1])
        follow = self.client.follow(start="start", streams=[stream.name], where=">0", attributes=True)
        self.assertCountEqual([(event.kind, event.data) for event in take(follow, 2)], [("attributes", {"status": "running"}), ("data", 1)])
        stream.update_attributes({"status": "done"})
        self.assertEqual(next(event.stream for event in follow if event.data == {"status": "done"}), stream.name)

    def test_marks_the_first_match_after_a_trim(self) -> None:
        stream = self.stream()
        stream.trim(stream.append(1))
        stream.append_many([0, 2, 3])
        for found in (self.client.follow(start="start", streams=[stream.name], where=">0"), stream.read(where=">0")):
            self.assertEqual([(event.data, event.after_trim) for event in take(found, 2)], [(2, True), (3, False)])


class Scripted(ServerTest):
    """Responses that a test cannot get from this server."""

    def setUp(self) -> None:
        super().setUp()
        self.scripted = self.proxy()
        self.client = self.connect(self.scripted.url)

    def test_pages_that_do_not_advance_are_an_error(self) -> None:
        stuck = lines([], stream_has_more="true", stream_start_offset=PLACES[1], stream_next_page="a")
        stream, client = self.client.stream("s"), self.client
        cases: list[tuple[dict[str, Any], Callable[[], object]]] = [
            (stuck, lambda: stream.last(1)),
            (stuck, lambda: list(stream.read(contains="a"))),
            (stuck, lambda: list(client.search(contains="a"))),
            (response('{"streams":[],"next":"a"}', "application/json"), lambda: list(client.streams(order="recent"))),
        ]
        for answer, call in cases:
            self.scripted.script({**answer, "times": 2})
            self.assertRaisesRegex(UrsulaError, "malformed", call)

    def test_a_trim_between_two_pages_ends_the_last_events(self) -> None:
        page = lines(RECORDS[1:], stream_has_more="true", stream_start_offset=PLACES[1])
        self.scripted.script(page, {**refusal(410, "offset_gone"), "headers": {"stream-earliest-offset": PLACES[2]}})
        self.assertEqual([(event.offset, event.after_trim) for event in self.client.stream("s").last(2)], [(PLACES[1], True)])
        self.scripted.script(page, {**refusal(410, "offset_gone"), "headers": {"stream-earliest-offset": f"{1:016}{ZERO[16:]}"}})
        self.assertRaises(TrimmedError, self.client.stream("s").last, 2)

    def test_a_search_skips_repeats_and_reports_damage_after_all_matches(self) -> None:
        def page(*found: dict[str, Any], **headers: str) -> dict[str, Any]:
            body = "".join(json.dumps({**RECORDS[0], **line}) + "\n" for line in found)
            return response(body, "application/x-ndjson", stream_has_more="true", **headers)

        again = [{"stream": name, "maybe_repeated": True} for name in "abb"]
        damaged = page(*again, {"stream": "run/7", "error": "history_damaged"}, {"stream": "c"})
        damaged["headers"]["stream-has-more"] = "false"
        self.scripted.script(page({"stream": "a"}, stream_next_page="1"), page(stream_next_page="2"), {**damaged, "path": "after=2$"})
        found = self.client.search(contains="n")
        self.assertEqual([event.stream for event in take(found, 4)], ["a", "b", "b", "c"])
        self.assertRaisesRegex(TrimmedError, "run/7.*history_damaged", next, found)
