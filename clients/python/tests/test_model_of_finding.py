"""Streams change at random. Behind the faulty proxy, each way to find something must agree with full scans past the proxy.

`URSULA_SEEDS` and `URSULA_SEED` are those of `test_model.py`. A run is longer, so this test takes every fifth seed.
"""

from __future__ import annotations

import asyncio
import itertools
import random
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing
from dataclasses import replace
from typing import Any, TypeVar
from unittest import mock

from ursula_client import AsyncUrsula, Event, Filter
from ursula_client.read import finding
from ursula_client.transport import retries

from .support import Proxy, ServerTest, refusal
from .test_model import in_time, seeds

T = TypeVar("T")

ROUNDS = 8
# The budget of a request. Some messages are padded to a part of it, so that scans have pages without a match.
BUDGET_BYTES = 1500
FAULTS: list[dict[str, Any]] = [
    {"fault": "drop-before"},
    {"fault": "drop-after"},
    {"fault": "cut", "bytes": 30},
    {"fault": "cut", "bytes": 400},
    refusal(503, "unavailable", "later"),
]
FILTERS: list[tuple[Filter, Callable[[Any], bool]]] = [
    ({"where": {"/type": "tool"}}, lambda data: data["type"] == "tool"),
    ({"where": ["/type!=token", "/ms>=50"]}, lambda data: data["type"] != "token" and data["ms"] >= 50),
    ({"where": "/ms<10", "contains": "ü"}, lambda data: data["ms"] < 10 and "ü" in data["text"]),
    ({"contains": "TIMEOUT", "ignore_case": True}, lambda data: "timeout" in data["text"].lower()),
    ({"contains": "absent"}, lambda _: False),
]
EVERYTHING: tuple[Filter, Callable[[Any], bool]] = ({}, lambda _: True)


class Run:
    def __init__(self, seed: int, prefix: str, server: str, proxy: Proxy) -> None:
        self.random, self.prefix, self.proxy, self.numbers = random.Random(seed), prefix, proxy, itertools.count()
        self.client, self.observer = AsyncUrsula(proxy.url), AsyncUrsula(server)
        self.attributes: dict[str, dict[str, Any]] = {}
        """Those of each stream."""

    async def run(self) -> None:
        async with self.client, self.observer:
            await self.create()
            for _ in range(ROUNDS):
                for change in self.random.choices([self.create, self.append, self.fork, self.trim, self.patch], [2, 6, 1, 1, 2], k=5):
                    await change()
                for check in (self.check_last, self.check_read, self.check_follow, self.check_list, self.check_folders, self.check_search):
                    self.disturb()
                    await check()

    def disturb(self) -> None:
        self.proxy.script(*({**self.random.choice(FAULTS), "skip": self.random.randrange(3)} for _ in range(self.random.randrange(4))))

    # Changes

    def messages(self) -> list[dict[str, Any]]:
        choose = self.random.choice
        return [
            {
                "type": choose(["token", "token", "tool", "error"]),
                "ms": self.random.randrange(100),
                "text": choose(["ok", "a Timeout", "für"]) + choose(["", "", "." * (BUDGET_BYTES // 3)]),
            }
            for _ in range(self.random.randint(1, 6))
        ]

    def new_name(self) -> str:
        return f"{self.prefix}{self.random.choice(['', 'a/', 'a/b/', 'c/'])}{next(self.numbers)}"

    def name(self) -> str:
        return self.random.choice(list(self.attributes))

    async def create(self) -> None:
        name, attributes = self.new_name(), {"user": self.random.choice(["ada", "alan"])}
        await self.observer.stream(name).create(attributes=attributes, messages=self.messages())
        self.attributes[name] = attributes

    async def append(self) -> None:
        await self.observer.stream(self.name()).append_many(self.messages())

    async def fork(self) -> None:
        source, name = self.name(), self.new_name()
        await self.observer.stream(source).fork(name, self.random.choice([None, *await self.scan(source)]))
        self.attributes[name] = {}

    async def trim(self) -> None:
        name = self.name()
        if events := await self.scan(name):
            await self.observer.stream(name).trim(self.random.choice(events))

    async def patch(self) -> None:
        name, patch = self.name(), {self.random.choice(["user", "status"]): self.random.choice(["ada", None])}
        self.disturb()
        etag = await self.client.stream(name).update_attributes(patch)
        self.attributes[name] = {key: value for key, value in {**self.attributes[name], **patch}.items() if value is not None}
        found = await self.client.stream(name).attributes()
        agree([found.data, found.etag], [self.attributes[name], etag])

    # Checks

    async def scan(self, name: str, matches: Callable[[Any], bool] = EVERYTHING[1]) -> list[Event]:
        return [event for event in unmarked(await collect(self.observer.stream(name).read())) if matches(event.data)]

    async def check_last(self) -> None:
        name, count, (filter, matches) = self.name(), self.random.randint(1, 8), self.random.choice([*FILTERS, EVERYTHING])
        stream, expected = self.client.stream(name), await self.scan(name, matches)
        is_trimmed = not (await self.observer.stream(name).info()).earliest.endswith("0" * 16)
        before = None
        while page := await stream.last(count, before, **filter):
            agree(unmarked(page), expected[-count:])
            agree(page[0].after_trim, is_trimmed and len(page) < count)
            before, expected = page[0], expected[:-count]
        agree([], expected)

    async def check_read(self) -> None:
        name, (filter, matches) = self.name(), self.random.choice(FILTERS)
        stream, events = self.client.stream(name), await self.scan(name)
        start, until = (self.random.choice([None, *events]) for _ in range(2))
        limit, last = self.random.choice([None, 1, 3]), self.random.randint(1, 8)
        expected = [event for event in events if matches(event.data) and not (until and event.offset >= until.offset)]
        agree(unmarked(await collect(stream.read(last=last, stop=until, **filter))), expected[-last:])
        expected = [event for event in expected if not start or event.offset > start.offset]
        agree(unmarked(await collect(stream.read(start or "start", stop=until, limit=limit, **filter))), expected[:limit])

    async def check_follow(self) -> None:
        name, last, (filter, matches) = self.name(), self.random.choice([None, 1, 4]), self.random.choice([*FILTERS[:-1], EVERYTHING])
        # Matches each filter, so that a reader has events before and after the append.
        match = {"type": "tool", "ms": 5 if "contains" in filter else 50, "text": "timeout ü"}
        await self.observer.stream(name).append_many([match, *self.messages()])
        first = max(len(await self.scan(name, matches)) - last, 0) if last else 0
        one = self.client.stream(name).follow(last=last, **filter)
        many = self.client.follow(start="start", streams=[name], **filter)
        async with aclosing(one), aclosing(many):
            received = [await anext(one)]
            await self.observer.stream(name).append_many([*self.messages(), match])
            expected = await self.scan(name, matches)
            agree(unmarked(received + [await anext(one) for _ in expected[first + 1 :]]), expected[first:])
            inherited = (await self.observer.stream(name).info()).fork_offset or ""
            expected = [event for event in expected if event.offset >= inherited]
            agree(unmarked([await anext(many) for _ in expected]), expected)

    async def check_list(self) -> None:
        where = self.random.choice([{}, {"/user": "ada"}])
        names = sorted(name for name, attributes in self.attributes.items() if not where or attributes.get("user") == "ada")
        infos = {name: await self.observer.stream(name).info() for name in names}
        found = await collect(self.client.streams(self.prefix, where=where))
        agree([(s.name, s.tail, s.attributes) for s in found], [(name, infos[name].tail, self.attributes[name]) for name in names])
        limit = self.random.randint(1, 8)
        found = await collect(self.client.streams(self.prefix, order="recent", where=where, limit=limit))
        agree(
            [s.appended_at for s in found], sorted((info.appended_at for info in infos.values() if info.appended_at), reverse=True)[:limit]
        )
        found = await self.collect_during_appends(self.client.streams(self.prefix, order="recent", where=where, limit=1000))
        agree(sorted(stream.name for stream in found), names)

    async def check_folders(self) -> None:
        prefix = self.prefix + self.random.choice(["", "a/"])
        below = sorted({"".join(name.removeprefix(prefix).partition("/")[:2]) for name in self.attributes if name.startswith(prefix)})
        found = await self.client.folders(prefix)
        agree(found.folders, [prefix + name for name in below if name.endswith("/")])
        agree([stream.name for stream in found.streams], [prefix + name for name in below if not name.endswith("/")])

    async def check_search(self) -> None:
        (filter, matches), last = self.random.choice(FILTERS), self.random.choice([None, 1, 3])
        scans = {name: await self.scan(name, matches) for name in self.attributes}
        times = [event.time for events in scans.values() for event in events]
        at, until = (self.random.choice([None, self.random.choice([None, *times])]) for _ in range(2))
        found = await collect(self.client.search(self.prefix, at=at, until=until, last=last, **filter))
        for name, events in scans.items():
            expected = [event for event in events if event.time and not (at and event.time < at) and not (until and event.time >= until)]
            agree([event for event in found if event.stream == name], expected[::-1][:last] if last else expected)
        agree(await collect(self.client.search(self.prefix, at=at, until=until, last=last, limit=4, **filter)), found[:4])
        found = await self.collect_during_appends(self.client.search(self.prefix, limit=10_000, **filter))
        for name, earlier in scans.items():
            received = [event for event in found if event.stream == name]
            agree(received, (await self.scan(name, matches))[: max(len(received), len(earlier))])

    async def collect_during_appends(self, arriving: AsyncIterator[T]) -> list[T]:
        found: list[T] = []
        async for element in arriving:
            found.append(element)
            if len(found) in (1, 4):
                await self.append()
        return found


async def collect(arriving: AsyncIterator[T]) -> list[T]:
    return [element async for element in arriving]


def unmarked(events: list[Event]) -> list[Event]:
    return [replace(event, after_trim=False) for event in events]


def agree(found: object, expected: object) -> None:
    assert found == expected, f"found\n{found}\nbut expected\n{expected}".replace("." * (BUDGET_BYTES // 3), "...")


class Models(ServerTest):
    def test_finds_what_a_full_scan_finds(self) -> None:
        server = self.own_server(env={"URSULA_DEV_GATEWAY": f"{{scan_bytes_max={BUDGET_BYTES}}}"})
        proxy = self.proxy(server)
        for seed in seeds()[::5]:
            small_pages = mock.patch.multiple(finding, LAST_MAX=3, LISTED_MAX=3, MATCHES_MAX=7)
            with self.subTest(URSULA_SEED=seed), small_pages, mock.patch.multiple(retries, PAUSE_MIN_MS=2, PAUSE_MAX_MS=20):
                asyncio.run(in_time(Run(seed, f"{self.name()}/", server.url, proxy).run()))
