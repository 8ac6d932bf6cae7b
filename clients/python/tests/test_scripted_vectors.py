"""The shared cases that need a server, or the scripted responses of one: clients/testing/vectors."""

from __future__ import annotations

import asyncio
import itertools
import operator
import re
import threading
from collections.abc import Callable
from typing import Any

from ursula_client import AsyncUrsula, Event, TrimmedError, UnavailableError, Ursula, UrsulaError

from .support import PATIENCE_SECONDS, Proxy, ServerTest, data_of, in_background, refusal
from .test_vectors import vectors

DELETED = {"fault": "status", "method": "DELETE", "status": 204, "times": 10}
OPERATIONS: dict[str, Callable[[Ursula, str], object]] = {
    "append": lambda client, name: client.stream(name).append(1),
    "create": lambda client, name: client.stream(name).create(),
    "info": lambda client, name: client.stream(name).info(),
    "read": lambda client, name: list(client.stream(name).read()),
    "follow": lambda client, name: list(client.stream(name).follow()),
    "follow_now": lambda client, name: list(client.stream(name).follow("now")),
    "trim": lambda client, name: client.stream(name).trim("0000000000000000_0000000000000002"),
    "delete": lambda client, name: client.stream(name).delete(),
    "snapshot": lambda client, name: client.stream(name).snapshot(),
    "list": lambda client, name: list(client.list()),
}


def scripted(response: dict[str, Any], **fields: Any) -> dict[str, Any]:
    return {"fault": "status", **{name: response[name] for name in ("status", "headers", "body")}, **fields}


def paths(proxy: Proxy) -> list[str]:
    return [request["path"] for request in proxy.report()["requests"]]


class Addresses(ServerTest):
    def test_vectors(self) -> None:
        found, proxy = vectors("addresses"), self.proxy()
        for case in found["cases"]:
            with self.subTest(case["address"], bucket=case.get("bucket")):
                url = case["address"].replace("http://host", proxy.url)
                if case.get("refused") == "at_once":
                    self.assertRaises(ValueError, Ursula, url)
                    continue
                probes = [f"{path}?offset=now" for path, _ in case["probes"]]
                proxy.script(*(scripted(found["responses"][name], path=f"^{re.escape(path)}") for path, name in case["probes"]), DELETED)
                with Ursula(url, bucket=case.get("bucket")) as client:
                    if "refused" in case:
                        with self.assertRaises(UrsulaError) as raised:
                            client.stream("s").delete()
                        self.assertEqual((raised.exception.code, paths(proxy)), (case["refused"], probes))
                        continue
                    client.stream("s").delete()
                    client.stream("s").delete()
                    self.assertEqual(paths(proxy), probes + [f"{case['root']}/{case['uses']}/s"] * 2)
                    self.assertEqual(client.bucket, case["uses"])

    def test_asks_again_after_a_response_that_decides_nothing(self) -> None:
        proxy = self.proxy()
        for response in vectors("addresses")["undecided"]:
            with self.subTest(response):
                client = self.connect(f"{proxy.url}/shop", retry_seconds=0)
                proxy.script(scripted(response), DELETED)
                with self.assertRaises(UrsulaError) as raised:
                    client.stream("s").delete()
                self.assertFalse(raised.exception.may_be_applied)
                client.stream("s").delete()
                self.assertEqual(paths(proxy), ["/shop/health?offset=now"] * 2 + ["/shop/s"])

    def test_finds_the_bucket_behind_the_prefix_of_a_proxy(self) -> None:
        proxy = Proxy(self.server.url, "--prefix", "/api")
        self.addCleanup(proxy.stop)
        self.client.create_bucket("addressed")

        async def write() -> None:
            async with AsyncUrsula(f"{proxy.url}/api/addressed") as client:
                await asyncio.gather(client.stream("a").append(1), client.stream("b").append(2))

        asyncio.run(write())
        self.assertEqual(sum("/health" in path for path in paths(proxy)), 2)
        self.connect(f"{proxy.url}/api/addressed").stream("a").fork("c")
        direct = self.connect(f"{self.server.url}/addressed")
        self.assertEqual({name: data_of(direct.stream(name).read()) for name in direct.list()}, {"a": [1], "b": [2], "c": [1]})


class Tokens(ServerTest):
    def sent(self, proxy: Proxy) -> list[str]:
        return [request["headers"]["authorization"] for request in proxy.report()["requests"]]

    def test_vectors(self) -> None:
        proxy = self.proxy()
        for case in vectors("tokens")["cases"]:
            with self.subTest(case["returned"]):
                proxy.script(DELETED)
                self.connect(proxy.url, token=iter([case["returned"], "second"]).__next__).stream("s").delete()
                self.assertEqual(self.sent(proxy), [f"Bearer {case.get('sent', 'second')}"])
                if "sent" not in case:
                    with self.assertRaises(UnavailableError) as raised:
                        self.connect(proxy.url, token=itertools.repeat(case["returned"]).__next__, retry_seconds=0).stream("s").delete()
                    self.assertEqual(raised.exception.code, "token_unavailable")

    def test_asks_again_after_a_function_that_hangs_or_fails(self) -> None:
        proxy, calls, ended = self.proxy(), itertools.count(), threading.Event()
        self.addCleanup(ended.set)

        def fetch() -> str:
            call = next(calls)
            # Only the call that hangs gets a short time.
            client._client._session.tokens._timeout = 0.05 if call == 0 else PATIENCE_SECONDS
            if call == 1:
                ended.wait()
            if call == 2:
                raise ConnectionError
            return f"token-{call}"

        proxy.script(refusal(401, "token_expired"), DELETED)
        with Ursula(proxy.url, token=fetch) as client:
            in_background(client.stream("s").delete)()
        self.assertEqual(self.sent(proxy), ["Bearer token-0", "Bearer token-3"])

    def test_a_fixed_token_that_cannot_be_sent_is_refused_at_once(self) -> None:
        for token in ("<html>\n</html>", "Zoë"):
            self.assertRaisesRegex(ValueError, "token", Ursula, token=token)


class Responses(ServerTest):
    def test_vectors(self) -> None:
        proxy = self.proxy()
        for case in vectors("responses")["cases"]:
            for operation in case["operations"]:
                with self.subTest(case["name"], operation=operation):
                    proxy.script(scripted(case["response"], times=1000))
                    with self.assertRaises(UrsulaError) as raised:
                        OPERATIONS[operation](self.connect(proxy.url), "run/8/state" if "run/8" in case["name"] else "s")
                    self.assertEqual(raised.exception.code, case["code"])
                    self.assertLess(len(paths(proxy)), 5)


class Starts(ServerTest):
    def test_vectors(self) -> None:
        def described(event: Event) -> dict[str, Any]:
            return {event.kind: event.data, **({"after_trim": True} if event.after_trim else {})}

        found = vectors("starts")
        for case in found["cases"]:
            with self.subTest(case["name"]):
                stream = self.stream()
                stream.create()
                offsets = [stream.info().tail, *(stream.append(data) for data in found["messages"])]
                if snapshot := case.get("snapshot"):
                    stream.publish(snapshot["data"], offsets[snapshot["after"]])
                if case["trimmed"]:
                    stream.trim(offsets[case["trimmed"]])
                stream.close()
                start = "start" if case["from"] == "start" else offsets[case["from"]]
                options: dict[str, Any] = {"snapshots": True} if case.get("snapshots") else {}
                for events in (stream.read(start, **options), stream.follow(start, **options)):
                    if "error" in case:
                        self.assertRaisesRegex(TrimmedError, case["error"], list, events)
                    else:
                        self.assertEqual([described(event) for event in events], case["events"])
                state = stream.state(operator.add, 0)
                if case["state"] is None:
                    self.assertRaisesRegex(TrimmedError, "offset_gone", state.now)
                else:
                    self.assertEqual(state.now(), case["state"])
