"""Every change takes effect or fails, behind a proxy that redirects it or shows a login page: see `changes.json`."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

from ursula_client import AsyncUrsula, Ursula, UrsulaError

from .support import PATIENCE_SECONDS, ServerTest, numbers

VECTORS = json.loads((Path(__file__).parents[2] / "testing" / "vectors" / "changes.json").read_text())
START = "0000000000000000_0000000000000000"


def write(client: Ursula) -> None:
    with client.stream("a").writer("w") as writer:
        writer.append(3)


async def append_shared(url: str) -> None:
    async with AsyncUrsula(url) as client:
        await asyncio.gather(client.stream("a").append(3), client.stream("b").append(3))


def operations(client: Ursula, url: str) -> dict[str, Callable[[], object]]:
    a = client.stream("a")
    return {
        "append": lambda: a.append(3),
        "append_if_match": lambda: a.append(3, if_match=a.info().tail),
        "append_to_new": lambda: client.stream("new").append(3),
        "append_shared": lambda: asyncio.run(append_shared(url)),
        "write": lambda: write(client),
        "close": a.close,
        "create": client.stream("new").create,
        "fork": lambda: a.fork("new"),
        "trim": lambda: a.trim(a.info().tail),
        "delete": a.delete,
        "undelete": lambda: client.undelete("deleted"),
        "erase": lambda: client.erase(stream="a"),
        "update_attributes": lambda: a.update_attributes({"done": True}),
        "publish": lambda: a.publish(3, a.info().tail),
        "delete_snapshot": lambda: a.delete_snapshot(START),
        "set_timer": lambda: a.set_timer("new", after=3600, close=True),
        "cancel_timer": lambda: a.cancel_timer("t"),
        "renew_timer": lambda: a.renew_timer("t"),
        "create_bucket": client.create_bucket,
        "update_bucket": lambda: client.update_bucket(public=True),
        "delete_bucket": client.delete_bucket,
        "create_subscription": lambda: client.subscription("new").create(pattern="b"),
        "update_subscription": lambda: client.subscription("s").update(description="new"),
        "delete_subscription": client.subscription("s").delete,
        "work": lambda: client.subscription("s").work(lambda _: None, until_idle=True),
    }


def perform(url: str, operation: str) -> UrsulaError | None:
    try:
        with Ursula(url) as client:
            operations(client, url)[operation]()
    except UrsulaError as error:
        return error
    return None


def send(request: Request) -> tuple[int, str | None, bytes]:
    try:
        response = build_opener(ProxyHandler({})).open(request, timeout=PATIENCE_SECONDS)
    except HTTPError as refusal:
        response = refusal
    with response:
        return response.status, response.headers.get("stream-closed"), response.read()


class Redirects(ServerTest):
    def new_bucket(self, change: dict[str, Any]) -> str:
        bucket = f"redirects-{next(numbers)}"
        count = 0 if change.get("is_missing") else 1 if change.get("is_empty") else None
        for given in VECTORS["given"][:count]:
            body = json.dumps(given["body"]).encode() if "body" in given else None
            headers = {"content-type": "application/json", **given.get("headers", {})}
            status, _, text = send(Request(f"{self.server.url}/{bucket}{given['path']}", body, headers, method=given["method"]))
            self.assertLess(status, 300, text)
        return bucket

    def shown(self, bucket: str, change: dict[str, Any]) -> tuple[int, str | None, Any]:
        status, closed, body = send(Request(f"{self.server.url}/{bucket}{change['shows']}"))
        part = json.loads(body)
        if status == 200:
            for key in change.get("pointer", "").split("/")[1:]:
                part = part[int(key)] if isinstance(part, list) else part.get(key)
        return status, closed, part

    def test_every_change_takes_effect_or_fails(self) -> None:
        proxy = self.proxy()
        for change in VECTORS["cases"]:
            if "python" not in change.get("only", ["python"]):
                continue
            bucket = None
            for answer in [*VECTORS["answers"], None]:
                with self.subTest(change["operation"], answer=answer):
                    bucket = bucket or self.new_bucket(change)
                    earlier = self.shown(bucket, change)
                    faults = [{**answer, "method": change["method"], "path": change["path"], "times": 1000}] if answer else []
                    proxy.script(*faults)
                    error = perform(f"{proxy.url}/{bucket}", change["operation"])
                    is_applied = self.shown(bucket, change) != earlier
                    address = f"{self.server.url}/{bucket}"
                    # A worker that has failed still holds its lease.
                    if is_applied or change["path"] == "/renew$":
                        bucket = None

                    self.assertEqual(is_applied, error is None, error)
                    if answer is None:
                        self.assertIsNone(error)
                        continue
                    self.assertIn(proxy.report()["counts"][answer["fault"]], range(1, 10))
                    if error and answer["fault"] == "redirect":
                        self.assertIn(f"{answer['status']} to {address}", error.message)
                        if answer["status"] != 303 or not change.get("is_indirect"):
                            self.assertEqual(error.may_be_applied, answer["status"] == 303)
