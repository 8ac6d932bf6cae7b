"""Workers that share subscriptions. clients/testing/workers has the scenarios that all libraries pass."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from contextvars import ContextVar
from pathlib import Path
from typing import Any
from unittest import mock

from ursula_client import AsyncUrsula, Event, Subscription, UrsulaError
from ursula_client.work.lease import Lease, Report
from ursula_client.work.threads import ThreadRunner

from .support import PATIENCE_SECONDS, Proxy, ServerTest, eventually, in_background, set_hedge_delay, subscribe

ROOT = Path(__file__).parents[3]


class Bad(Exception):
    pass


class Workers(ServerTest):
    def prepare(self, proxy: Proxy | None = None, lease_ms: int = 600_000, **settings: Any) -> Subscription:
        """A subscription of the streams below its name, by default with a lease that outlasts the test."""
        name = self.name("work").replace("/", "-")
        subscribe(self.server, name, pattern=f"{name}/*", lease_ttl_ms=lease_ms, **settings)
        client = self.connect(proxy.url) if proxy else self.client
        return client.subscription(name)

    def test_the_lease_is_released_before_an_exception_reaches_the_caller(self) -> None:
        subscription = self.prepare()

        def fail(event: Event) -> None:
            raise Bad

        for number in range(5):
            self.client.stream(f"{subscription.name}/a").append(number)
            with self.assertRaises(Bad):
                subscription.work(fail, until_idle=True)
            seen: list[Event] = []
            subscription.work(seen.append, until_idle=True)
            self.assertEqual([event.data for event in seen], [number])

    def test_a_snapshot_that_is_newer_than_the_claim_replaces_nothing(self) -> None:
        subscription = self.prepare()
        self.client.stream(f"{subscription.name}/a").append("first")
        stream = self.client.stream(f"{subscription.name}/b")
        stream.append(1)
        seen: list[Any] = []

        def handle(event: Event) -> None:
            seen.append(event.data)
            if event.data == "first":
                stream.append(2)
                second = stream.last(1)[0]
                stream.publish("up to 2", second)
                stream.trim(second.offset)
                stream.append(3)

        subscription.work(handle, until_idle=True)
        self.assertEqual(seen, ["first", 2, 3])

    def test_jobs_use_the_same_connections(self) -> None:
        set_hedge_delay(self, PATIENCE_SECONDS)
        proxy = self.proxy()
        subscription = self.prepare(proxy, leases="stream")
        for number in range(20):
            self.client.stream(f"{subscription.name}/{number}").append(number)

        subscription.work(lambda _: None, until_idle=True)

        reads = [request for request in proxy.report()["requests"] if "format=records" in request["path"]]
        self.assertEqual(len(reads), 20)
        self.assertLess(len({read["connection"] for read in reads}), 10)

    def test_the_context_of_a_handler_reaches_neither_another_stream_nor_the_caller(self) -> None:
        subscription = self.prepare(leases="stream")
        for name in "ab":
            self.client.stream(f"{subscription.name}/{name}").append(name)
        tenant = ContextVar("tenant", default="none")
        seen: list[str] = []

        def handle(event: Event) -> None:
            seen.append(tenant.get())
            tenant.set(event.data)

        subscription.work(handle, concurrency=1, until_idle=True)
        self.assertEqual([*seen, tenant.get()], ["none"] * 3)

    def test_a_thread_handles_plain_events_in_a_row_until_a_stop(self) -> None:
        subscription = self.prepare()
        self.client.stream(f"{subscription.name}/a").append_many(range(6))
        stop = threading.Event()
        seen: list[int] = []

        def handle(event: Event) -> None:
            seen.append(event.data)
            if event.data == 3:
                stop.set()

        with mock.patch.object(ThreadRunner, "call", autospec=True, side_effect=ThreadRunner.call) as switch:
            subscription.work(handle, stop=stop)
        self.assertEqual((seen, switch.call_count), ([0, 1, 2, 3], 1))

        subscription.work(handle, until_idle=True)
        self.assertEqual(seen, list(range(6)))

    def test_a_worker_handles_as_many_streams_at_a_time_as_it_may(self) -> None:
        for leases in ("stream", "subscription"):
            self.check_three_at_a_time(self.prepare(leases=leases))

    def check_three_at_a_time(self, subscription: Subscription) -> None:
        for number in range(7):
            self.client.stream(f"{subscription.name}/{number}").append_many([1, 2])
        busy: list[str] = []
        counts: list[int] = []
        seen: dict[str, list[int]] = {}

        def handle(event: Event) -> None:
            self.assertNotIn(event.stream, busy)
            busy.append(event.stream)
            counts.append(len(busy))
            eventually(lambda: 3 in counts)
            seen.setdefault(event.stream, []).append(event.data)
            busy.remove(event.stream)

        subscription.work(handle, until_idle=True, concurrency=3)
        self.assertEqual((max(counts), list(seen.values())), (3, [[1, 2]] * 7))

    def test_an_exception_ends_the_worker_after_the_other_handlers(self) -> None:
        both = threading.Barrier(2, timeout=PATIENCE_SECONDS)

        def handle(event: Event) -> None:
            both.wait()
            if event.data == 1:
                raise Bad

        for leases in ("stream", "subscription"):
            subscription = self.prepare(leases=leases)
            for number in (1, 2):
                self.client.stream(f"{subscription.name}/{number}").append(number)
            self.assertRaises(Bad, subscription.work, handle, concurrency=2)
            seen: list[Event] = []
            subscription.work(seen.append, until_idle=True)
            self.assertEqual([event.data for event in seen], [1])
        self.assertRaisesRegex(ValueError, "concurrency", subscription.work, handle, concurrency=0)

    def test_a_handler_that_hangs_on_one_stream_delays_no_other(self) -> None:
        name = self.prepare(leases="stream", dead_letter={"stream": "dead", "max_attempts": 1}).name

        async def run() -> None:
            seen: asyncio.Queue[int] = asyncio.Queue()

            async def handle(event: Event) -> None:
                seen.put_nowait(event.data)
                if event.data == 0:
                    await asyncio.Event().wait()

            async with AsyncUrsula(self.server.url) as client:
                working = asyncio.ensure_future(client.subscription(name).work(handle, concurrency=2))
                for number in range(6):
                    await client.stream(f"{name}/{min(number, 2)}").append(number)
                    self.assertEqual(await asyncio.wait_for(seen.get(), PATIENCE_SECONDS), number)
                working.cancel()
                await asyncio.wait({working})

        asyncio.run(run())
        again: list[Event] = []
        self.client.subscription(name).work(again.append, until_idle=True)
        self.assertIn(0, [event.data for event in again], "the cancelled worker has released its lease, and made no attempt")

    def test_a_stream_that_is_replaced_repeats_no_message_of_another(self) -> None:
        subscription = self.prepare()
        replaced = f"{subscription.name}/b"
        for name in "abc":
            self.client.stream(f"{subscription.name}/{name}").append(name)
        seen: list[str] = []

        def handle(event: Event) -> None:
            seen.append(event.data)
            if event.data == "b":
                self.client.stream(replaced).delete()
                self.connect(self.server.url).stream(replaced).append("new")

        subscription.work(handle, until_idle=True)
        self.assertEqual(seen, ["a", "b", "c", "new"])

    def test_workers_get_every_message_in_spite_of_faults(self) -> None:
        proxy = self.proxy()
        subscription = self.prepare(proxy, lease_ms=1000)
        proxy.script(
            {"method": "POST", "path": "/claim$", "fault": "drop-after", "skip": 2},
            {"method": "POST", "path": "/renew$", "fault": "drop-before"},
            {"method": "POST", "path": "/renew$", "fault": "drop-after", "skip": 1},
            {"method": "POST", "path": "/renew$", "fault": "status", "status": 503, "body": "<html>"},
        )
        seen: set[int] = set()

        def handle(event: Event) -> None:
            seen.add(event.data)
            if event.data == "end":
                raise Bad

        workers = [in_background(lambda: subscription.work(handle)) for _ in range(3)]
        sent = 0

        def has_all() -> bool:
            return len(seen) == sent

        # A worker can acknowledge many messages at once, so the number of requests varies.
        while sent < 40 or proxy.report()["left"]:
            self.client.stream(f"{subscription.name}/{sent % 4}").append(sent)
            sent += 1
            if sent >= 40:
                eventually(has_all)
        # Each worker ends with this message, which then comes again.
        self.client.stream(f"{subscription.name}/end").append("end")
        for worker in workers:
            self.assertRaises(Bad, worker)

    def test_only_the_message_of_a_failed_handler_comes_again(self) -> None:
        subscription = self.prepare()
        for n in range(3):
            self.client.stream(f"{subscription.name}/a").append(n)
        seen: list[int] = []

        def fail(event: Event) -> None:
            seen.append(event.data)
            if event.data == 1:
                raise Bad

        with self.assertRaises(Bad):
            subscription.work(fail, until_idle=True)

        def is_done() -> bool:
            subscription.work(lambda event: seen.append(event.data), until_idle=True)
            return len(seen) > 2

        # The lease is released in the background.
        eventually(is_done)
        self.assertEqual(seen, [0, 1, 1, 2])

    def test_a_slow_worker_renews_its_lease(self) -> None:
        subscription = self.prepare()
        self.client.stream(f"{subscription.name}/a").append(0)
        seen: list[str] = []
        ends: set[float] = set()
        renewed = threading.Event()
        note_accepted = Lease.note_accepted

        def renew(lease: Lease, report: Report) -> None:
            note_accepted(lease, report)
            ends.add(lease.loss.deadline)

        def handle(event: Event) -> None:
            seen.append("slow")
            self.assertTrue(renewed.wait(PATIENCE_SECONDS))

        def renewals() -> int:
            subscription.work(lambda event: seen.append("other"), until_idle=True)
            return len(ends)

        # A renewal each second, of a lease that no delay can end. Only one that the server has accepted moves the end.
        with mock.patch("ursula_client.work.lease.RENEWALS", 600), mock.patch.object(Lease, "note_accepted", renew):
            slow = in_background(lambda: subscription.work(handle, until_idle=True))
            eventually(lambda: seen)
            eventually(lambda: renewals() >= 3)
        renewed.set()
        slow()
        self.assertEqual(seen, ["slow"])

    def test_a_worker_without_its_lease_acknowledges_nothing(self) -> None:
        proxy = self.proxy()
        subscription = self.prepare(proxy, lease_ms=3000)
        self.client.stream(f"{subscription.name}/a").append(0)
        fenced = {"leases": [{"error": {"code": "FENCED", "message": "the wake has ended"}}], "next_wake": False}
        proxy.script({"path": "/renew$", "fault": "status", "status": 200, "body": fenced})
        seen: list[int] = []

        def is_repeated() -> bool:
            subscription.work(lambda event: seen.append(event.data), until_idle=True)
            return len(seen) > 1

        eventually(is_repeated)
        self.assertEqual(seen, [0, 0])

    def test_a_message_that_always_fails_does_not_hold_up_other_streams(self) -> None:
        subscription = self.prepare()
        self.client.stream(f"{subscription.name}/a").append("bad")
        self.client.stream(f"{subscription.name}/b").append("good")
        seen: list[str] = []

        def handle(event: Event) -> None:
            if event.data == "bad":
                raise Bad
            seen.append(event.data)

        def is_done() -> bool:
            with suppress(Bad):
                subscription.work(handle, until_idle=True)
            return seen == ["good"]

        eventually(is_done)

    def test_a_worker_goes_on_with_a_recreated_subscription(self) -> None:
        subscription = self.prepare()
        stream = self.client.stream(f"{subscription.name}/a")
        stream.append("old")
        seen: list[str] = []

        def handle(event: Event) -> None:
            seen.append(event.data)
            if event.data == "new":
                raise Bad
            subscription.delete()
            subscription.create(pattern=f"{subscription.name}/*", start="now")
            stream.append("new")

        self.assertRaises(Bad, in_background(lambda: subscription.work(handle)))
        self.assertEqual(seen, ["old", "new"])

    def test_serves_asyncio(self) -> None:
        subscription = self.prepare()
        self.client.stream(f"{subscription.name}/a").append(0)

        async def work() -> list[int]:
            seen: list[int] = []

            async def handle(event: Event) -> None:
                await asyncio.sleep(0)
                seen.append(event.data)

            async with AsyncUrsula(self.server.url) as client:
                await client.subscription(subscription.name).work(handle, until_idle=True)
            return seen

        self.assertEqual(asyncio.run(work()), [0])

    def test_threads_await_an_async_handler(self) -> None:
        subscription = self.prepare()
        stream = self.client.stream(f"{subscription.name}/a")
        seen: list[int] = []
        loops = set()

        async def handle(event: Event) -> None:
            await asyncio.sleep(0)
            seen.append(event.data)
            loops.add(asyncio.get_running_loop())
            if seen == [0, 1]:
                raise Bad

        stream.append_many([0, 1, 2])
        self.assertRaises(Bad, subscription.work, handle, until_idle=True)
        self.assertEqual(len(loops), 1)
        subscription.work(lambda event: handle(event), until_idle=True)
        self.assertEqual(seen, [0, 1, 1, 2])

    def test_a_handler_that_would_not_run_is_refused(self) -> None:
        subscription = self.prepare()
        self.client.stream(f"{subscription.name}/a").append(0)

        def generator(event: Event) -> Iterator[Event]:
            yield event

        async def async_generator(event: Event) -> AsyncIterator[Event]:
            yield event

        async def in_asyncio(handler: Any) -> None:
            async with AsyncUrsula(self.server.url) as client:
                await client.subscription(subscription.name).work(handler, until_idle=True)

        async def in_a_running_loop() -> None:
            subscription.work(lambda event: asyncio.sleep(0), until_idle=True)

        handlers: list[Any] = [generator, async_generator, lambda event: generator(event)]
        for handler in handlers:
            self.assertRaisesRegex(TypeError, "generator", subscription.work, handler, until_idle=True)
            self.assertRaisesRegex(TypeError, "generator", asyncio.run, in_asyncio(handler))
        self.assertRaisesRegex(TypeError, "use AsyncUrsula", asyncio.run, in_a_running_loop())
        seen: list[Event] = []

        def is_done() -> bool:
            subscription.work(seen.append, until_idle=True)
            return bool(seen)

        eventually(is_done)
        self.assertEqual([event.data for event in seen], [0])

    def test_warns_of_a_handler_that_outlasts_its_lease(self) -> None:
        subscription = self.prepare(lease_ms=1000)
        self.client.stream(f"{subscription.name}/a").append(0)
        seen: list[int] = []

        def block(event: Event) -> None:
            seen.append(event.data)
            if len(seen) > 1:
                raise Bad
            time.sleep(1.5)

        async def work() -> None:
            async with AsyncUrsula(self.server.url) as client:
                await client.subscription(subscription.name).work(block)

        with self.assertLogs("ursula_client", "WARNING") as logged:
            self.assertRaises(Bad, asyncio.run, work())
        self.assertIn(f"the lease ended while a message of {subscription.name}/a was handled", logged.output[0])

    def test_reports_a_missing_subscription(self) -> None:
        with self.assertRaises(UrsulaError) as raised:
            self.client.subscription("missing").work(print)
        self.assertEqual(raised.exception.code, "SUBSCRIPTION_NOT_FOUND")

    def test_the_worker_of_the_documentation_handles_new_messages(self) -> None:
        page = (ROOT / "docs/guides/subscriptions.md").read_text(encoding="utf-8")
        block = re.search(r"^```python\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
        assert block
        server = self.own_server()
        subscribe(server, "mail", pattern="mail/*")
        program = block[1].replace("http://127.0.0.1:4437", server.url)
        command = [sys.executable, "-u", "-c", program]
        worker = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=ROOT / "clients/python")
        self.addCleanup(worker.stdout.close)  # type: ignore[union-attr]
        self.addCleanup(worker.wait)
        self.addCleanup(worker.kill)
        self.connect(server.url).stream("mail/7").append({"to": "ada@example.com"})
        self.assertEqual(self.line_of(worker), "mail/7 ada@example.com\n")
