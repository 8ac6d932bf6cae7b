"""Readers of many streams."""

from __future__ import annotations

import asyncio
import json
from itertools import starmap, takewhile
from pathlib import Path

from ursula_client import AsyncUrsula, UrsulaError
from ursula_client.read.gaps import STREAMS_MAX, Gaps

from .support import ServerTest, data_of, in_background, numbers, take


class ManyStreams(ServerTest):
    def test_follows_streams_that_exist_and_new_ones(self) -> None:
        prefix = self.name("many")
        for name in "ab":
            self.client.stream(f"{prefix}/{name}").append(f"old {name}")
        self.client.stream(f"{prefix}x").append("with another prefix")
        follow = self.client.follow(f"{prefix}/", "start")
        events = take(follow, 2)
        self.client.stream(f"{prefix}/c").append("new c")
        self.client.stream(f"{prefix}/a").append("new a")
        events += take(follow, 2)
        found = sorted((event.stream.removeprefix(f"{prefix}/"), event.data) for event in events)
        self.assertEqual(found, [("a", "new a"), ("a", "old a"), ("b", "old b"), ("c", "new c")])

    def test_continues_after_an_event(self) -> None:
        prefix = self.name("many")
        for n in range(20):
            self.client.stream(f"{prefix}/{n % 4}").append(n)
        seen: list[object] = []
        start = "start"
        while len(seen) < 20:
            event = next(self.client.follow(f"{prefix}/", start))
            seen.append(event.data)
            start = event.token
        self.assertEqual(sorted(seen), list(range(20)))

    def test_continues_within_a_later_append_of_a_connection(self) -> None:
        stream = self.stream()
        stream.append(0)
        follow = self.client.follow(start="start", streams=[stream.name])
        next(follow)
        stream.append_many([1, 2, 3])
        self.assertEqual(next(self.client.follow(start=take(follow, 2)[-1].token, streams=[stream.name])).data, 3)

    def test_receives_each_event_once_when_connections_break(self) -> None:
        prefix = self.name("many")
        with self.client.stream(f"{prefix}/a").writer() as writer:
            for n in range(100):
                writer.append(n)
        proxy = self.proxy()
        # Events that were stored together have one position, so the server sends all of them again.
        proxy.script(*({"method": "GET", "path": "live=sse", "fault": "cut", "bytes": size} for size in (1000, 3000, 2000)))
        events = take(self.connect(proxy.url).follow(f"{prefix}/", "start"), 100)
        self.assertEqual([event.data for event in events], list(range(100)))
        self.assertEqual(proxy.report()["left"], [])

    def test_recognises_repeats(self) -> None:
        proxy = self.proxy()
        for case in json.loads((Path(__file__).parents[2] / "testing/vectors/repeats.json").read_text())["cases"]:
            with self.subTest(case["name"]):
                body = "".join(f"event: {kind}\ndata: {json.dumps(data)}\n\n" for kind, data in case["events"])
                proxy.script({"fault": "status", "status": 200, "headers": {"Content-Type": "text/event-stream"}, "body": body})
                follow = self.connect(proxy.url).follow("", "A" + json.dumps(case["resume"]), changes=True)
                returned = [event.data or event.kind for event in takewhile(lambda event: event.kind != "closed", follow)]
                self.assertEqual(returned, case["returned"])

    def test_continues_between_any_two_events(self) -> None:
        def text(kind: str, data: object, id: str = "") -> str:
            return f"event: {kind}\ndata: {json.dumps(data)}\n" + (f"id: {id}\n\n" if id else "\n")

        proxy = self.proxy()
        live = {"fault": "status", "status": 200, "headers": {"Content-Type": "text/event-stream"}}
        for case in json.loads((Path(__file__).parents[2] / "testing/vectors/reconnects.json").read_text())["cases"]:
            for readers in ([case["connections"]], [[connection] for connection in case["connections"]]):
                with self.subTest(case["name"], readers=len(readers)):
                    token = "A"
                    for connections in readers:
                        # An earlier reader may have connected again, so each has a path of its own.
                        prefix = f"p{next(numbers)}"
                        bodies = ("".join(starmap(text, connection["events"])) for connection in connections)
                        proxy.script(*({**live, "path": f"={prefix}&", "body": body} for body in bodies))
                        expected = [returned for connection in connections for returned in connection["returned"]]
                        events = take(self.connect(proxy.url).follow(prefix, token, changes=True), len(expected))
                        self.assertEqual([event.data or event.kind for event in events], expected)
                        token = events[-1].token
                    self.assertEqual(token, case["connections"][-1]["events"][-1][2])

    def test_follows_names_and_a_prefix(self) -> None:
        prefix = self.name("many")
        for name in ("other", "a", "ab", "p/1"):
            self.client.stream(f"{prefix}/{name}").append(name)
        named = self.client.follow(start="start", streams=[f"{prefix}/a", f"{prefix}/later"])
        both = self.client.follow(f"{prefix}/p/", "start", streams=[f"{prefix}/a", f"{prefix}/later"])
        self.assertEqual((data_of(take(named, 1)), sorted(data_of(take(both, 2)))), (["a"], ["a", "p/1"]))
        self.client.stream(f"{prefix}/later").append("later")
        self.assertEqual((next(named).data, next(both).data), ("later", "later"))

    def test_an_empty_list_has_no_events(self) -> None:
        self.stream().append(1)
        self.assertEqual(take(self.client.follow(start="start", streams=[]), 1), [])
        self.assertRaises(TypeError, self.client.follow, streams="one name")

    def test_follows_more_names_than_a_request_can_have(self) -> None:
        prefix = self.name("many")
        names = [f"{prefix}/{n:05}" for n in range(0, 10_000, 2)]
        for n in (1, 2, 9997):
            self.client.stream(f"{prefix}/{n:05}").append(n)
        follow = self.client.follow(start="start", streams=names)
        self.assertEqual(next(follow).data, 2)
        self.client.stream(names[-1]).append(9998)
        self.assertEqual(next(follow).data, 9998)

    def test_a_long_list_of_names_is_in_the_body_also_after_a_reconnect(self) -> None:
        proxy, names = self.proxy(), [f"{self.name()}/ä &{n}" for n in range(400)]
        self.client.stream(names[0]).append_many([{"n": n} for n in range(4)])
        proxy.script({"fault": "cut", "bytes": 10})

        follow = self.connect(proxy.url).follow(start="start", streams=names, where="/n>1")
        self.assertEqual(data_of(take(follow, 2)), [{"n": 2}, {"n": 3}])
        self.client.stream(names[-1]).append({"n": 4})
        self.assertEqual(next(follow).data, {"n": 4})

        requests = proxy.report()["requests"]
        self.assertEqual([(request["method"], "stream=" in request["path"]) for request in requests], [("POST", False)] * 2)

    def test_a_proxy_that_refuses_a_long_request_is_named_as_the_cause(self) -> None:
        proxy = self.proxy()
        for status in (414, 431):
            proxy.script({"fault": "status", "status": status, "body": "<h1>Too long</h1>"})
            self.assertRaisesRegex(UrsulaError, "too long for a proxy", next, self.connect(proxy.url).follow(streams=["a"]))

    def test_marks_the_message_after_a_trim(self) -> None:
        stream = self.stream()
        stream.trim(stream.append(1))
        stream.append_many([2, 3])
        events = take(self.client.follow(start="start", streams=[stream.name]), 2)
        self.assertEqual([(event.data, event.after_trim) for event in events], [(2, True), (3, False)])

    def test_a_token_keeps_open_gaps(self) -> None:
        def text(kind: str, stream: str, offset: int, _after_trim: str = "") -> str:
            data = {"stream": stream, "offset": str(offset), "next": str(offset + 1), "data": 1}
            return f"event: {kind}\ndata: {json.dumps(data)}\nid: A{next(numbers)}\n\n"

        proxy = self.proxy()
        live = {"fault": "status", "status": 200, "headers": {"Content-Type": "text/event-stream"}}
        for case in json.loads((Path(__file__).parents[2] / "testing/vectors/gaps.json").read_text())["cases"]:
            case["connections"][0][:0] = [["trimmed", str(n), 3] for n in range(case["trimmed"])]
            for readers in ([case["connections"]], [[connection] for connection in case["connections"]]):
                with self.subTest(case["name"], readers=len(readers)):
                    token = "A"
                    marked = {"always", "restarted"} if len(readers) > 1 else {"always"}
                    for connections in readers:
                        prefix = f"p{next(numbers)}"
                        bodies = ("".join(starmap(text, connection)) for connection in connections)
                        proxy.script(*({**live, "path": f"={prefix}&", "body": body} for body in bodies))
                        messages = [sent for connection in connections for sent in connection if sent[0] == "data"]
                        expected = [sent[3] in marked for sent in messages]
                        events = take(self.connect(proxy.url).follow(prefix, token), len(expected))
                        self.assertEqual([event.after_trim for event in events], expected)
                        token = events[-1].token
                    self.assertEqual("{" not in token, case["settled"])

    def test_hides_no_gap_beyond_its_limits(self) -> None:
        gaps = Gaps(None)
        for n in range(STREAMS_MAX + 1):
            gaps.open(str(n), "3")
        self.assertEqual(gaps.stored, {"listed": [], "unlisted": "3"})
        for reader in (gaps, Gaps(gaps.stored)):
            self.assertEqual([reader.close("0"), reader.close("0")], ["3", ""])

    def test_reports_changes(self) -> None:
        prefix = self.name("many")
        stream = self.client.stream(f"{prefix}/a")
        stream.finish(1)
        follow = self.client.follow(f"{prefix}/", "start", changes=True)
        kinds: list[str] = []
        while "closed" not in kinds:
            kinds.append(next(follow).kind)
        self.assertIn("data", kinds)

    def test_serves_asyncio(self) -> None:
        prefix = self.name("many")

        async def read() -> list[object]:
            async with AsyncUrsula(self.server.url) as client:
                found: list[object] = []
                async for event in client.follow(f"{prefix}/", "start"):
                    found.append(event.data)
                    if len(found) == 3:
                        break
                return found

        follow = in_background(lambda: asyncio.run(read()))
        for n in range(3):
            self.client.stream(f"{prefix}/a").append(n)
        self.assertEqual(follow(), [0, 1, 2])
