"""Appends whose callers wait: after deletions, as one unit, and with conditions."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Awaitable, Callable
from datetime import datetime, timezone
from functools import partial

from ursula_client import AsyncUrsula, ClosedError, ConflictError, NotFoundError, Stream, TooLargeError, UrsulaError

from .support import Server, ServerTest, data_of, eventually, in_background, refusal

POPPER = """
import json, sys
from ursula_client import ConflictError, Ursula

url, name, me = sys.argv[1:]
queue = Ursula(url).stream(name)
left, tail, mine = [], "start", []
print("ready")
input()
while True:
    for event in queue.read(tail):
        left = [*left, event.data["push"]] if "push" in event.data else left[1:]
        tail = event.next
    if not left:
        break
    try:
        tail = queue.append({"pop": me}, if_match=tail)
    except ConflictError:
        continue
    mine.append(left.pop(0))
print(json.dumps(mine))
"""


def is_missing(stream: Stream) -> bool:
    try:
        stream.info()
    except NotFoundError:
        return True
    return False


class Appends(ServerTest):
    def test_continues_in_a_stream_that_went_back_to_an_earlier_epoch(self) -> None:
        proxy = self.proxy()

        def lead_to(server: Server) -> None:
            proxy.lead_to(server.url)
            # An open connection stays with its server.
            proxy.script({"method": "POST", "fault": "drop-before"})

        # The first server stands for the restore of a backup: it lacks all that the second one has stored.
        stream = self.connect(proxy.url).stream(self.name())
        stream.append("kept")

        lead_to(self.own_server())
        stream.append("lost")
        stream.append("lost")

        lead_to(self.server)
        stream.append("new")

        self.assertEqual(data_of(self.client.stream(stream.name).read()), ["kept", "new"])

    def test_appends_through_new_handles_keep_their_order(self) -> None:
        name = self.name()

        async def append() -> None:
            async with AsyncUrsula(self.server.url) as client:
                await asyncio.gather(*(client.stream(name).append(n) for n in range(50)))

        asyncio.run(append())
        self.assertEqual(data_of(self.client.stream(name).read()), list(range(50)))

    def test_a_removal_does_not_overtake_earlier_appends(self) -> None:
        proxy = self.proxy()
        proxy.script({"method": "POST", "path": "/(s|__ds/append)", "fault": "delay", "delay_ms": 100, "times": 1000})

        async def write_and_remove(writing: str, removal: str) -> list[str]:
            async with AsyncUrsula(proxy.url) as client:
                stream = client.stream(self.name())
                writer = stream.writer(buffer_bytes=1)
                calls: dict[str, Callable[[], list[Awaitable[object]]]] = {
                    "append": lambda: [stream.append(number) for number in range(3)],
                    "condition": lambda: [stream.append(1, if_match="start")],
                    "writer": lambda: [writer.append(number) for number in range(3)],
                }
                appends = asyncio.gather(*calls[writing]())

                await (stream.delete() if removal == "delete" else client.erase(stream.name))
                await appends
                await writer.flush()
                return [name async for name in client.list(stream.name)]

        for writing in ("append", "condition", "writer"):
            for removal in ("delete", "erase"):
                with self.subTest(writing=writing, removal=removal):
                    self.assertEqual(asyncio.run(write_and_remove(writing, removal)), [])

    def test_creates_a_stream_that_was_deleted_or_replaced(self) -> None:
        stream, source = self.stream(), self.stream()
        source.append("inherited")
        replacements: list[tuple[Callable[[], object], list[str]]] = [
            (lambda: None, []),
            (stream.create, []),
            (lambda: source.fork(stream.name), ["inherited"]),
        ]
        for replace, expected in replacements:
            stream.append("old")
            stream.delete()
            replace()
            self.client.stream(stream.name).append("new")
            self.assertEqual(data_of(stream.read()), [*expected, "new"])
        stream.close()
        stream.delete()
        stream.append("after a close")
        self.assertEqual(data_of(stream.read()), ["after a close"])

    def test_creates_an_expired_stream_with_the_settings_of_its_handle(self) -> None:
        created, given = self.stream(), self.client.stream(self.name(), ttl=600, max_bytes=5000)
        created.create(ttl=600, max_bytes=5000)
        for stream in (created, given):
            stream.append(1)
            # Only the stream that must expire has a short life.
            self.client.stream(stream.name).delete()
            self.client.stream(stream.name).create(ttl=1)
        for stream in (created, given):
            eventually(lambda: is_missing(stream))  # noqa: B023
            stream.append(2)
            info = stream.info()
            self.assertEqual((info.ttl, info.max_bytes, data_of(stream.read())), (600, 5000, [2]))
        created.delete()
        created.create()
        self.assertIsNone(created.info().ttl)

    def test_reports_a_lifetime_that_is_over(self) -> None:
        stream = self.client.stream(self.name(), expires_at=datetime(2020, 1, 31, tzinfo=timezone.utc))
        self.assertRaisesRegex(UrsulaError, "(?i)expires.at", stream.append, 1)

    def test_stores_several_messages_as_one_append(self) -> None:
        stream = self.stream()

        async def write() -> list[str]:
            async with AsyncUrsula(self.server.url) as client:
                return await asyncio.gather(*(client.stream(stream.name).append_many([n, [n], n]) for n in range(20)))

        offsets = asyncio.run(write())
        events = list(stream.read())
        self.assertEqual(data_of(events), [data for n in range(20) for data in (n, [n], n)])
        self.assertTrue(all(offset >= event.next for offset, event in zip(offsets, events[2::3], strict=True)))

    def test_a_record_can_have_the_whole_size_of_an_append(self) -> None:
        binary = self.stream("application/octet-stream")

        binary.append(bytes(16 << 20))
        self.assertRaisesRegex(TooLargeError, "16777217", binary.append, bytes((16 << 20) + 1))
        self.assertEqual([len(data) for data in data_of(binary.read())], [16 << 20])

    def test_invalid_messages_store_nothing(self) -> None:
        stream, binary = self.stream(), self.stream("application/octet-stream")
        self.assertRaises(ValueError, stream.append_many, [1, float("nan")])
        self.assertRaises(TypeError, stream.append_many, {"one": "message"})
        self.assertRaises(TooLargeError, stream.append_many, ["x" * (9 << 20)] * 2)
        self.assertRaisesRegex(UrsulaError, "empty", stream.append_many, [])
        self.assertRaisesRegex(TypeError, "JSON or text", binary.append_many, [b"a", b"b"])
        for condition in ("now", "14:32", "", "a\nb"):
            self.assertRaises(ValueError, stream.append, 1, if_match=condition)
        self.assertTrue(is_missing(stream) and is_missing(binary))

    def test_a_condition_holds_only_at_the_tail(self) -> None:
        stream = self.stream()
        first = stream.append(1, if_match="start")
        second = stream.append_many([2, 3], if_match=first)
        for stale in ("start", first):
            with self.assertRaises(ConflictError) as raised:
                stream.append("refused", if_match=stale)
            self.assertEqual((raised.exception.code, raised.exception.tail), ("offset_mismatch", second))
        tail = stream.append(4, if_match=list(stream.read())[-1])
        self.assertEqual((data_of(stream.read()), stream.close()), ([1, 2, 3, 4], tail))
        self.assertRaises(ClosedError, stream.append, 5, if_match=tail)
        stream.delete()
        self.assertRaises(NotFoundError, stream.append, 5, if_match=tail)
        self.assertTrue(is_missing(stream))

    def test_a_retry_does_not_conflict_with_its_first_attempt(self) -> None:
        proxy = self.proxy()
        for is_trimmed in (False, True):
            stream = self.stream()
            start = stream.append(0)
            # The retry is held up until another program has appended.
            proxy.script({"method": "POST", "fault": "drop-after"}, {**refusal(503, "unavailable", "later"), "times": 1000})
            behind = self.connect(proxy.url).stream(stream.name)
            appending = in_background(lambda: behind.append_many([1, 2], if_match=start))  # noqa: B023
            eventually(lambda: proxy.report()["counts"].get("status"))
            end = stream.info().tail
            stream.append("other")
            self.assertEqual(data_of(stream.read()), [0, 1, 2, "other"])
            if is_trimmed:
                stream.trim(end)
            proxy.script()
            self.assertEqual(appending(), start if is_trimmed else end)

    def test_conditional_appends_of_a_child_process_are_no_repeats(self) -> None:
        stream = self.stream()
        stream.append("parent", if_match="start")
        if (child := os.fork()) == 0:
            try:
                stream.append("child", if_match=stream.info().tail)
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        stream.append("parent", if_match=stream.info().tail)
        self.assertEqual(data_of(stream.read()), ["parent", "child", "parent"])

    def test_two_processes_never_pop_the_same_item(self) -> None:
        queue, proxy, items = self.stream(), self.proxy(), list(range(150))
        queue.append_many({"push": item} for item in items)
        proxy.script(*({"method": "POST", "fault": fault, "skip": 4} for fault in ("drop-after", "duplicate", "drop-after") * 10))
        poppers = {name: self.python(POPPER, proxy.url, queue.name, name) for name in "ab"}
        for popper in poppers.values():
            self.assertEqual(self.line_of(popper), "ready\n")
        results = {name: in_background(partial(self.output_of, popper, "\n")) for name, popper in poppers.items()}
        popped = {name: json.loads(result()[0]) for name, result in results.items()}
        self.assertEqual(sorted(popped["a"] + popped["b"]), items)
        owners = [data["pop"] for data in data_of(queue.read()) if "pop" in data]
        self.assertEqual(popped, {name: [item for item, owner in zip(items, owners, strict=True) if owner == name] for name in "ab"})
        self.assertTrue(popped["a"] and popped["b"])
        self.assertEqual(proxy.report()["left"], [])
