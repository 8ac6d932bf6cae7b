"""What the client tells a program that has made a mistake, such as the wrong bucket, position or type."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import date
from typing import Any
from unittest import mock

from ursula_client import NotFoundError, Ursula, UrsulaError
from ursula_client.transport.errors import log

from .support import ServerTest, ask, eventually, in_background, numbers


class Buckets(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        self.bucket = f"demo-{next(numbers)}"
        self.assertEqual(ask(self.server, "PUT", f"/{self.bucket}"), 201)
        self.assertEqual(ask(self.server, "PUT", f"/{self.bucket}/hello"), 201)

    def test_a_waiting_reader_passes_on_the_hint_of_the_server_and_keeps_waiting(self) -> None:
        proxy, name = self.proxy(), f"{self.bucket}/hello"
        with self.assertLogs(log, "WARNING") as logged:
            first = in_background(lambda: next(self.connect(proxy.url).stream(name).follow("now")))
            eventually(lambda: logged.output)

        self.client.stream(name).append("in the default bucket")
        self.assertEqual(first().data, "in the default bucket")
        self.assertIn(f'the bucket {self.bucket} has a stream "hello"', logged.output[0])
        self.assertTrue(all("live=sse" in request["path"] for request in proxy.report()["requests"]))

    def test_a_reader_warns_only_once(self) -> None:
        proxy, stream = self.proxy(), self.stream()
        stream.append(1)
        headers = {"content-type": "text/event-stream"}
        proxy.script({"fault": "status", "status": 200, "headers": headers, "body": ":hint=look there\n\n", "times": 2})

        with mock.patch.object(log, "warning") as warning:
            self.assertEqual(next(self.connect(proxy.url).stream(stream.name).follow()).data, 1)
        warning.assert_called_once_with("%s", "look there")

    def test_a_read_names_the_options_for_the_stream_in_the_other_bucket(self) -> None:
        with self.assertRaises(NotFoundError) as raised:
            list(self.client.stream(f"{self.bucket}/hello").read())
        self.assertIn(f'pass bucket="{self.bucket}" to the client, and call stream("hello")', raised.exception.message)

    def test_a_read_names_the_default_bucket_without_another_request(self) -> None:
        proxy = self.proxy()
        with self.assertRaisesRegex(NotFoundError, "looked in the bucket default, and its option bucket= chooses another"):
            list(self.connect(proxy.url).stream(f"{self.bucket}/other").read())
        self.assertEqual(len(proxy.report()["requests"]), 1)

        with Ursula(self.server.url, bucket=self.bucket) as chosen, self.assertRaisesRegex(NotFoundError, r"exist \(stream_not_found\)$"):
            list(chosen.stream("other").read())


class Positions(ServerTest):
    def test_a_value_of_another_type_is_refused_with_what_a_position_is(self) -> None:
        stream = self.stream()
        stream.append(1)
        state = stream.state(lambda total, number: total + number, 0)
        calls: list[Callable[[Any], object]] = [
            lambda at: list(stream.read(at)),
            lambda at: list(stream.read("start", at)),
            lambda at: list(stream.read(stop=at, last=1)),
            lambda at: next(stream.follow(at)),
            lambda at: next(self.client.follow(start=at)),
            lambda at: stream.last(1, at),
            lambda at: stream.fork(self.name(), at),
            lambda at: stream.append(2, if_match=at),
            lambda at: stream.append_many([2], if_match=at),
            lambda at: stream.publish({}, at),
            lambda at: state.diff(at, "now"),
            lambda at: state.diff("now", at),
            state.at,
            stream.trim,
            stream.folded,
            stream.snapshot,
            stream.delete_snapshot,
        ]
        times: list[Callable[[Any], object]] = [
            lambda at: list(self.client.search(contains="a", at=at)),
            lambda at: list(self.client.streams(until=at)),
        ]
        for wrong in (1000, 0, 1.5, b"now", date(2030, 1, 31), state):
            for call in (*calls, *times):
                expected = "is a time" if call in times else "position .* event.* offset"
                self.assertRaisesRegex(TypeError, f"{expected}.* not {type(wrong).__name__}", call, wrong)


class Words(ServerTest):
    def test_a_text_that_is_no_position_is_refused_with_what_a_position_is(self) -> None:
        stream = self.stream()
        stream.append(1)
        calls: list[Callable[[str], object]] = [
            lambda at: list(stream.read(at)),
            lambda at: next(stream.follow(at)),
            lambda at: stream.last(1, at),
            lambda at: stream.fork(self.name(), at),
            stream.folded,
            stream.snapshot,
            stream.trim,
        ]
        for call in calls:
            self.assertRaisesRegex(UrsulaError, '^the position must be an event or an offset of the stream, .* "now"', call, "end")

    def test_each_call_accepts_the_positions_that_this_error_names(self) -> None:
        for position in ("start", "now"):
            stream = self.stream()
            stream.publish("state", stream.append(1))

            self.assertEqual(stream.snapshot(position) is None, position == "start")
            self.assertEqual(len(stream.last(1, position)), position == "now")
            stream.fork(self.name(), position)
            stream.trim(position)

    def test_errors_name_methods_and_options_instead_of_requests_and_headers(self) -> None:
        stream = self.stream()
        tail = stream.append(1)
        stream.publish(1, tail)
        stream.fork(self.name())
        etag = stream.attributes().etag
        stream.update_attributes({"a": 1})

        missing = self.stream()
        with Ursula(self.server.url, bucket=f"small-{next(numbers)}") as small:
            self.assertRaisesRegex(NotFoundError, r"create it with create_bucket\(\)", small.stream("a").append, 1)

            small.create_bucket(max_streams=1)
            small.stream("a").append(1)
            self.assertRaisesRegex(UrsulaError, "as max_streams allows", small.stream("b").append, 1)

        calls: dict[str, Callable[[], object]] = {
            "create it with its method create()": self.client.subscription("missing").info,
            "ttl is none there": lambda: stream.create(ttl=5),
            "pass its etag as if_match": lambda: stream.publish(2, tail),
            "since the etag in if_match": lambda: stream.update_attributes({}, if_match=etag),
            "if_match must be the etag": lambda: stream.update_attributes({}, if_match="end"),
            "if_match must be an event": lambda: stream.append(2, if_match="end"),
            "start must be": lambda: next(self.client.follow(start="end")),
            "with forks=True": lambda: self.client.erase(stream.name),
            "the stream to fork does not exist (": lambda: missing.fork(self.name()),
            f"the stream at /default/{missing.name} does": lambda: missing.set_timer("t", after=1, close=True),
        }
        for words, call in calls.items():
            with self.subTest(words):
                self.assertRaisesRegex(UrsulaError, re.escape(words), call)


class Types(ServerTest):
    def test_a_mismatch_names_the_option_and_its_value(self) -> None:
        name = self.name()
        self.client.stream(name, "text/plain").create()
        stream = self.client.stream(name)

        def write() -> None:
            with stream.writer() as writer:
                writer.append(1)

        calls: list[tuple[str, Callable[[], object]]] = [
            ("content_type_mismatch", lambda: stream.append(1)),
            ("content_type_mismatch", write),
            ("fork_content_type_mismatch", lambda: stream.fork(self.name(), messages=[1])),
            ("stream_exists", stream.create),
        ]
        for code, call in calls:
            with self.subTest(code), self.assertRaises(UrsulaError) as raised:
                call()
            self.assertIn(f'pass content_type="text/plain" to stream() ({code})', raised.exception.message)
            self.assertNotIn("send this", raised.exception.message)
