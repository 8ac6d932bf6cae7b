"""A proxy repeats a request unseen, and another writer acts between the copies."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from unittest import mock

from ursula_client import AsyncStream, AsyncUrsula, ClosedError, FencedError, Stream, UrsulaError, Writer
from ursula_client.transport.session import Session

from .support import ServerTest, data_of, eventually, refusal
from .test_vectors import vectors

EXCHANGE = Session.exchange


def without_time_limit(session: Session, method: str, target: str, headers: Mapping[str, str], body: bytes) -> object:
    """On a busy machine, the server would leave out results, and the client would send further requests."""
    return EXCHANGE(session, method, target.partition("?wait=")[0], headers, body)


async def write_as_agent(stream: AsyncStream) -> None:
    async with stream.writer("agent") as writer:
        await writer.append("pay")


class Repeats(ServerTest):
    def repeat(
        self,
        write: Callable[[AsyncStream], Awaitable[object]],
        between: Callable[[Stream], object],
        skip: int = 0,
    ) -> list[tuple[Stream, object]]:
        """The streams and the results of one plain append, and of three lines."""
        proxy = self.proxy()

        async def run(streams: list[Stream]) -> list[object]:
            async with AsyncUrsula(proxy.url) as client:
                writes = [write(client.stream(stream.name)) for stream in streams]
                writing = asyncio.gather(*writes, return_exceptions=True)
                await asyncio.to_thread(eventually, lambda: proxy.report()["counts"].get("held"))
                for stream in streams:
                    between(stream)
                proxy.script()
                return await writing

        results: list[tuple[Stream, object]] = []
        for count in (1, 3):
            streams = [self.stream() for _ in range(count)]
            for stream in streams:
                stream.create()
            proxy.script({"fault": "duplicate", "hold": True, "method": "POST", "skip": skip})
            with mock.patch.object(Session, "exchange", without_time_limit):
                results += zip(streams, asyncio.run(run(streams)), strict=True)
        return results

    def test_an_append_before_a_close_succeeds(self) -> None:
        for stream, offset in self.repeat(lambda stream: stream.append("pay"), Stream.close):
            self.assertEqual((data_of(stream.read()), offset), (["pay"], stream.info().tail))

    def test_a_conditional_append_before_a_close_returns_its_own_end(self) -> None:
        results = self.repeat(lambda stream: stream.append("pay", if_match="start"), lambda stream: stream.finish(1))
        for stream, offset in results:
            own, _ = stream.read()
            self.assertEqual(offset, own.next)

    def test_a_repeated_conditional_append_returns_no_offset_of_a_new_stream(self) -> None:
        proxy, stream = self.proxy(), self.stream()
        stream.append("of the new stream")
        old_tail = {"stream-next-offset": "9999999999999999_0000000000000006"}
        proxy.script({"fault": "status", "method": "POST", "status": 204, "headers": old_tail})
        offset = self.connect(proxy.url).stream(stream.name).append("pay", if_match="start")
        self.assertEqual(offset, "0000000000000000_0000000000000000")

    def test_a_fenced_first_append_is_stored_once_and_does_not_fence_its_successor(self) -> None:
        successors: dict[str, Writer] = {}

        def take_over(stream: Stream) -> None:
            with stream.writer("agent") as writer:
                writer.append("new")
            successors[stream.name] = writer

        for stream, error in self.repeat(write_as_agent, take_over, skip=1):
            assert isinstance(error, FencedError), error
            self.assertEqual((error.may_be_applied, error.status, "producer-epoch" in error.headers), (True, 403, True))
            successors[stream.name].finish("more")
            self.assertEqual(data_of(stream.read()), ["pay", "new", "more"])

    def test_an_append_before_a_takeover_and_a_close_may_be_applied(self) -> None:
        for _, error in self.repeat(write_as_agent, lambda stream: stream.writer("agent").finish("new"), skip=1):
            assert isinstance(error, ClosedError), error
            self.assertTrue(error.may_be_applied)

    def test_a_refusal_may_hide_a_stored_copy(self) -> None:
        proxy = self.proxy()
        for case in vectors("retries")["appends"]:
            with self.subTest(case["name"]):
                proxy.script(*(refusal(*error) for error in case["errors"]))
                client = self.connect(proxy.url, token=lambda: "token", retry_seconds=0)
                with self.assertRaises(UrsulaError) as raised:
                    client.stream(self.name()).append(1)
                self.assertEqual(raised.exception.code, case["errors"][-1][1])
                self.assertEqual(raised.exception.may_be_applied, case["applied"] == "may")

    def test_a_close_refuses_the_next_append_and_the_next_writer_for_certain(self) -> None:
        stream = self.stream()
        with stream.writer("agent") as first:
            first.append(1)
        stream.close()
        for writer in (first, stream.writer("agent")):
            with self.assertRaises(ClosedError) as raised:
                writer.finish(2)
            self.assertFalse(raised.exception.may_be_applied)
