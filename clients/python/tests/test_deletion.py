"""Deleted streams and erasures."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

from ursula_client import AsyncUrsula, HasForksError, NotFoundError, UnavailableError, Ursula, UrsulaError

from .support import ServerTest, data_of

# Has everything that means something in a path or a query.
ODD = "ü/a b+c%2F?id=1&all=true#/state"


def refusal(method: str, status: int, code: str) -> dict[str, Any]:
    body = {"error": {"code": code, "message": code, "retry": "no"}}
    return {"method": method, "path": "^/kept", "fault": "status", "status": status, "body": body}


class Deletion(ServerTest):
    def setUp(self) -> None:
        # Without an object store, an erasure is done within seconds.
        self.server = self.own_server("--store", "none")
        self.client = self.keeping(self.server.url)
        self.client.create_bucket(keep_deleted=3600)

    def keeping(self, url: str) -> Ursula:
        return self.connect(f"{url}/kept")

    def delete_with(self, name: str, message: int) -> str:
        tail = self.client.stream(name).append(message)
        self.client.stream(name).delete()
        return tail

    def test_keeps_deleted_streams_until_the_setting_is_removed(self) -> None:
        self.assertEqual(self.client.bucket_settings().keep_deleted, 3600)
        self.delete_with("a", 1)
        (found,) = self.client.list_deleted()
        self.assertEqual((found.name, found.content_type, found.bytes), ("a", "application/json", 2))
        self.assertEqual(found.kept_until - found.deleted_at, timedelta(hours=1))
        self.assertIsNone(self.client.update_bucket(keep_deleted=None).keep_deleted)

    def test_undeletes_by_name_or_id_and_under_another_name(self) -> None:
        self.delete_with("other", 0)
        self.delete_with(ODD, 1)
        (first,) = self.client.list_deleted(ODD)
        tail = self.delete_with(ODD, 2)
        self.assertRaisesRegex(UrsulaError, "invalid_query", self.client.undelete, ODD, id="")
        self.assertEqual(self.client.undelete(ODD), tail)
        self.assertRaisesRegex(UrsulaError, "stream_exists", self.client.undelete, ODD, id=first.id)
        self.client.undelete(ODD, id=first.id, as_name=f"{ODD}2")
        self.assertEqual([data_of(self.client.stream(name).read()) for name in (ODD, f"{ODD}2")], [[2], [1]])
        self.assertRaises(NotFoundError, self.client.undelete, "never")
        self.assertRaisesRegex(UrsulaError, "invalid_name", self.client.undelete, "a/../other")

    def test_lists_all_pages(self) -> None:
        names = [f"{ODD}{number:04}" for number in range(1001)]

        async def delete(client: AsyncUrsula, part: list[str]) -> None:
            for name in part:
                await client.stream(name).create()
                await client.stream(name).delete()

        async def listed() -> list[str]:
            async with AsyncUrsula(self.server.url, bucket="kept") as client:
                await asyncio.gather(*(delete(client, names[first::20]) for first in range(20)))
                return [stream.name async for stream in client.list_deleted(ODD)]

        self.assertEqual(asyncio.run(listed()), names)
        proxy = self.proxy()
        proxy.script({"path": "/deleted", "fault": "status", "status": 200, "body": {"streams": [], "next": "1:a"}, "times": 2})
        self.assertRaisesRegex(UrsulaError, "does not advance", list, self.keeping(proxy.url).list_deleted())

    def test_retries_an_undelete_only_with_an_id_and_an_erasure_always(self) -> None:
        self.delete_with("a", 1)
        tail = self.delete_with("b", 2)
        (deleted,) = self.client.list_deleted("b")
        proxy = self.proxy()
        client, lost = self.keeping(proxy.url), {"method": "POST", "fault": "drop-after"}
        proxy.script(lost)
        with self.assertRaises(UnavailableError) as raised:
            client.undelete("a")
        self.assertTrue(raised.exception.may_be_applied)
        proxy.script(lost)
        self.assertEqual(client.undelete("b", id=deleted.id), tail)
        proxy.script(lost)
        self.assertEqual(client.erase("a").streams, 0)
        self.assertEqual(list(client.list()), ["b"])

    def test_erases_a_stream_a_prefix_or_all_and_waits(self) -> None:
        for name in (ODD, f"{ODD}/1", f"{ODD}/2", "other"):
            self.client.stream(name).append(1)
        self.client.stream(ODD).fork("fork")
        with self.assertRaises(HasForksError) as raised:
            self.client.erase(ODD)
        self.assertEqual([raised.exception.forks, raised.exception.again().forks], [["kept/fork"]] * 2)
        erasure = self.client.erase(ODD, forks=True)
        self.assertEqual((erasure.streams, erasure.is_done, erasure.deadline - erasure.requested_at), (2, False, timedelta(days=1)))
        self.assertEqual(self.client.erase(prefix=f"{ODD}/").streams, 2)
        self.assertEqual(list(self.client.list()), ["other"])
        self.assertEqual(self.client.erase(all=True).streams, 1)
        done = replace(erasure, is_done=True, streams=None)
        self.assertEqual([self.client.wait_for_erasure(erasure.id, timeout=60), self.client.erasure(erasure.id)], [done] * 2)
        self.assertRaises(NotFoundError, self.client.wait_for_erasure, f"{erasure.id}?")

    def test_erases_nothing_without_a_clear_selection(self) -> None:
        self.client.stream("a").append(1)
        unclear: list[dict[str, Any]] = [{}, {"prefix": None}, {"all": "false"}, {"prefix": "", "all": True}]
        for options in unclear:
            self.assertRaises(TypeError, self.client.erase, **options)
        self.assertRaises(TypeError, self.client.erase, "a", forks="no")
        self.assertRaises(ValueError, self.client.erase, prefix="")
        self.assertRaises(ValueError, self.client.erase, "")
        self.assertEqual(list(self.client.list()), ["a"])

    def test_a_prefix_that_ends_no_folder_needs_an_option(self) -> None:
        names = ["user/1/a", "user/10/a"]
        for name in names:
            self.client.stream(name, attributes={"old": True}).append(1)

        self.assertRaisesRegex(ValueError, "open_ended=True", self.client.erase, prefix="user/1")
        self.assertRaisesRegex(ValueError, "open_ended=True", self.client.erase, within="user/1", where={"/old": True})
        self.assertRaises(TypeError, self.client.erase, prefix="user/1", open_ended="no")
        self.assertEqual([stream.name for stream in self.client.preview_erasure(prefix="user/1")], names)

        self.assertEqual(self.client.erase(within="user/10", where={"/old": True}, open_ended=True).streams, 1)
        self.assertEqual(self.client.erase(prefix="user/1", open_ended=True).streams, 1)

    def test_previews_and_erases_by_attributes_and_age(self) -> None:
        for name, user in (("a/1", ODD), ("a/2", "alan"), ("b", ODD)):
            self.client.stream(name, attributes={"user": user}).append(1)
        hour = timedelta(hours=1)
        valid: dict[str, Any] = {"where": {"/user": ODD}, "before": datetime.now() + hour, "within": "a/"}
        empty: list[Any] = [None, "", [], {}]
        unclear = [{name: value} for name in valid for value in empty]
        unclear += [{"where": iter([])}, {"where": {"/user": None}}, {"all": True}, {"prefix": "a/"}, {"wehre": "/a"}]
        for change in unclear:
            self.assertRaises((TypeError, ValueError), self.client.erase, **{**valid, **change})
        self.assertRaises(TypeError, self.client.erase, within="a/")
        self.assertRaisesRegex(UrsulaError, "invalid_query", self.client.erase, where="user")
        self.assertEqual(self.client.erase(before=datetime.now() - hour).streams, 0)
        self.assertEqual([stream.name for stream in self.client.preview_erasure(where={"/user": ODD})], ["a/1", "b"])
        self.assertEqual(self.client.erase(**valid).streams, 1)
        self.assertEqual(list(self.client.list()), ["a/2", "b"])

    def test_erases_in_pieces_and_retries_one(self) -> None:
        proxy = self.proxy()

        def piece(path: str, **fields: Any) -> dict[str, Any]:
            time = "2030-01-31T12:00:00Z"
            body = {"id": "early", "status": "pending", "requested_at": time, "deadline": time, **fields}
            return {"path": path, "fault": "status", "status": 202, "body": body}

        async def erase_with_asyncio(**options: Any) -> Any:
            async with AsyncUrsula(proxy.url, bucket="kept") as client:
                return await client.erase(**options)

        first = piece("limit=", streams=3, next="a")
        lost = {"path": "after=a", "fault": "drop-before"}
        calls: list[Any] = [self.keeping(proxy.url).erase, lambda **options: asyncio.run(erase_with_asyncio(**options))]
        for erase in calls:
            proxy.script(first, lost, piece("after=a", streams=0, next="b"), piece("after=b", streams=2, id="last"))
            counts: list[int] = []
            erasure = erase(all=True, on_progress=counts.append)
            self.assertEqual((erasure.id, erasure.streams, counts), ("last", 5, [3, 3]))
            proxy.script(first, refusal("POST", 403, "forbidden"))
            with self.assertRaises(UrsulaError) as raised:
                erase(all=True)
            self.assertTrue(raised.exception.may_be_applied)

    def test_a_default_lifetime_spares_the_streams_of_subscriptions(self) -> None:
        self.assertEqual(self.client.update_bucket(default_ttl=600).default_ttl, 600)
        self.client.stream("run").append(1)
        self.client.stream("chat", ttl="none").append(1)
        self.client.subscription("jobs").create(pattern="jobs/*", dead_letter="failed")
        lifetimes = [self.client.stream(name).info().ttl for name in ("run", "chat", "wakes", "failed")]
        self.assertEqual(lifetimes, [600, None, None, None])
        self.assertIsNone(self.client.update_bucket(default_ttl=None).default_ttl)

    def test_a_wait_ends_at_its_timeout(self) -> None:
        proxy, time = self.proxy(), "2030-01-31T12:00:00Z"
        pending = {"id": "a-1", "status": "pending", "requested_at": time, "deadline": time}
        client = self.keeping(proxy.url)
        for fault in ({"fault": "status", "status": 200, "body": pending}, {"fault": "hang"}):
            proxy.script({"path": "/erasures/", "times": 1000, **fault})
            self.assertRaisesRegex(UnavailableError, "erasure_pending", client.wait_for_erasure, "a-1", timeout=0.3)
        self.assertRaises(ValueError, client.wait_for_erasure, "a-1", timeout=0)
