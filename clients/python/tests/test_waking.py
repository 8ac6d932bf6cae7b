"""A process that sleeps, connections that die while they are idle, and a server that is down when a reader begins.

Timeouts and hedge delays are out of reach, so a request that waits for one fails its test.
"""

from __future__ import annotations

import asyncio
import signal
import socket
import time
from collections.abc import Callable
from functools import partial
from typing import Any
from unittest import mock
from urllib.parse import urlsplit

from ursula_client import AsyncUrsula, UnavailableError, Ursula
from ursula_client.transport import pool, resolver, retries, session, waking
from ursula_client.transport.errors import log
from ursula_client.transport.hedging import heartbeats

from .support import PATIENCE_SECONDS, Clocks, ServerTest, data_of, eventually, in_background, numbers, refusal, set_hedge_delay

NEVER_SECONDS = 100_000
AWAY = {**refusal(503, "overloaded", "later"), "headers": {"Retry-After": "100"}}


class Scripted(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        set_hedge_delay(self, NEVER_SECONDS)
        self.faulty = self.proxy()
        self.sleeper = Ursula(self.faulty.url, timeout=NEVER_SECONDS)
        self.addCleanup(self.sleeper.close)

    def patch(self, owner: object, name: str, value: object) -> None:
        patch = mock.patch.object(owner, name, value)
        patch.start()
        self.addCleanup(patch.stop)

    def requests(self) -> list[dict[str, Any]]:
        return list(self.faulty.report()["requests"])

    def until_requests(self, count: int) -> None:
        eventually(lambda: len(self.requests()) >= count)


class Sleep(Scripted):
    def setUp(self) -> None:
        super().setUp()
        self.clocks = Clocks(self)

    def test_a_sleep_ends_the_pause_of_a_writer_and_a_reader_and_uses_no_patience(self) -> None:
        for is_suspended in (False, True):
            stream = self.sleeper.stream(self.name())
            self.faulty.script({**AWAY, "method": "POST", "times": 2}, {**AWAY, "method": "GET", "times": 2})
            with mock.patch.object(session, "Pause", wraps=waking.Pause) as pauses:
                appending = in_background(partial(stream.append, 1))
                reading = in_background(partial(next, stream.follow()))
                for count in (2, 4):
                    eventually(partial(lambda count: pauses.call_count >= count, count))
                    self.clocks.sleep(is_suspended)

            appending()
            self.assertEqual(reading().data, 1)

    def test_a_reader_leaves_its_connection_from_before(self) -> None:
        self.patch(heartbeats, "SILENCE_SECONDS", NEVER_SECONDS)
        for is_suspended in (False, True):
            stream = self.stream()
            stream.append(1)
            readers = [self.sleeper.stream(stream.name).follow(), self.sleeper.follow(start="start", streams=[stream.name])]
            self.assertEqual(data_of(map(next, readers)), [1, 1])

            self.faulty.silence()
            stream.append(2)
            self.clocks.sleep(is_suspended)
            self.assertEqual(data_of(in_background(partial(next, reader))() for reader in readers), [2, 2])

    def test_a_request_in_flight_goes_out_again(self) -> None:
        for is_suspended in (False, True):
            stream = self.sleeper.stream(self.name())
            stream.create()
            self.faulty.script({"fault": "hang-before"})
            updating = in_background(partial(stream.update_attributes, {"a": 1}))
            self.until_requests(1)

            self.clocks.sleep(is_suspended)
            updating()
            self.assertEqual(stream.attributes().data, {"a": 1})

    def test_a_request_that_is_unsafe_to_repeat_is_sent_once_and_keeps_its_time(self) -> None:
        bucket = f"keeps-{next(numbers)}"
        client = Ursula(self.faulty.url, bucket=bucket, timeout=PATIENCE_SECONDS)
        self.addCleanup(client.close)
        client.create_bucket(keep_deleted=3600)
        tail = client.stream("a").append(1)
        client.stream("a").delete()

        self.faulty.script({"fault": "delay", "delay_ms": 1000})
        undeleting = in_background(partial(client.undelete, "a"))
        self.until_requests(1)
        self.clocks.sleep(is_suspended=False)

        self.assertEqual((undeleting(), len(self.requests())), (tail, 1))

    def test_no_request_takes_a_connection_from_before(self) -> None:
        self.patch(pool, "PROVEN_SECONDS", NEVER_SECONDS)
        stream = self.sleeper.stream(self.name())
        stream.create()
        for call in (partial(stream.append, 1), partial(stream.update_attributes, {"a": 1}), stream.delete):
            self.faulty.script()
            self.faulty.silence()
            self.clocks.sleep(is_suspended=True)
            in_background(call)()
            self.assertNotIn("silent", self.faulty.report()["counts"])


class Awake(Scripted):
    def test_a_request_without_a_copy_takes_no_connection_that_has_been_idle(self) -> None:
        self.patch(pool, "PROVEN_SECONDS", 0)
        name = self.name()
        stream = self.sleeper.stream(name)
        stream.append("a")
        calls: list[Callable[[], object]] = [
            partial(stream.update_attributes, {"a": 1}),
            partial(stream.fork, self.name()),
            lambda: list(self.sleeper.search(name, contains="a")),
            stream.delete,
        ]
        for call in calls:
            self.faulty.silence()
            in_background(call)()

    def test_a_blocked_event_loop_or_a_long_computation_is_no_sleep(self) -> None:
        self.patch(waking, "SLEEP_SECONDS", 100)
        stream, clocks = self.stream(), Clocks(self)
        stream.append(1)

        async def follow() -> None:
            async with AsyncUrsula(self.faulty.url) as client:
                events = client.stream(stream.name).follow()
                await anext(events)
                wakes = waking.waking.count()

                # The thread ticks while the event loop is blocked.
                last = waking.waking._last
                eventually(lambda: waking.waking._last is not last)
                with waking.waking._lock, mock.patch.object(waking, "process_time", lambda: time.process_time() + 600):
                    clocks.sleep(is_suspended=True)
                    self.assertEqual(waking.waking.count(), wakes)

                stream.finish(2)
                self.assertEqual([event.data async for event in events], [2])

        asyncio.run(follow())
        self.assertEqual(len(self.requests()), 1)

    def test_a_stopped_process_goes_on_with_its_writer_and_its_reader(self) -> None:
        program = """
            import sys
            from ursula_client import Ursula
            from ursula_client.transport import waking
            from ursula_client.transport.hedging import policy

            waking.SLEEP_SECONDS = 0.5
            policy.DELAY_MIN_SECONDS = policy.FIRST_DELAY_SECONDS = 100_000
            stream = Ursula(sys.argv[1], timeout=100_000).stream(sys.argv[2])
            events = stream.follow()
            print(next(events).data)
            input()
            with stream.writer() as writer:
                writer.append(2)
                print(next(events).data)
        """
        stream = self.stream()
        stream.append(1)
        process = self.python(program, self.faulty.url, stream.name)
        self.assertEqual(self.line_of(process), "1\n")

        self.faulty.silence()
        self.faulty.script({"fault": "hang-before"})
        print(file=process.stdin, flush=True)
        self.until_requests(1)
        process.send_signal(signal.SIGSTOP)
        time.sleep(1.5)
        process.send_signal(signal.SIGCONT)

        self.assertEqual(self.output_of(process), ("2\n", ""))


class ServerDown(Scripted):
    def test_only_live_readers_wait_for_it_and_warn_once(self) -> None:
        self.patch(session, "FIRST_CONTACT_SECONDS", 0.2)
        self.patch(session, "WARN_SECONDS", 0)
        stream = self.stream()
        stream.append(1)

        closed = socket.socket()
        self.addCleanup(closed.close)
        closed.bind(("127.0.0.1", 0))
        addresses = [closed.getsockname()]
        self.patch(resolver, "look_up", mock.AsyncMock(side_effect=lambda *_: addresses[-1:]))

        url = self.server.url.replace("127.0.0.1", "localhost")
        client = self.connect(url)
        waiting = client.stream(stream.name)
        readers = [waiting.follow(), waiting.follow(last=1), waiting.follow("2000-01-01"), client.follow(stream.name, "start")]
        with self.assertLogs(log, "WARNING") as logged:
            firsts = [in_background(partial(next, reader)) for reader in readers]
            eventually(lambda: len(logged.output) == len(readers))
            self.assertRaisesRegex(UnavailableError, "cannot connect", list, waiting.read())

            addresses.append(("127.0.0.1", urlsplit(url).port))
            self.assertEqual([first().data for first in firsts], [1] * len(readers))

        self.assertEqual(len(logged.output), len(readers))
        self.assertRegex(logged.output[0], f"a reader waits for {url} .*refused")


class Outage(Scripted):
    def test_only_a_live_reader_that_has_been_connected_outlasts_the_patience(self) -> None:
        self.patch(retries, "PAUSE_MIN_MS", 2)
        outage = {**refusal(503, "overloaded", "later"), "times": 6}
        connected = {"fault": "status", "status": 200, "headers": {"content-type": "text/event-stream"}, "body": ":\n\n"}
        stream = self.stream()
        stream.append(1)

        for follows_many in (False, True):
            client = self.connect(self.faulty.url, retry_seconds=0)
            follow = partial(client.follow, stream.name, "start") if follows_many else client.stream(stream.name).follow

            self.faulty.script(outage)
            self.assertRaises(UnavailableError, next, follow())

            self.faulty.script(connected, outage)
            with self.assertLogs(log, "WARNING") as logged:
                self.assertEqual(in_background(partial(next, follow()))().data, 1)

            self.assertIn("trying again without a time limit", logged.output[0])
