"""Settings of streams and buckets, snapshots, and states of the server."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime, timezone
from typing import Any

from ursula_client import BucketSettings, ConflictError, NotFoundError, Ursula, UrsulaError

from .support import ServerTest, ask, data_of, refusal


class Operations(ServerTest):
    def test_forks_and_trims_at_the_start_and_now(self) -> None:
        stream = self.client.stream(self.name())
        tail = stream.append_many([1, 2])
        self.assertEqual([data_of(stream.fork(self.name(), at).read()) for at in ("start", "now")], [[], [1, 2]])
        self.assertEqual((stream.trim("start") < tail, stream.trim("now")), (True, tail))

    def test_creates_a_stream_with_all_settings(self) -> None:
        self.assertEqual(ask(self.server, "PUT", "/default/__ds/folds/chosen?opt-in=true", "count"), 201)
        stream = self.stream()
        settings: dict[str, Any] = {"ttl": 600, "max_age": 70, "max_bytes": 8000, "max_snapshots": 3, "trims_at_snapshot": True}
        self.assertTrue(stream.create(messages=[1, [2]], closed=True, fold="chosen", **settings))
        self.assertFalse(stream.create(messages=[3], closed=True, fold="chosen", **settings))
        info = stream.info()
        self.assertEqual({name: getattr(info, name) for name in settings}, settings)
        self.assertEqual((info.fold, info.is_closed, info.expires_at, data_of(stream.read())), ("chosen", True, None, [1, [2]]))

    def test_refuses_unknown_settings(self) -> None:
        stream, wrong = self.stream(), dict[str, Any](max_size=1)
        self.assertRaisesRegex(TypeError, "max_size", stream.create, **wrong)
        self.assertRaisesRegex(TypeError, "max_size", self.client.stream, "a", **wrong)
        self.assertRaisesRegex(TypeError, "max_size", self.client.update_bucket, **wrong)
        self.assertRaises(NotFoundError, stream.info)

    def test_a_name_cannot_lead_to_something_else_than_its_stream(self) -> None:
        self.client.create_bucket("names")
        with Ursula(self.server.url, bucket="names") as client:
            self.assertRaisesRegex(UrsulaError, "invalid_name", client.stream("").delete)
            stream = client.stream("a")
            offset = stream.append(1)
            stream.publish("state", offset)
            self.assertRaisesRegex(UrsulaError, "invalid_name", client.stream(f"a/snapshot/{offset}").delete)
            for name in ("a/snapshot", "a/bootstrap", "__ds/folds"):
                self.assertRaisesRegex(UrsulaError, "invalid_name", next, client.stream(name).read())
            self.assertEqual(len(stream.snapshots()), 1)

    def test_forks_with_settings_and_messages(self) -> None:
        stream, end = self.stream(), datetime(2100, 1, 31, tzinfo=timezone.utc)
        stream.create(ttl=600, max_age=70, messages=[1, 2])
        fork = stream.fork(self.name(), list(stream.read())[1], expires_at=end, messages=["own"], closed=True)
        self.assertEqual((data_of(fork.read()), fork.info().is_closed), ([1, "own"], True))
        for _ in range(2):
            info = fork.info()
            self.assertEqual((info.ttl, info.expires_at, info.max_age), (None, end, 70))
            fork.delete()
            fork.append("again")

    def test_a_description_has_the_settings_after_a_failed_attempt(self) -> None:
        stream, proxy = self.stream(), self.proxy()
        stream.create(ttl=600)
        proxy.script({**refusal(503, "unavailable", "later"), "method": "HEAD", "body": ""})
        self.assertEqual(self.connect(proxy.url).stream(stream.name).info().ttl, 600)

    def test_a_deletion_whose_response_was_lost_succeeds(self) -> None:
        stream, proxy = self.stream(), self.proxy()
        stream.create()
        proxy.script({"method": "DELETE", "fault": "drop-after"})
        self.connect(proxy.url).stream(stream.name).delete()
        self.assertRaises(NotFoundError, stream.delete)

    def test_publishes_lists_and_deletes_snapshots(self) -> None:
        stream, proxy = self.client.stream(self.name(), max_snapshots=5), self.proxy()
        first, second = stream.append(1), stream.append(2)
        stream.publish("text", first, "text/plain")
        etag = stream.publish(3, second)
        newest = stream.snapshot()
        assert newest
        self.assertEqual((newest.data, newest.etag, newest.content_type), (3, etag, "application/json"))
        proxy.script({"method": "PUT", "fault": "drop-after"})
        replaced = self.connect(proxy.url).stream(stream.name).publish(4, second, if_match=etag)
        with self.assertRaises(ConflictError) as raised:
            stream.publish(5, second, if_match=etag)
        self.assertEqual((raised.exception.code, raised.exception.etag), ("snapshot_mismatch", replaced))
        listed = stream.snapshots()
        described = [(found.offset, found.content_type, found.bytes) for found in listed]
        self.assertEqual((described, listed[1].etag), ([(first, "text/plain", 4), (second, "application/json", 1)], replaced))
        self.assertIsInstance(listed[0].time, datetime)
        self.assertRaises(ConflictError, stream.delete_snapshot, second, if_match=etag)
        stream.delete_snapshot(newest, if_match=replaced)
        stream.delete_snapshot(listed[0])
        self.assertEqual(stream.snapshots(), [])

    def test_reads_the_state_of_a_fold_of_the_server(self) -> None:
        stream = self.stream()
        stream.append_many([{"n": 3}, {"n": 4}])
        self.assertRaisesRegex(NotFoundError, "state_not_found", stream.folded)
        self.assertEqual(ask(self.server, "PUT", f"/default/__ds/folds/sums?prefix={stream.name}", "sum /n"), 201)
        first, last = stream.read()
        now = stream.folded()
        self.assertEqual((now.data, now.next, now.fold, now.version, now.error), (7, last.next, "sums", "sum /n", None))
        self.assertEqual([stream.folded(at).data for at in (first, first.next, "start", last.time or "")], [3, 3, 0, 7])

    def test_a_stopped_fold_gives_its_state_and_loses_it_only_on_request(self) -> None:
        stream = self.stream()
        self.assertEqual(ask(self.server, "PUT", f"/default/__ds/folds/stops?prefix={stream.name}", "sum /n"), 201)
        for number in (40, "2", 1000):
            tail = stream.append({"n": number})

        self.assertRaisesRegex(UrsulaError, "partial=True.*state_incomplete", stream.folded)
        state = stream.folded(partial=True)
        self.assertEqual((state.data, bool(state.error)), (40, True))

        self.assertRaisesRegex(UrsulaError, "state_not_saved", stream.trim, tail)
        self.assertEqual(stream.trim(tail, lose_state=True), tail)

    def test_a_checkpoint_leaves_the_state_of_a_trimmed_stream_in_place(self) -> None:
        stream = self.stream()
        self.assertEqual(ask(self.server, "PUT", f"/default/__ds/folds/stays?prefix={stream.name}", "sum"), 201)
        first = stream.append(1002)
        tail = stream.append(40)
        count = stream.state(lambda state, data: state + 1, 0, checkpoint="count")
        self.assertEqual(count.now(), 2)
        stream.trim(first)

        count.save()
        self.assertRaisesRegex(UrsulaError, "state_not_saved", stream.publish, 2, tail)
        self.assertEqual([snapshot.offset for snapshot in stream.snapshots()], [first])

    def test_manages_buckets(self) -> None:
        with Ursula(self.server.url, bucket="managed") as client:
            self.assertRaises(NotFoundError, client.bucket_settings)
            created = client.create_bucket(
                ack="quorum", max_streams=1, max_bytes=2000, max_requests_per_second=3000, max_bytes_per_second=40_000, max_readers=5
            )
            self.assertEqual(created, BucketSettings("managed", "quorum", False, 1, 2000, 3000, 40_000, 5))
            updated = client.update_bucket(public=True, max_readers=None)
            self.assertEqual([updated, self.client.bucket_settings("managed")], [replace(created, public=True, max_readers=None)] * 2)
            client.stream("a").append(1)
            self.assertEqual(list(client.list()), ["a"])
            self.assertRaisesRegex(UrsulaError, "bucket_not_empty", client.delete_bucket)
            client.stream("a").delete()
            client.delete_bucket()
            self.assertRaises(NotFoundError, client.bucket_settings)
