"""Silent connections and addresses. The tests answer each request themselves, and timeouts are out of reach."""

from __future__ import annotations

import asyncio
import json
import socket
import unittest
from collections.abc import Awaitable
from dataclasses import dataclass
from time import monotonic
from typing import Any, TypeVar
from unittest import mock

from ursula_client import AsyncUrsula, ClosedError, UnavailableError, Ursula, UrsulaError
from ursula_client.read import reader
from ursula_client.transport import live, pool, resolver
from ursula_client.transport.connection import TimedOut
from ursula_client.transport.hedging import heartbeats
from ursula_client.transport.pool import Untrusted
from ursula_client.work import claims

from .support import PATIENCE_SECONDS, ServerTest, data_of, eventually, in_background, set_hedge_delay, subscribe

T = TypeVar("T")
NEVER_SECONDS = 10 * PATIENCE_SECONDS
CLOSED = {"status": 409, "error": {"code": "stream_closed", "message": "m", "retry": "no"}}


def soon(work: Awaitable[T]) -> asyncio.Task[T]:
    return asyncio.create_task(asyncio.wait_for(work, PATIENCE_SECONDS))


@dataclass
class Request:
    head: str
    gateway: int
    writer: asyncio.StreamWriter
    closed: asyncio.Event

    def answer(self, status: int, *lines: Any) -> None:
        body = "\n".join(map(json.dumps, lines))
        self.send(f"HTTP/1.1 {status} X\r\nstream-next-offset: 1\r\ncontent-length: {len(body)}\r\n\r\n{body}")

    def announce(self, interval_ms: int) -> None:
        self.send(f"HTTP/1.1 200 X\r\ncontent-type: text/event-stream\r\n\r\n:heartbeat={interval_ms}\n")

    def event(self, number: int) -> None:
        record = {"offset": str(number), "next": str(number + 1), "time": 0, "data": number}
        self.send(f"event: data\nid: {number + 1}\ndata: {json.dumps(record)}\n\n")

    def send(self, text: str) -> None:
        self.writer.write(text.encode())


class Gateways(unittest.IsolatedAsyncioTestCase):
    """One name leads to two scripted gateways."""

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.requests: asyncio.Queue[Request] = asyncio.Queue()
        self.endpoints = []
        for _ in range(2):
            server = await asyncio.start_server(self.serve, "127.0.0.1", 0)
            self.addCleanup(server.close)
            self.endpoints.append(server.sockets[0].getsockname())
        self.patch(resolver, "look_up", mock.AsyncMock(side_effect=lambda *_: list(self.endpoints)))
        self.patch(pool, "NEXT_ADDRESS_SECONDS", NEVER_SECONDS)
        self.patch(heartbeats, "SILENCE_SECONDS", NEVER_SECONDS)
        self.patch(live, "SILENCE_SECONDS", NEVER_SECONDS)
        set_hedge_delay(self, 0.01)
        self.client = AsyncUrsula("http://streams.test", proxy="", timeout=NEVER_SECONDS)
        self.addCleanup(self.client._session.http.close)
        self.stream = self.client.stream("run")
        self.policy = self.client._session.hedging
        self.allowed = 0
        self.patch(self.policy, "spend", self.spend)

    def patch(self, owner: object, name: str, value: object) -> None:
        patch = mock.patch.object(owner, name, value)
        patch.start()
        self.addCleanup(patch.stop)

    def spend(self, silent_since: float, now: float) -> int | None:
        """The test decides when an alarm may happen, so a busy machine causes none."""
        if not self.allowed:
            return None
        self.allowed -= 1
        return 1

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        closed = asyncio.Event()
        try:
            while True:
                head = (await reader.readuntil(b"\r\n\r\n")).decode()
                await reader.readexactly(int(head.lower().partition("content-length:")[2].partition("\r")[0] or 0))
                self.requests.put_nowait(Request(head, writer.get_extra_info("sockname")[1], writer, closed))
        except (EOFError, OSError, asyncio.CancelledError):
            closed.set()
            writer.close()

    async def request(self) -> Request:
        return await soon(self.requests.get())

    async def after_alarm(self) -> Request:
        self.allowed = 1
        return await self.request()

    async def test_a_silent_copy_is_replaced_and_the_original_can_still_win(self) -> None:
        appending = soon(self.stream.append(1))
        original = await self.request()
        first = await self.after_alarm()
        second = await self.after_alarm()
        self.assertEqual(second.head, original.head)
        self.assertNotIn(original.gateway, (first.gateway, second.gateway))
        await soon(first.closed.wait())
        original.answer(200)
        await appending
        await soon(second.closed.wait())

    async def test_a_copy_that_wins_retires_the_earlier_connections(self) -> None:
        creating = soon(asyncio.gather(self.stream.create(), self.stream.create()))
        earlier = [await self.request(), await self.request()]
        for request in earlier:
            request.answer(201)
        await creating
        appending = soon(self.stream.append(1))
        await self.request()
        copy = await self.after_alarm()
        copy.answer(200)
        await appending
        creating = soon(asyncio.gather(self.stream.create(), self.stream.create()))
        for request in [await self.request(), await self.request()]:
            self.assertEqual(request.gateway, copy.gateway)
            request.answer(201)
        await creating

    async def test_a_refusal_after_a_copy_may_be_applied(self) -> None:
        for count in (1, 2):
            appends = [self.client.stream(f"{count}/{n}").append(1) for n in range(count)]
            appending = soon(asyncio.gather(*appends, return_exceptions=True))
            original = await self.request()
            original.send("HTTP/1.1 200 X\r\ncontent-type: application/x-ndjson\r\ncontent-length: 9\r\n\r\n")
            copy = await self.after_alarm()
            copy.answer(409 if count == 1 else 200, *({**CLOSED, "line": n + 1} for n in range(count)))
            for error in await appending:
                assert isinstance(error, ClosedError), error
                self.assertTrue(error.may_be_applied)

    async def test_a_temporary_failure_or_an_existing_stream_waits_for_the_other_request(self) -> None:
        for status, first in ((502, 0), (502, 1), (200, 0), (200, 1)):
            set_hedge_delay(self, 0.01)
            creating = soon(self.stream.create())
            both = [await self.request(), await self.after_alarm()]
            set_hedge_delay(self, NEVER_SECONDS)
            both[first].send(f"HTTP/1.0 {status} X\r\nstream-next-offset: 1\r\ncontent-length: 0\r\n\r\n")
            await soon(both[first].closed.wait())
            both[1 - first].answer(201)
            self.assertTrue(await creating)

    async def test_a_shorter_time_limit_holds_on_a_used_connection(self) -> None:
        creating = soon(self.stream.create())
        (await self.request()).answer(201)
        await creating
        self.client._session.timeout = 0.05
        self.client._session.retry_seconds = 0
        with self.assertRaisesRegex(UnavailableError, "no response within"):
            await soon(self.stream.create())

    async def test_a_cancellation_closes_both_connections(self) -> None:
        asking = soon(self.stream.info())
        both = [await self.request(), await self.after_alarm()]
        asking.cancel()
        for request in both:
            await soon(request.closed.wait())

    async def test_a_retry_after_502_or_503_goes_to_the_other_address(self) -> None:
        appending = soon(self.stream.append(1))
        gateways = []
        for status in (502, 503, 200):
            request = await self.request()
            request.answer(status)
            gateways.append(request.gateway)
        await appending
        self.assertTrue(gateways[0] != gateways[1] != gateways[2])

    async def test_a_silent_address_is_tried_only_once(self) -> None:
        loop, tried = asyncio.get_running_loop(), []
        connect = loop.sock_connect

        async def connect_to_second(attempt: socket.socket, address: Any) -> None:
            tried.append(address)
            if address == self.endpoints[0]:
                await asyncio.Event().wait()
            await connect(attempt, address)

        self.patch(loop, "sock_connect", connect_to_second)
        self.patch(pool, "NEXT_ADDRESS_SECONDS", 0.01)
        for _ in range(2):
            creating = soon(self.stream.create())
            (await self.request()).send("HTTP/1.0 201 X\r\nstream-next-offset: 1\r\ncontent-length: 0\r\n\r\n")
            await creating
        self.assertEqual(tried[:3], [self.endpoints[0], self.endpoints[1], self.endpoints[1]])

    async def test_a_lost_request_is_repeated_only_by_the_rules_of_the_library(self) -> None:
        self.client._session.retry_seconds = 0
        deleting = soon(self.stream.delete())
        (await self.request()).writer.close()

        with self.assertRaises(UnavailableError) as raised:
            await deleting
        self.assertTrue(raised.exception.may_be_applied)
        self.assertTrue(self.requests.empty())

    async def test_a_reader_leaves_a_silent_gateway_and_asks_for_the_last_kind_of_heartbeats(self) -> None:
        overtaken = mock.Mock()
        self.patch(self.policy, "note_overtaken", overtaken)
        events = self.stream.follow()
        self.addAsyncCleanup(events.aclose)
        reading = soon(anext(events))
        first = await self.request()
        self.assertIn("heartbeat=active", first.head)
        first.announce(15_000)
        first.event(1)
        await reading
        reading = soon(anext(events))
        first.send(":heartbeat=5\n")
        second = await self.after_alarm()
        self.assertIn("offset=2&heartbeat=active", second.head)
        self.assertNotEqual(second.gateway, first.gateway)
        second.announce(15_000)
        await soon(first.closed.wait())
        overtaken.assert_called_once()
        second.writer.close()
        third = await self.request()
        self.assertIn("offset=2&heartbeat=idle", third.head)
        third.announce(15_000)
        third.event(2)
        self.assertEqual((await reading).data, 2)

    async def test_a_slow_consumer_causes_no_alarm(self) -> None:
        events = self.stream.follow()
        self.addAsyncCleanup(events.aclose)
        request = None
        for number in (1, 2):
            reading = soon(anext(events))
            if request is None:
                request = await self.request()
                request.announce(1)
            request.event(number)
            await reading
        self.allowed = 1
        await asyncio.sleep(0.3)
        self.assertEqual(self.allowed, 1)


class DeadGateway(ServerTest):
    def test_a_run_goes_on_and_a_new_one_begins(self) -> None:
        set_hedge_delay(self, 0.1)
        proxy = self.proxy()
        client = Ursula(proxy.url, timeout=NEVER_SECONDS)
        self.addCleanup(client.close)
        old = client.stream(self.name())
        new = client.stream(self.name())
        old.append(1)
        proxy.silence()
        in_background(lambda: old.append(2))()
        proxy.script({"method": "POST", "fault": "hang"}, {"method": "PUT", "fault": "hang"})
        in_background(lambda: new.writer("agent").finish(3))()
        self.assertEqual([data_of(old.read()), data_of(new.read())], [[1, 2], [3]])

    def test_evidence_moves_the_wait_of_an_idle_worker(self) -> None:
        asyncio.run(self.work_through_silence(is_busy=False))

    def test_a_busy_worker_leaves_a_silent_wait_and_a_silent_claim(self) -> None:
        asyncio.run(self.work_through_silence(is_busy=True))

    @mock.patch.multiple(claims, WAIT_SECONDS=NEVER_SECONDS, CLAIM_SECONDS=NEVER_SECONDS)
    async def work_through_silence(self, is_busy: bool) -> None:
        set_hedge_delay(self, 0.5)
        name = self.name("work").replace("/", "-")
        subscribe(self.server, name, pattern=f"{name}/*", lease_ttl_ms=600_000)
        proxy = self.proxy()
        client = AsyncUrsula(proxy.url, timeout=NEVER_SECONDS)
        jobs = self.client.stream(f"{name}/a")
        faults: list[dict[str, Any]] = [{"path": "/wait$", "fault": "hang-before"}]
        if is_busy:
            jobs.append(1)
            faults.append({"path": "/claim$", "fault": "hang-before", "skip": 1})
        proxy.script(*faults)
        seen: asyncio.Queue[int] = asyncio.Queue()
        working = asyncio.create_task(client.subscription(name).work(lambda event: seen.put(event.data)))
        await asyncio.to_thread(eventually, lambda: not proxy.report()["left"])
        jobs.append(2)
        if is_busy:
            self.assertEqual(await soon(seen.get()), 1)
        else:
            client._session.hedging.note_overtaken(0, 1, 0, monotonic())
        self.assertEqual(await soon(seen.get()), 2)
        working.cancel()
        client._session.http.close()


class SlowReads(Gateways):
    async def test_only_the_retry_of_a_read_gets_more_time(self) -> None:
        session = self.client._session
        session.timeout = 0.01
        timeouts = []

        async def send(method: str, target: str, headers: object, body: bytes, seconds: float, _: object) -> None:
            timeouts.append(seconds)
            raise TimedOut("scripted") if len(timeouts) % 2 else Untrusted("scripted")

        self.patch(session.http, "send", send)
        self.patch(reader, "SILENCE_SECONDS", 0.01)
        self.patch(live, "SILENCE_SECONDS", 0.01)
        for read in (self.stream.attributes(), anext(self.stream.read()), anext(self.stream.follow())):
            with self.assertRaisesRegex(UrsulaError, "scripted"):
                await read
        self.assertEqual(timeouts, [0.01, 0.04] * 3)
