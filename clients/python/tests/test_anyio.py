"""Cancellations by AnyIO, with which Starlette ends the route of a closed page. Each later `await` of the route is cancelled, too."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import aclosing
from functools import partial
from typing import Any
from unittest import mock

import anyio
import anyio.to_thread

from ursula_client import AsyncStream, AsyncUrsula, AsyncWorkEvent, Event
from ursula_client.transport import cancellation
from ursula_client.transport.errors import log
from ursula_client.transport.http import Response
from ursula_client.write import ending, outbox

from .support import PATIENCE_SECONDS, ServerTest, data_of, eventually, in_background, refusal, subscribe

Route = Callable[[AsyncStream, anyio.CancelScope], Awaitable[None]]
# The tokens of a route. The last message is the one after which a writer gives way to the event loop.
TOKENS = list(range(499))


async def close_page(scope: anyio.CancelScope) -> None:
    scope.cancel()
    await anyio.sleep_forever()


class Routes(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        self.faulty = self.proxy()
        self.faulty.script({"fault": "delay", "delay_ms": 40, "times": 10_000})
        self.set_last_attempt(PATIENCE_SECONDS)

    def set_last_attempt(self, seconds: float) -> None:
        for module in (cancellation, ending, outbox):
            patch = mock.patch.object(module, "LAST_ATTEMPT_SECONDS", seconds)
            patch.start()
            self.addCleanup(patch.stop)

    def outcome(self, route: Route) -> tuple[list[Any], bool, dict[str, Any]]:
        """The messages, whether the stream is closed, and its attributes, at the moment when the route has ended."""
        stream = self.stream()
        stream.create()

        async def serve() -> tuple[list[Any], bool, dict[str, Any]]:
            with anyio.CancelScope() as scope:
                async with AsyncUrsula(self.faulty.url) as client:
                    await route(client.stream(stream.name), scope)

            self.assertTrue(scope.cancelled_caught)
            return data_of(stream.read()), stream.info().is_closed, stream.attributes().data

        return in_background(lambda: asyncio.run(serve()))()

    def test_finish_in_a_finally_stores_everything(self) -> None:
        for options in ({}, {"buffer_bytes": 500}, {"abandon_after": 600, "sets_status": True}):

            async def route(stream: AsyncStream, scope: anyio.CancelScope, options: Any = options) -> None:
                async with stream.writer(**options) as writer:
                    try:
                        for token in TOKENS:
                            await writer.append(token)
                        await close_page(scope)
                    finally:
                        await writer.append("last")
                        await writer.finish("end")

            messages, is_closed, attributes = self.outcome(route)
            self.assertEqual((messages, is_closed), ([*TOKENS, "last", "end"], True))
            self.assertEqual(attributes.get("status"), "done" if "sets_status" in options else None)

    def test_the_end_of_a_block_or_of_the_client_stores_the_last_tokens(self) -> None:
        async def in_block(stream: AsyncStream, scope: anyio.CancelScope) -> None:
            async with stream.writer() as writer:
                await writer.append_many(TOKENS)
                await close_page(scope)

        async def at_end_of_block(stream: AsyncStream, scope: anyio.CancelScope) -> None:
            async with stream.writer() as writer:
                await writer.append_many(TOKENS)
                scope.cancel()

        async def without_block(stream: AsyncStream, scope: anyio.CancelScope) -> None:
            await stream.writer().append_many(TOKENS)
            await close_page(scope)

        for route in (in_block, at_end_of_block, without_block):
            self.assertEqual(self.outcome(route), (TOKENS, False, {}))

    def test_other_calls_work_in_the_cleanup_of_a_generator(self) -> None:
        async def route(stream: AsyncStream, scope: anyio.CancelScope) -> None:
            async def answer() -> Any:
                try:
                    yield
                finally:
                    tail = await stream.append(1)
                    await stream.append(2, if_match=tail)
                    await stream.update_attributes({"status": "stopped"})
                    await (await stream.fork(self.name())).delete()
                    await stream.close()

            async with aclosing(answer()) as pieces:
                await anext(pieces)
                await close_page(scope)

        self.assertEqual(self.outcome(route), ([1, 2], True, {"status": "stopped"}))

    def test_a_loop_of_calls_ends_with_its_scope(self) -> None:
        async def route(stream: AsyncStream, scope: anyio.CancelScope) -> None:
            scope.cancel()
            while True:
                await stream.append(1)

        self.assertEqual(self.outcome(route), ([1], False, {}))

    def test_a_cleanup_does_not_wait_for_a_server_that_is_away(self) -> None:
        self.set_last_attempt(0.1)
        self.faulty.script({**refusal(503, "overloaded", "later"), "times": 10_000})

        async def route(stream: AsyncStream, scope: anyio.CancelScope) -> None:
            async with stream.writer() as writer:
                try:
                    await close_page(scope)
                finally:
                    await writer.finish("end")

        with self.assertLogs(log, "ERROR") as logged:
            self.assertEqual(self.outcome(route), ([], False, {}))
        self.assertRegex(logged.output[0], "1 not stored|1 possibly stored")

    def test_a_worker_ends_after_its_handler_and_its_lease(self) -> None:
        stream, name = self.stream(), self.name("work").replace("/", "-")
        subscribe(self.server, name, streams=[stream.name], lease_ttl_ms=600_000)
        stream.append("job")
        ended: list[str] = []

        async def serve() -> None:
            async def handle(event: AsyncWorkEvent) -> None:
                try:
                    await close_page(scope)
                finally:
                    await asyncio.sleep(0.05)
                    ended.append(event.data)

            async with AsyncUrsula(self.faulty.url) as client:
                with anyio.CancelScope() as scope:
                    await client.subscription(name).work(handle)
                self.assertEqual((ended, self.client.subscription(name).info().holder), (["job"], None))

        in_background(lambda: asyncio.run(serve()))()

    def test_a_reader_closes_its_connection_also_in_a_thread(self) -> None:
        stream = self.stream()
        stream.append(1)

        async def in_task() -> None:
            async with AsyncUrsula(self.server.url) as client:
                async for _ in client.stream(stream.name).follow():
                    has_event.set()

        def consume(events: Iterator[Event]) -> None:
            for _ in events:
                has_event.set()

        async def serve(route: Callable[..., Coroutine[Any, Any, None]]) -> None:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(route)
                await asyncio.to_thread(has_event.wait)
                tasks.cancel_scope.cancel()

        readers = [stream.follow(), self.client.follow(stream.name, "start")]
        routes: list[Any] = [in_task, *(partial(anyio.to_thread.run_sync, consume, reader) for reader in readers)]
        for route in routes:
            has_event = threading.Event()
            with mock.patch.object(Response, "close", autospec=True, side_effect=Response.close) as close:
                in_background(partial(asyncio.run, serve(route)))()
                eventually(lambda: close.called)
