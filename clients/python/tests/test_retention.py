"""Changes of the retention, the usage of a bucket, and the backlog of a subscription."""

from __future__ import annotations

from datetime import datetime, timezone
from typing import Any

from ursula_client import ChangedStream, RetentionChange, UrsulaError

from .support import ServerTest, data_of
from .test_deletion import ODD


class Retention(ServerTest):
    def setUp(self) -> None:
        self.client = self.connect(self.own_server("--store", "none").url)

    def test_removes_what_the_preview_says_only_after_a_confirmation(self) -> None:
        stream = self.client.stream(f"{ODD}/1")
        for number in range(1000, 1005):
            stream.append(number)
        change = RetentionChange(prefix=f"{ODD}/", max_bytes=10)

        self.assertEqual(list(self.client.preview_retention(**change)), [ChangedStream(f"{ODD}/1", True, False, 15)])
        with self.assertRaises(UrsulaError) as refused:
            self.client.change_retention(**change)
        self.assertEqual((refused.exception.code, refused.exception.may_be_applied), ("confirmation_required", False))
        usage = self.client.bucket_usage()
        self.assertEqual((usage.streams, usage.bytes), (1, 25))

        self.assertEqual(self.client.change_retention(prefix=f"{ODD}/", max_bytes=10, confirm=True), 1)
        self.assertEqual(data_of(stream.read()), [1003, 1004])
        self.assertEqual(self.client.bucket_usage().bytes, 10)

    def test_removes_a_limit_and_keeps_the_others(self) -> None:
        stream = self.client.stream(ODD)
        stream.create(ttl=600, max_age=600, max_bytes=600)
        end = datetime(2100, 1, 1, tzinfo=timezone.utc)

        self.client.change_retention(ODD, expires_at=end, max_age=None, confirm=True)
        info = stream.info()
        self.assertEqual((info.ttl, info.expires_at, info.max_age, info.max_bytes), (None, end, None, 600))

        self.client.change_retention(ODD, expires_at=None)
        self.assertIsNone(stream.info().expires_at)

    def test_changes_all_pages(self) -> None:
        for number in range(1002):
            self.client.stream(f"s/{number}").create()

        self.assertEqual(len(list(self.client.preview_retention(all=True, ttl=600))), 1002)
        self.assertEqual(self.client.change_retention(all=True, ttl=600, confirm=True), 1002)

    def test_refuses_an_unclear_selection(self) -> None:
        self.client.stream("user/10").create()

        selections: list[Any] = [{}, {"prefix": None}, {"prefix": ""}, {"prefix": "user/1"}, {"all": None}, {"all": False}]
        for selection in selections:
            with self.subTest(selection), self.assertRaises(UrsulaError):
                self.client.change_retention(**selection, ttl=60, confirm=True)
        with self.assertRaisesRegex(TypeError, "no option 'where'"):
            self.client.change_retention(all=True, ttl=60, confirm=True, where="/a=1")  # type: ignore[call-arg]
        self.assertIsNone(self.client.stream("user/10").info().ttl)

    def test_counts_pending_streams(self) -> None:
        subscription = self.client.subscription("jobs")
        subscription.create(pattern="jobs/*")
        self.client.stream("jobs/1").append(1)

        backlog = subscription.info().backlog
        self.assertEqual(backlog and (backlog.streams, backlog.is_estimate), (1, False))
