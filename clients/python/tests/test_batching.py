"""The writers of one client share requests. The model has hundreds of them behind the faulty proxy.

`URSULA_SEEDS` is the number of seeds, and `URSULA_SEED` picks one.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any
from unittest import mock

from ursula_client import AsyncStream, AsyncUrsula, NotFoundError, UrsulaError
from ursula_client.transport import retries
from ursula_client.transport.session import Session

from .support import Proxy, ServerTest, data_of, eventually, refusal
from .test_model import seeds

LINES = "/__ds/append"
# What proxies answer.
REFUSALS = [refusal(404, "not_found"), refusal(501, "not_implemented"), {"fault": "status", "status": 413, "body": "<h1>Too Large</h1>"}]
FAULTS: list[dict[str, Any]] = [
    {"fault": "drop-before"},
    {"fault": "drop-after"},
    {"fault": "duplicate"},
    {"fault": "delay", "delay_ms": 15},
    {"fault": "cut", "bytes": 150},
    refusal(503, "unavailable", "later"),
    refusal(401, "token_expired"),
    {**refusal(504, "outcome_unknown", "if_idempotent"), "fault": "status-after"},
]
# Leaves time for a close or a takeover between the copies.
REPEATING = {"fault": "duplicate", "method": "POST", "delay_ms": 150, "times": 10_000}


def posts(proxy: Proxy) -> list[str]:
    return [request["path"] for request in proxy.report()["requests"] if request["method"] == "POST"]


class Batching(ServerTest):
    def with_streams(self, proxy: Proxy, count: int, use: Callable[[list[AsyncStream]], Awaitable[object]]) -> list[list[Any]]:
        """What so many streams have after their use through the proxy."""
        names = [self.name('ü %"') for _ in range(count)]
        for name in names:
            self.client.stream(name).create()

        async def run() -> None:
            async with AsyncUrsula(proxy.url) as client:
                await use([client.stream(name) for name in names])

        asyncio.run(run())
        return [data_of(self.client.stream(name).read()) for name in names]

    def test_appends_that_are_due_together_share_a_request_and_a_lone_one_is_plain(self) -> None:
        async def use(streams: list[AsyncStream]) -> None:
            ends = await asyncio.gather(*(stream.append("a\nb") for stream in streams))
            await asyncio.gather(*(stream.append(1, if_match=end) for stream, end in zip(streams, ends)))
            await streams[0].append(2)

        stored = self.with_streams(proxy := self.proxy(), 30, use)
        self.assertEqual(([LINES in path for path in posts(proxy)], stored[29]), ([True, True, False], ["a\nb", 1]))

    def test_runs_that_end_together_close_their_streams_with_lines(self) -> None:
        proxy = self.proxy()
        names = [self.name("run") for _ in range(30)]

        async def run() -> None:
            async with AsyncUrsula(proxy.url) as client:
                writers = [client.stream(name).writer() for name in names]
                for writer in writers[:20]:
                    await writer.append(1)
                await asyncio.gather(*(writer.flush() for writer in writers))
                await asyncio.gather(*(writer.finish() for writer in writers))

        asyncio.run(run())

        self.assertEqual([path for path in posts(proxy) if LINES not in path], [])
        self.assertEqual([self.client.stream(name).info().is_closed for name in names], [True] * 30)
        self.assertEqual([data_of(self.client.stream(name).read()) for name in names], [[1]] * 20 + [[]] * 10)

    def test_runs_that_begin_together_create_their_streams_with_their_lines(self) -> None:
        proxy = self.proxy()
        names = [self.name("run") for _ in range(300)]
        attributes = {"title": 'Zoë "1"'}

        async def write(client: AsyncUrsula, number: int) -> None:
            stream = client.stream(names[number], ttl=600, max_bytes=100_000, attributes=attributes)
            await stream.writer("agent" if number % 2 else None).finish(number)

        async def run() -> None:
            async with AsyncUrsula(proxy.url) as client:
                await asyncio.gather(*(write(client, number) for number in range(len(names))))

        asyncio.run(run())

        methods = [request["method"] for request in proxy.report()["requests"]]
        self.assertNotIn("PUT", methods)
        self.assertLess(len(methods), 20)
        self.assertEqual([data_of(self.client.stream(name).read()) for name in names], [[number] for number in range(len(names))])
        for name in names[:2]:
            info = self.client.stream(name).info()
            self.assertEqual((info.ttl, info.max_bytes), (600, 100_000))
            self.assertEqual(self.client.stream(name).attributes().data, attributes)

    def test_a_line_has_the_error_of_a_plain_append_and_the_others_are_stored(self) -> None:
        def summary(error: Any) -> object:
            return type(error), str(error), error.status, error.may_be_applied, error.headers["stream-next-offset"]

        async def use(streams: list[AsyncStream]) -> None:
            good, closed, moved = streams
            await closed.finish()
            await moved.append(1)
            attempts: list[Callable[[], Awaitable[str]]] = [lambda: closed.append(2), lambda: moved.append(2, if_match="start")]
            _, *together = await asyncio.gather(good.append(2), *(attempt() for attempt in attempts), return_exceptions=True)
            alone = [(await asyncio.gather(attempt(), return_exceptions=True))[0] for attempt in attempts]
            self.assertEqual(list(map(summary, together)), list(map(summary, alone)))

        self.assertEqual(self.with_streams(self.proxy(), 3, use), [[2], [], [1]])

    def test_a_request_stays_below_one_megabyte(self) -> None:
        stored = self.with_streams(proxy := self.proxy(), 40, lambda streams: asyncio.gather(*(s.append("x" * 60_000) for s in streams)))
        self.assertEqual((len(posts(proxy)), list(map(len, stored))), (5, [1] * 40))

    def test_after_a_refusal_appends_are_plain_and_a_lost_response_stores_nothing_twice(self) -> None:
        async def use(streams: list[AsyncStream]) -> None:
            for number in (1, 2):
                await asyncio.gather(*(stream.append(number) for stream in streams))

        proxy = self.proxy()
        for fault in REFUSALS:
            proxy.script({"fault": "drop-after", "path": LINES}, {**fault, "path": LINES, "times": 1000})
            self.assertEqual(self.with_streams(proxy, 5, use), [[1, 2]] * 5)

    def test_the_others_go_on_when_the_sender_of_their_lines_is_cancelled(self) -> None:
        proxy = self.proxy()
        proxy.script({"fault": "hang", "path": LINES})

        async def use(streams: list[AsyncStream]) -> None:
            first, *others = (asyncio.ensure_future(stream.append(1, if_match="start")) for stream in streams)
            await asyncio.to_thread(eventually, lambda: not proxy.report()["left"])
            first.cancel()
            await asyncio.gather(*others)

        self.assertEqual(self.with_streams(proxy, 4, use)[1:], [[1]] * 3)

    def test_a_cancelled_writer_does_not_make_the_others_of_its_request_give_up(self) -> None:
        proxy = self.proxy()
        proxy.script({"fault": "duplicate", "hold": True, "path": LINES})

        async def write_block(stream: AsyncStream) -> None:
            async with stream.writer() as writer:
                await writer.append(1)

        async def use(streams: list[AsyncStream]) -> None:
            first, *others = (asyncio.ensure_future(write_block(stream)) for stream in streams)
            await asyncio.to_thread(eventually, lambda: proxy.report()["counts"].get("held"))
            first.cancel()
            await asyncio.wait({first})
            self.assertEqual([other.done() for other in others], [False, False])
            proxy.script()
            await asyncio.gather(*others)

        self.assertEqual(self.with_streams(proxy, 3, use), [[1]] * 3)

    def test_a_batch_with_its_brackets_has_at_most_512_kib(self) -> None:
        # With its quotes and its comma, a message has 2,048 bytes.
        message = "熊" * 681 + "xx"

        async def use(streams: list[AsyncStream]) -> None:
            async with streams[0].writer() as writer:
                for _ in range(400):
                    await writer.append(message)

        proxy = self.proxy()
        self.assertEqual(self.with_streams(proxy, 1, use), [[message] * 400])
        sizes = [int(request["headers"]["content-length"]) for request in proxy.report()["requests"]]
        self.assertEqual(sizes, [255 * 2048 + 1, 145 * 2048 + 1])

    def test_the_413_of_a_proxy_names_the_size_and_the_cause(self) -> None:
        proxy = self.proxy()
        proxy.script(REFUSALS[-1])
        with self.assertRaisesRegex(UrsulaError, "104 bytes.*body limit of the proxy") as raised:
            self.connect(proxy.url).stream(self.name()).append("x" * 100)
        self.assertEqual((raised.exception.status, raised.exception.may_be_applied), (413, False))

    def test_binary_messages_share_requests_and_each_stays_a_record_with_its_offset(self) -> None:
        proxy, name = self.proxy(), self.name()
        messages = [b"\n%d\xff" % number for number in range(1500)]

        async def run() -> list[str]:
            async with AsyncUrsula(proxy.url) as client:
                stream = client.stream(name, "audio/ogg")
                await stream.create()
                return await asyncio.gather(*map(stream.append, messages))

        offsets = asyncio.run(run())

        stored = [(event.data, event.next) for event in self.client.stream(name).read()]
        self.assertEqual([data for data, _ in stored], messages)
        self.assertTrue(all(offset >= after for offset, (_, after) in zip(offsets, stored, strict=True)))
        self.assertLess(len(posts(proxy)), 10)

    def test_binary_messages_are_stored_once_and_in_order_whatever_a_proxy_does(self) -> None:
        proxy = self.proxy()
        transient = [fault for fault in FAULTS if fault.get("status") != 401]

        for seed in seeds(6):
            chance, name = random.Random(seed), self.name()
            faults = [{**chance.choice(transient), "method": "POST", "skip": chance.randrange(2)} for _ in range(5)]
            proxy.script(*faults, *([{**REFUSALS[0], "path": LINES, "skip": 3}] if seed % 3 == 2 else []))
            messages = [b"%d" % number * chance.choice([1] * 50 + [15_000, 70_000]) for number in range(150)]

            with self.subTest(URSULA_SEED=seed), mock.patch.object(retries, "PAUSE_MIN_MS", 10):
                with self.connect(proxy.url).stream(name, "application/octet-stream").writer() as writer:
                    for message in messages:
                        writer.append(message)

                self.assertTrue(data_of(self.client.stream(name).read()) == messages)

    def test_hundreds_of_writers_lose_nothing_without_saying_so(self) -> None:
        proxy, exchange, requests = self.proxy(), Session.exchange, itertools.count()

        def hurry(session: Session, method: str, target: str, *rest: Any) -> Any:
            """With the shortest time limit, the server leaves out results."""
            is_hurried = target.endswith("wait=100") and next(requests) % 3 == 0
            return exchange(session, method, target[:-2] if is_hurried else target, *rest)

        logging.disable(logging.ERROR)
        self.addCleanup(logging.disable, logging.NOTSET)
        with mock.patch.object(Session, "exchange", hurry), mock.patch.object(retries, "PAUSE_MIN_MS", 10):
            for seed in seeds(3):
                with self.subTest(URSULA_SEED=seed):
                    asyncio.run(self.crowd(proxy, random.Random(seed)))

    async def crowd(self, proxy: Proxy, chance: random.Random) -> None:
        faults = [{**chance.choice(FAULTS), "path": chance.choice([LINES, LINES, ""]), "skip": chance.randrange(3)} for _ in range(6)]
        if chance.random() < 0.25:
            faults.append({**chance.choice(REFUSALS), "path": LINES, "skip": chance.randrange(5)})
        if chance.random() < 0.7:
            faults.append(REPEATING)
        proxy.script(*faults)
        async with AsyncUrsula(self.server.url) as direct:
            client = AsyncUrsula(proxy.url, token=lambda: "token")
            names = [self.name() for _ in range(chance.randrange(200, 300))]
            pairs = [(client.stream(name), direct.stream(name)) for name in names]
            writers = (write(stream, other, random.Random(chance.random())) for stream, other in pairs)
            told: list[dict[str, str]] = []
            try:
                async with client:
                    told = await asyncio.gather(*writers)
            except UrsulaError as error:
                # Closing the client raises the error of a cancelled append, because no caller has seen that error.
                if error.code != "token_expired" or not any("cancelled" in outcomes.values() for outcomes in told):
                    raise

            for name, outcomes in zip(names, told):
                stored = []
                with suppress(NotFoundError):
                    stored = [event.data async for event in direct.stream(name).read() if event.data != "other"]
                certain = [text for text, outcome in outcomes.items() if outcome == "stored"]
                allowed = [text for text, outcome in outcomes.items() if text in certain or (outcome != "refused" and text in stored)]
                self.assertEqual(stored, allowed, list(outcomes.values()))


async def write(stream: AsyncStream, direct: AsyncStream, chance: random.Random) -> dict[str, str]:
    """One writer of a random kind. Returns what it was told about each message."""
    # Fate 0 is a close, 1 a takeover, 2 and 3 a cancellation.
    kind, fate, tail = chance.choice(["named", None, "handle", "conditional"]), chance.randrange(30), "start"
    expected = ["token_expired", *{0: ["stream_closed"], 1: ["producer_epoch_stale", "offset_mismatch"]}.get(fate, [])]
    takes_over = fate == 1 or chance.random() < 0.25
    writer = stream.writer(kind)
    outcomes: dict[str, str] = {}

    async def send(message: str) -> None:
        nonlocal tail
        if kind in ("named", None):
            await writer.append(message)
            await writer.flush()
        else:
            tail = await stream.append(message, if_match=tail if kind == "conditional" else None)

    async def interfere() -> None:
        other = direct.writer("named" if takes_over else None)
        await (other.finish("other") if fate == 0 else other.append("other"))
        await other.flush()

    async def interfere_once_stored(message: str, sending: asyncio.Future[None]) -> None:
        """Acts before the response arrives, and so between two copies if the proxy repeats the request."""
        while not sending.done():
            with suppress(NotFoundError):
                if data_of(await direct.last(1)) == [message]:
                    break
            await asyncio.wait({sending}, timeout=0.02)
        await interfere()

    fateful = chance.randrange(3)
    is_concurrent = chance.random() < 0.7
    for number in range(chance.randint(1, 6)):
        message = f"{number}{'x' * 70_000 * (chance.random() < 0.002)}"
        is_disturbed = number == fateful and fate < 2
        if is_disturbed and not is_concurrent:
            await interfere()
        sending = asyncio.ensure_future(send(message))
        if is_disturbed and is_concurrent:
            await interfere_once_stored(message, sending)
        if number == 2 and fate in (2, 3):
            await asyncio.sleep(chance.random() / 100)
            sending.cancel()
        await asyncio.wait({sending})
        if sending.cancelled():
            # It may be stored later, so the order of further messages is unknown.
            return outcomes | {message: "cancelled"}
        if isinstance(error := sending.exception(), UrsulaError) and error.code in expected:
            # An append that was stored before a close succeeds, unless its epoch has ended.
            is_certain = not error.may_be_applied or (error.code == "stream_closed" and not takes_over)
            return outcomes | {message: "refused" if is_certain else "unknown"}
        sending.result()
        outcomes[message] = "stored"
        await asyncio.sleep(chance.randrange(3) * chance.random() / 50)
    return outcomes
