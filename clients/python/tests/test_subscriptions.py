"""The settings of subscriptions as options and in descriptions."""

from __future__ import annotations

import threading
from datetime import timedelta
from functools import partial
from pathlib import Path
from uuid import uuid4

from ursula_client import DeadLetters, NotFoundError, Retry, UrsulaError, WorkEvent

from .support import ServerTest, eventually, refusal


class Settings(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        self.jobs = self.client.subscription(uuid4().hex)

    def test_an_update_keeps_the_other_settings_and_none_restores_a_default(self) -> None:
        source = self.name()
        dead = self.name()
        self.assertTrue(self.jobs.create(streams=[source], start="start", lease_ttl=timedelta(minutes=1), description="mail"))
        self.assertFalse(self.jobs.create(streams=[source], start="start", lease_ttl=60, description="mail", webhook=None))
        self.jobs.update(dead_letter=dead, leases="stream")
        self.jobs.update(max_attempts=7)
        info = self.jobs.info()
        self.assertEqual((info.start, info.lease_ttl, info.description), ("start", 60, "mail"))
        self.assertEqual((info.leases, info.dead_letter, info.max_attempts), ("stream", dead, 7))
        self.assertEqual([stream.name for stream in info.streams], [source])
        self.assertEqual(self.client.stream(dead).info().content_type, "application/json")
        self.jobs.update(leases=None, lease_ttl=None, dead_letter=None, description=None)
        info = self.jobs.info()
        self.assertEqual((info.leases, info.lease_ttl, info.dead_letter, info.description), ("subscription", 30, None, None))
        self.jobs.delete()
        self.jobs.delete()
        self.assertRaises(NotFoundError, self.jobs.info)

    def test_create_with_update_changes_the_named_settings_and_keeps_pauses(self) -> None:
        source = self.stream()
        self.assertTrue(self.jobs.create(streams=[source.name], lease_ttl=60, description="mail", dead_letter=self.name(), update=True))
        source.append(1)
        self.jobs.work(lambda event: Retry(after=3600), until_idle=True)
        paused = self.jobs.info().streams

        self.assertRaisesRegex(UrsulaError, "update=True", self.jobs.create, streams=[source.name], lease_ttl=90)
        self.assertFalse(self.jobs.create(streams=[source.name], lease_ttl=90, dead_letter=None, webhook=None, update=True))

        info = self.jobs.info()
        self.assertEqual((info.lease_ttl, info.description, info.dead_letter), (90, "mail", None))
        self.assertIsNotNone(paused[0].retry_at)
        self.assertEqual(info.streams, paused)

    def test_create_with_update_refuses_what_cannot_change(self) -> None:
        self.jobs.create(pattern="a/*", streams=["b"], start="now")

        create = partial(self.jobs.create, lease_ttl=90, update=True)
        self.assertRaisesRegex(UrsulaError, "pattern cannot be changed", create, streams=["b"])
        self.assertRaisesRegex(UrsulaError, "streams cannot be changed", create, pattern="a/*")
        self.assertRaisesRegex(UrsulaError, "from cannot be changed", create, pattern="a/*", streams=["b"], start="start")
        self.assertEqual(self.jobs.info().lease_ttl, 30)

    def test_existing_events_need_a_start_and_later_calls_need_none(self) -> None:
        source = self.stream()
        source.append(1)
        create = partial(self.jobs.create, streams=[source.name], update=True)
        self.assertRaisesRegex(UrsulaError, 'start="start".*start="now"', create)

        self.assertTrue(create(start="start"))
        self.assertFalse(create(lease_ttl=90))
        info = self.jobs.info()
        self.assertEqual((info.start, info.lease_ttl), ("start", 90))

    def test_a_webhook_needs_no_wake_stream(self) -> None:
        config = Path(self.folder()) / "ursula.toml"
        config.write_text("[gateway]\nwebhook_loopback = true\n", encoding="utf-8")
        server = self.own_server("--config", str(config))
        receiver = self.proxy(server).url
        client = self.connect(server.url)
        hook = client.subscription("hook")
        hook.create(pattern="mail/*", webhook=f"{receiver}/a", pending_only=True, authorization="Bearer first")
        hook.update(authorization="Bearer second")
        self.assertRaisesRegex(UrsulaError, "needs webhook.authorization", hook.update, webhook=f"{receiver}/b")
        hook.update(authorization=None)
        hook.update(webhook=f"{receiver}/b")
        info = hook.info()
        self.assertEqual((info.webhook, info.pending_only, info.wake_stream), (f"{receiver}/b", True, None))
        self.assertRaisesRegex(UrsulaError, "update=True", hook.create, pattern="mail/*", webhook=f"{receiver}/b", pending_only=False)
        hook.create(pattern="mail/*", webhook=f"{receiver}/b", pending_only=False, update=True)
        self.assertFalse(hook.info().pending_only)
        self.assertEqual(list(client.list()), [])
        self.assertRaisesRegex(UrsulaError, "webhook", hook.work, print, retry=True, until_idle=True)

    def test_invalid_settings_create_nothing(self) -> None:
        self.assertRaisesRegex(ValueError, "pattern or streams", self.jobs.create)
        self.assertRaisesRegex(TypeError, "lease_ttl_ms", self.jobs.create, pattern="a/*", lease_ttl_ms=5)
        self.assertRaisesRegex(ValueError, "dead_letter", self.jobs.create, pattern="a/*", max_attempts=3)
        self.assertRaisesRegex(ValueError, "begins", self.jobs.create, pattern="a/*", start="14:32")
        self.assertRaisesRegex(ValueError, "webhook", self.jobs.create, pattern="a/*", pending_only=True)
        self.assertRaisesRegex(ValueError, "webhook", self.jobs.create, pattern="a/*", authorization="Bearer first")
        self.assertRaisesRegex(TypeError, "pattern", self.jobs.update, pattern="b/*")
        dead = self.stream()
        self.assertRaises(NotFoundError, self.jobs.update, dead_letter=dead.name)
        self.assertRaises(NotFoundError, dead.info)

    def test_an_existing_wake_stream_needs_no_permission_to_create(self) -> None:
        wakes = self.stream()
        proxy = self.proxy()
        proxy.script({"method": "PUT", "path": wakes.name, "times": 2, **refusal(403, "forbidden")})
        jobs = self.connect(proxy.url).subscription(self.jobs.name)
        self.assertRaisesRegex(UrsulaError, "forbidden", jobs.create, pattern="a/*", wake_stream=wakes.name)
        wakes.create()
        self.assertTrue(jobs.create(pattern="a/*", wake_stream=wakes.name))

    def test_a_description_has_reasons_and_counts_dead_letters(self) -> None:
        source = self.stream()
        self.jobs.create(streams=[source.name], dead_letter=self.name(), max_attempts=2)
        self.assertEqual(self.jobs.info().dead_letters, DeadLetters(0, False, None, None))
        source.append("dies")
        source.append("waits")

        stop = threading.Event()

        def handle(event: WorkEvent) -> Retry:
            if event.data == "waits":
                stop.set()
            return Retry(after=3600 if stop.is_set() else 0, reason=event.data)

        self.jobs.work(handle, stop=stop)

        info = self.jobs.info()
        self.assertEqual((info.retry_reason, info.streams[0].reason), ("waits", "waits"))
        self.assertEqual(info.dead_letters, DeadLetters(1, False, source.name, "dies"))

    def test_dead_letters_that_were_not_counted_are_unknown(self) -> None:
        self.jobs.create(pattern="a/*")
        self.assertIsNone(self.jobs.info().dead_letters)

    def test_work_that_expires_is_counted_until_it_is_cleared(self) -> None:
        source = self.client.stream(self.name(), ttl=1)
        self.jobs.create(streams=[source.name])
        source.append("job")
        eventually(lambda: self.jobs.info().missed)

        self.jobs.update(description="mail")
        info = self.jobs.info()
        self.assertEqual((info.missed, info.status), (1, "failed"))

        self.jobs.update(clear_missed=True)
        info = self.jobs.info()
        self.assertEqual((info.missed, info.status), (0, "active"))

    def test_dead_letters_do_not_get_the_lifetime_of_the_bucket(self) -> None:
        self.client.bucket = uuid4().hex
        self.client.create_bucket(default_ttl=60)
        self.jobs.create(pattern="a/*", dead_letter="failed")
        self.assertEqual([self.client.stream(name).info().ttl for name in ("failed", "wakes")], [None, None])
