"""What the client tells a program that has chosen the wrong bucket or the wrong type."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any
from unittest import mock

from ursula_client import AsyncUrsula, NotFoundError, Ursula, UrsulaError
from ursula_client.read import bucket_hint
from ursula_client.read.bucket_hint import BucketHint

from .support import PATIENCE_SECONDS, Proxy, ServerTest, ask, eventually, in_background, numbers, refusal


def probes(proxy: Proxy) -> list[str]:
    return [request["path"] for request in proxy.report()["requests"] if request["method"] == "HEAD"]


class Buckets(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        self.bucket = f"demo-{next(numbers)}"
        self.assertEqual(ask(self.server, "PUT", f"/{self.bucket}"), 201)
        self.assertEqual(ask(self.server, "PUT", f"/{self.bucket}/hello"), 201)

        self.warning = self.patch(mock.patch.object(bucket_hint, "log")).warning
        self.patch(mock.patch.object(bucket_hint, "HINT_AFTER_SECONDS", 0))

    def patch(self, patch: Any) -> Any:
        self.addCleanup(patch.stop)
        return patch.start()

    def wait_for(self, url: str, name: str, is_probed: bool, **options: Any) -> None:
        """Follows a stream, and creates it when the reader has asked for the other bucket, or has decided against that."""
        started: list[BucketHint] = []
        start = BucketHint.start

        def note_start(hint: BucketHint) -> None:
            start(hint)
            started.append(hint)

        async def run() -> None:
            async with AsyncUrsula(url, **options) as client:
                stream = client.stream(name)
                events = stream.follow()
                first = asyncio.ensure_future(anext(events))
                while not started:
                    await asyncio.sleep(0.005)

                probe = started[0]._task
                self.assertEqual(probe is not None, is_probed)
                if probe:
                    await probe

                await stream.append("created")
                self.assertEqual((await first).data, "created")
                await events.aclose()

        with mock.patch.object(BucketHint, "start", note_start):
            asyncio.run(asyncio.wait_for(run(), PATIENCE_SECONDS))

    def test_a_waiting_reader_names_the_bucket_once_and_keeps_waiting(self) -> None:
        proxy = self.proxy()
        proxy.script({"path": "live=sse", "fault": "cut", "bytes": 12, "times": 2})
        name = f"{self.bucket}/hello"
        first = in_background(lambda: next(self.connect(proxy.url).stream(name).follow()))
        eventually(lambda: self.warning.called)

        # The wait outlasts the two broken connections.
        eventually(lambda: sum("live=sse" in request["path"] for request in proxy.report()["requests"]) >= 3)
        self.client.stream(name).append("in the default bucket")

        self.assertEqual(first().data, "in the default bucket")
        self.assertEqual(probes(proxy), [f"/{name}"])
        ((template, *values),) = (call.args for call in self.warning.call_args_list)
        self.assertIn(f'pass bucket="{self.bucket}" to the client, and call stream("hello")', template % tuple(values))

    def test_a_reader_from_now_behind_a_prefix_is_warned_too(self) -> None:
        proxy = Proxy(self.server.url, "--prefix", "/streams")
        self.addCleanup(proxy.stop)
        stream = self.connect(f"{proxy.url}/streams").stream(f"{self.bucket}/hello")

        first = in_background(lambda: next(stream.follow("now")))
        eventually(lambda: self.warning.called)

        stream.append(1)
        self.assertEqual(first().data, 1)

    def test_a_missing_stream_or_a_refusal_is_ignored_after_one_request(self) -> None:
        proxy = self.proxy()
        self.wait_for(proxy.url, f"{self.bucket}/other", is_probed=True)
        self.assertEqual(probes(proxy), [f"/{self.bucket}/other"])

        proxy = self.proxy()
        proxy.script({"method": "HEAD", **refusal(503, "unavailable", "later")})
        self.wait_for(proxy.url, f"{self.bucket}/hello", is_probed=True)

        self.assertEqual(probes(proxy), [f"/{self.bucket}/hello"])
        self.warning.assert_not_called()

    def test_nothing_is_asked_if_a_bucket_was_chosen_or_the_name_has_none(self) -> None:
        self.wait_for(self.server.url, f"{self.bucket}/by-option", is_probed=False, bucket="default")
        self.wait_for(f"{self.server.url}/default", f"{self.bucket}/by-url", is_probed=False)
        self.wait_for(self.server.url, self.bucket, is_probed=False)
        self.wait_for(self.server.url, f"v1/stream/{self.bucket}", is_probed=False)

    def test_the_wait_ends_with_the_first_event_and_with_the_reader(self) -> None:
        self.patch(mock.patch.object(bucket_hint, "HINT_AFTER_SECONDS", 10 * PATIENCE_SECONDS))

        def is_waiting() -> bool:
            return any("_warn_later" in repr(task) for task in asyncio.all_tasks())

        async def check(name: str, end: Callable[[AsyncUrsula, asyncio.Future[Any]], Awaitable[object]]) -> None:
            async with AsyncUrsula(self.server.url) as client:
                first = asyncio.ensure_future(anext(client.stream(name).follow()))
                while not is_waiting():
                    await asyncio.sleep(0.005)

                await end(client, first)
                while is_waiting():
                    await asyncio.sleep(0.005)

        async def create_empty(client: AsyncUrsula, first: asyncio.Future[Any]) -> None:
            await client.stream(f"{self.bucket}/empty").create()

        async def cancel(client: AsyncUrsula, first: asyncio.Future[Any]) -> None:
            first.cancel()

        asyncio.run(asyncio.wait_for(check(f"{self.bucket}/empty", create_empty), PATIENCE_SECONDS))
        asyncio.run(asyncio.wait_for(check(f"{self.bucket}/never", cancel), PATIENCE_SECONDS))

    def test_a_read_names_the_default_bucket_without_another_request(self) -> None:
        proxy = self.proxy()
        with self.assertRaisesRegex(NotFoundError, "looked in the bucket default, and its option bucket= chooses another"):
            list(self.connect(proxy.url).stream(f"{self.bucket}/hello").read())
        self.assertEqual(len(proxy.report()["requests"]), 1)

        with Ursula(self.server.url, bucket=self.bucket) as chosen, self.assertRaisesRegex(NotFoundError, r"exist \(stream_not_found\)$"):
            list(chosen.stream("other").read())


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
