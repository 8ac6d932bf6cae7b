"""Writers store each message once, or raise."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import threading
from functools import partial
from typing import Any

from ursula_client import (
    AsyncUrsula,
    ClosedError,
    FencedError,
    NotFoundError,
    Stream,
    TooLargeError,
    UnavailableError,
    UrsulaError,
)

from .support import ServerTest, eventually, in_background

ERROR = {"error": {"code": "outcome_unknown", "message": "m", "retry": "if_idempotent"}}
LATER = {"error": {"code": "unavailable", "message": "m", "retry": "later"}}
FAULTS: list[dict[str, Any]] = [
    {"fault": "drop-before"},
    {"fault": "drop-after"},
    {"fault": "duplicate"},
    {"fault": "status", "status": 503, "body": LATER},
    {"fault": "status-after", "status": 504, "body": ERROR},
    {"fault": "status-after", "status": 502, "body": "<html>"},
]


class Writers(ServerTest):
    def data(self, stream: Stream) -> list[Any]:
        """What the server has, without faults."""
        return [event.data for event in self.client.stream(stream.name).read()]

    def test_stores_messages_in_order_and_in_few_requests(self) -> None:
        proxy, stream = self.proxy(), self.stream()
        with self.connect(proxy.url).stream(stream.name).writer("a") as writer:
            for n in range(5000):
                writer.append({"n": n, "text": "é€"})
        self.assertEqual(self.data(stream), [{"n": n, "text": "é€"} for n in range(5000)])
        self.assertLess(proxy.report()["counts"]["requests"], 500)

    def test_stores_messages_once_whatever_fails(self) -> None:
        proxy, name = self.proxy(), self.name()
        # Any request fails in one of the ways, from the first on, which learns the epoch.
        script = [{**fault, "method": "POST", "skip": skip} for skip in (0, 1, 3) for fault in FAULTS]
        proxy.script(*script)
        stream = self.connect(proxy.url).stream(name)
        writer = stream.writer("a")
        for n in range(300):
            writer.append(n)
            if n % 10 == 0:
                writer.flush()
        writer.flush()
        self.assertEqual(self.data(stream), list(range(300)))
        self.assertEqual(proxy.report()["left"], [])

    def test_a_second_run_continues(self) -> None:
        stream = self.stream()
        for run in range(3):
            with self.connect(self.server.url).stream(stream.name).writer("planner") as writer:
                writer.append(run)
        self.assertEqual(self.data(stream), [0, 1, 2])

    def test_a_later_writer_takes_over(self) -> None:
        stream = self.stream()
        first, second = stream.writer("planner"), stream.writer("planner")
        first.append(1)
        first.flush()
        second.append(2)
        second.flush()
        first.append(3)
        self.assertRaisesRegex(FencedError, "another writer has taken over, so this one must stop", first.flush)
        self.assertRaises(FencedError, first.append, 4)
        self.assertEqual(self.data(stream), [1, 2])

    def test_writers_that_start_together_lose_nothing_silently(self) -> None:
        for _ in range(10):
            stream = self.stream()

            def write(n: int, stream: Stream = stream) -> list[int]:
                try:
                    with stream.writer("planner") as writer:
                        writer.append(n)
                except FencedError:
                    return []
                return [n]

            results = [in_background(partial(write, n)) for n in range(3)]
            stored = [n for result in results for n in result()]
            self.assertEqual(sorted(self.data(stream)), stored)

    def test_writers_with_other_names_do_not_disturb_each_other(self) -> None:
        stream = self.stream()
        writers = [stream.writer(), stream.writer(), stream.writer("a")]
        for n in range(30):
            writers[n % 3].append(n)
        for writer in writers:
            writer.flush()
        self.assertEqual(sorted(self.data(stream)), list(range(30)))

    def test_raises_if_a_message_is_not_stored(self) -> None:
        stream = self.stream()
        with stream.writer() as writer:
            writer.append(1)
            self.assertRaises(TooLargeError, writer.append, "x" * (16 << 20))
            self.assertRaises(ValueError, writer.append, float("nan"))
            self.assertRaises(TypeError, writer.append, object())
        stream.finish(2)
        with self.assertRaises(ClosedError), stream.writer("late") as writer:
            writer.append(3)
        self.assertRaises(ClosedError, stream.append, 3)
        self.assertEqual(self.data(stream), [1, 2])
        open_stream = self.stream()
        open_stream.create()
        with self.assertRaisesRegex(UrsulaError, "content_type_mismatch"):
            self.client.stream(open_stream.name, "text/plain").append("text")

    def test_a_deleted_stream_is_not_created_again(self) -> None:
        stream = self.stream()
        writer = stream.writer("a")
        writer.append(1)
        writer.flush()
        stream.delete()
        writer.append(2)
        self.assertRaisesRegex(NotFoundError, "open a new writer", writer.flush)

    def test_a_writer_does_not_continue_in_a_new_stream_of_the_same_name(self) -> None:
        stream = self.stream()
        writer = stream.writer()
        writer.append(1)
        writer.flush()
        stream.delete()
        stream.create()
        writer.append(2)
        self.assertRaisesRegex(UrsulaError, "open a new writer", writer.flush)
        self.assertEqual(self.data(stream), [])

    def test_takes_several_messages_or_none(self) -> None:
        proxy, stream = self.proxy(), self.stream()
        stream.create()
        large = ["x" * 600_000] * 3
        with self.connect(proxy.url).stream(stream.name).writer(buffer_bytes=0) as writer:
            self.assertRaises(TypeError, writer.append_many, [1, object()])
            writer.append_many([])
            writer.append_many(large)
        self.assertEqual((self.data(stream), proxy.report()["counts"]["requests"]), (large, 1))

    def test_an_empty_message_does_not_stop_a_writer(self) -> None:
        text, binary = self.stream("text/plain"), self.stream("application/octet-stream")
        with text.writer() as words, binary.writer() as parts:
            words.append("")
            words.flush()
            words.append("a")
            self.assertRaisesRegex(UrsulaError, "empty_body", parts.append, b"")
            parts.append(b"a")
        self.assertEqual((self.data(text), self.data(binary)), (["a"], [b"a"]))

    def test_calls_that_wait_for_room_keep_their_order(self) -> None:
        name, messages = self.name(), ["a" * 60, "b" * 60, "c", "withdrawn", "d" * 60, "e"]

        async def write() -> None:
            async with AsyncUrsula(self.server.url) as client, client.stream(name).writer(buffer_bytes=100) as writer:
                calls = [asyncio.ensure_future(writer.append(message)) for message in messages]
                await asyncio.sleep(0)
                calls[3].cancel()
                await asyncio.wait(calls)

        asyncio.run(write())
        self.assertEqual(self.data(self.client.stream(name)), messages[:3] + messages[4:])

    def test_survives_a_server_that_is_killed(self) -> None:
        server = self.own_server()
        proxy = self.proxy(server)
        stream = self.connect(proxy.url).stream("killed")
        goal, is_done = 20_000, threading.Event()

        def write() -> None:
            with stream.writer("a") as writer:
                for n in range(goal):
                    writer.append(n)
                    if n % 500 == 0:
                        writer.flush()
            is_done.set()

        finish = in_background(write)
        for round in (1, 2):
            wanted = 10 * round
            eventually(lambda: proxy.report()["counts"].get("forwarded", 0) > wanted or is_done.is_set())  # noqa: B023
            server.restart()
            proxy.lead_to(server.url)
        finish()
        self.assertEqual([event.data for event in stream.read()], list(range(goal)))

    def test_a_full_writer_waits(self) -> None:
        proxy, name = self.proxy(), self.name()
        stream = self.connect(proxy.url).stream(name)
        writer = stream.writer(buffer_bytes=1000)
        writer.append("first")
        writer.flush()
        proxy.script({"fault": "status", "method": "POST", "status": 503, "body": LATER, "times": 4})
        taken = 0

        def write() -> None:
            nonlocal taken
            for _ in range(100):
                writer.append("x" * 98)
                taken += 1
            writer.flush()

        finish = in_background(write)
        # Nothing is stored during the first retries.
        eventually(lambda: proxy.report()["counts"].get("status", 0) >= 2)
        self.assertEqual(taken, 10)
        finish()
        self.assertEqual(len(self.data(stream)), 101)

    def test_finish_closes_the_stream_with_a_last_message(self) -> None:
        stream = self.stream()
        proxy = self.proxy()
        proxy.script({"fault": "drop-after", "method": "POST", "skip": 1, "times": 2})
        writer = self.connect(proxy.url).stream(stream.name).writer("a")
        writer.append(1)
        writer.finish({"end": "done"})
        self.assertEqual(self.data(stream), [1, {"end": "done"}])
        self.assertTrue(stream.info().is_closed)
        self.assertRaises(ValueError, writer.append, 2)
        stream.finish()

    def test_batches_text_and_keeps_binary_messages(self) -> None:
        text, binary = self.stream("text/plain"), self.stream("application/octet-stream")
        with text.writer() as words, binary.writer() as parts:
            for part in ("The", " quick", " brøwn", "\r\n\r\nfox"):
                words.append(part)
                parts.append(part.encode())
            self.assertRaises(TypeError, words.append, 1)
            self.assertRaises(TypeError, parts.append, "text")
        self.assertEqual("".join(event.data for event in text.read()), "The quick brøwn\r\n\r\nfox")
        self.assertEqual(b"".join(event.data for event in binary.read()), "The quick brøwn\r\n\r\nfox".encode())

    def test_append_returns_when_the_message_is_stored(self) -> None:
        stream = self.stream()

        def append(n: int) -> None:
            for _ in range(20):
                stream.append(n)

        threads = [threading.Thread(target=append, args=(n,)) for n in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual(sorted(self.data(stream)), sorted(list(range(8)) * 20))

    def test_stores_what_is_left_at_the_end_of_the_program(self) -> None:
        name = self.name()
        program = f"""
from ursula_client import Ursula
writer = Ursula({self.server.url.replace("127.0.0.1", "localhost")!r}).stream({name!r}).writer("a")
for n in range(1000):
    writer.append(n)
"""
        subprocess.run([sys.executable, "-c", program], check=True, env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)})
        self.assertEqual(self.data(self.client.stream(name)), list(range(1000)))

    def test_a_child_process_cannot_use_the_writer_of_its_parent(self) -> None:
        stream = self.stream()
        writer = stream.writer("a")
        writer.append(1)
        writer.flush()
        child = os.fork()
        if child == 0:
            try:
                writer.append(2)
            except ValueError:
                stream.append(3)
                os._exit(0)
            os._exit(1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)
        self.assertEqual(self.data(stream), [1, 3])

    def test_reports_an_address_where_nothing_listens(self) -> None:
        server = self.own_server()
        server.kill()
        with self.assertRaisesRegex(UnavailableError, "cannot connect to http://127.0.0.1"):
            self.connect(server.url, retry_seconds=0.2).stream("a").append(1)
        self.assertRaises(ValueError, self.connect, "127.0.0.1:4437")
        self.assertRaises(ValueError, self.stream().writer, "é")

    def test_gives_up_after_the_time_of_retries(self) -> None:
        proxy = self.proxy()
        client = self.connect(proxy.url, retry_seconds=0.3)
        writer = client.stream(self.name()).writer("a")
        writer.append(1)
        writer.flush()
        proxy.script({"fault": "drop-after", "method": "POST", "times": 1000})
        writer.append(2)
        with self.assertRaises(UnavailableError) as raised:
            writer.flush()
        self.assertTrue(raised.exception.may_be_applied)

    def test_serves_asyncio(self) -> None:
        name = self.name()

        async def write() -> list[Any]:
            async with AsyncUrsula(self.server.url) as client:
                stream = client.stream(name)
                async with stream.writer("a", buffer_bytes=10_000) as writer:
                    for n in range(5000):
                        await writer.append(n)
                await asyncio.gather(*(stream.append(n) for n in range(100)))
                await writer.finish("end")
                return [event.data async for event in stream.follow()]

        found = asyncio.run(write())
        self.assertEqual((found[:5000], sorted(found[5000:-1]), found[-1]), (list(range(5000)), list(range(100)), "end"))
