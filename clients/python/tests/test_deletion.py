"""Deleted streams and erasures."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from datetime import timedelta
from typing import Any

from ursula_client import AsyncUrsula, HasForksError, NotFoundError, UnavailableError, Ursula, UrsulaError

from .support import ServerTest, data_of

# Has everything that means something in a path or a query.
ODD = "ü/a b+c%2F?id=1&all=true#/state"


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
        self.assertEqual(self.client.erase(prefix=ODD).streams, 2)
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

    def test_a_wait_ends_at_its_timeout(self) -> None:
        proxy, time = self.proxy(), "2030-01-31T12:00:00Z"
        pending = {"id": "a-1", "status": "pending", "requested_at": time, "deadline": time}
        client = self.keeping(proxy.url)
        for fault in ({"fault": "status", "status": 200, "body": pending}, {"fault": "hang"}):
            proxy.script({"path": "/erasures/", "times": 1000, **fault})
            self.assertRaisesRegex(UnavailableError, "erasure_pending", client.wait_for_erasure, "a-1", timeout=0.3)
        self.assertRaises(ValueError, client.wait_for_erasure, "a-1", timeout=0)
