"""Writers and readers of one stream in random order, behind the faulty proxy. `model.py` says what must hold.

`URSULA_SEEDS` is the number of seeds, and `URSULA_SEED` picks one. A seed fixes the operations and the faults, not their timing.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import os
import random
import time
from collections.abc import Awaitable, Coroutine, Sequence
from contextlib import aclosing, suppress
from datetime import datetime, timezone
from typing import Any
from unittest import mock

from ursula_client import AsyncStream, AsyncUrsula, AsyncWriter, Event, NotFoundError, TrimmedError, UnavailableError, UrsulaError
from ursula_client.transport import retries
from ursula_client.transport.hedging import policy
from ursula_client.write import ending

from .model import Call, Model
from .support import PATIENCE_SECONDS, Proxy, ServerTest, gave_up, refusal, set_hedge_delay

ROUNDS = 12
FAULTS: list[dict[str, Any]] = [
    {"fault": "drop-before"},
    {"fault": "drop-after"},
    {"fault": "drop-after", "method": "POST"},
    {"fault": "duplicate"},
    {"fault": "duplicate", "method": "POST", "delay_ms": 15},
    {"fault": "delay", "delay_ms": 15},
    {"fault": "cut", "method": "GET", "bytes": 30},
    {"fault": "cut", "method": "GET", "bytes": 400},
    refusal(503, "unavailable", "later"),
    refusal(401, "token_expired"),
    {**refusal(403, "forbidden"), "method": "POST"},
    {**refusal(504, "outcome_unknown", "if_idempotent"), "fault": "status-after"},
]
# Without delays: the loser of a hedged request could arrive after a deletion, where the server cannot recognise it.
FAULTS_WITH_SILENCE = [
    *(fault for fault in FAULTS if "delay_ms" not in fault),
    {"fault": "hang"},
    {"fault": "hang", "method": "POST"},
    {"fault": "hang", "method": "POST", "times": 2},
    {"fault": "hang-before"},
    {"fault": "hang-before", "method": "POST"},
]


class Losses(logging.Handler):
    """Counts the lines of the log that report lost messages."""

    count = 0

    def emit(self, record: logging.LogRecord) -> None:
        self.count += "not stored" in record.getMessage()


class Run:
    """Each round writes concurrently under faults, and then changes the stream. Readers and one writer last over many rounds."""

    def __init__(
        self, seed: int, name: str, server: str, proxy: Proxy, losses: Losses, faults: list[dict[str, Any]]
    ) -> None:
        self.faults = faults
        self.random, self.proxy, self.losses, self.model = random.Random(seed), proxy, losses, Model()
        self.numbers, self.token_calls = itertools.count(), itertools.count(seed)
        self.client = AsyncUrsula(proxy.url, token=self.token, timeout=2 * PATIENCE_SECONDS)
        self.observer = AsyncUrsula(server)
        self.stream, self.direct = self.client.stream(name), self.observer.stream(name)
        self.writer: tuple[str, AsyncWriter] | None = None

    def cancel_after(self, seconds: float | None, work: Coroutine[Any, Any, None]) -> Coroutine[Any, Any, None]:
        return cancel_after(seconds, work)

    def cancel_reader(self, seconds: float, work: Coroutine[Any, Any, None]) -> Coroutine[Any, Any, None]:
        return cancel_after(seconds, work)

    def note_error(self, error: UrsulaError) -> None:
        """Each script of faults ends, so no call runs out of patience."""
        assert not isinstance(error, UnavailableError) or error.code == "abandoned", f"a call has given up: {error}"

    async def token(self) -> str:
        call = next(self.token_calls) % 5
        if call == 1:
            raise ConnectionError
        return "<h1>Bad Gateway</h1>" if call == 2 else "token"

    async def run(self) -> None:
        async with self.observer:
            readers = [asyncio.ensure_future(self.read(is_live, random.Random(self.random.random()))) for is_live in (True, True, False)]
            try:
                for _ in range(ROUNDS):
                    await self.write()
                    await self.random.choices([self.observe, self.trim, self.publish, self.delete, self.expire], [8, 8, 6, 8, 1])[0]()
                self.proxy.script()
                await self.direct.finish(self.call("end", 1).messages[0])
                await self.observe()
                await asyncio.gather(*readers)
            finally:
                for reader in readers:
                    reader.cancel()
                # The log has reported the errors of writers.
                with suppress(UrsulaError):
                    await self.client.close()
        self.model.check()

    # Writing. All random choices are made before a task starts, so that they do not depend on timing.

    def call(self, source: str, count: int | None = None) -> Call:
        call = Call([f"{source}:{next(self.numbers)}" for _ in range(count or self.random.choice([1, 1, 3]))])
        self.model.calls.append(call)
        return call

    async def write(self) -> None:
        choose = self.random
        faults = [{**choose.choice(self.faults), "skip": choose.randrange(3)} for _ in range(choose.randrange(7))]
        self.proxy.script(*faults)
        tail, first, losses = await self.tail(), len(self.model.calls), self.losses.count
        work = []
        for kind in choose.choices(["append", "condition", "block"], [3, 2, 1], k=choose.randrange(1, 6)):
            patience = choose.choice([None, None, choose.random() * 0.02])
            source = "append" if kind == "append" else f"{kind}-{next(self.numbers)}"
            if kind == "block":
                work.append(self.cancel_after(patience, self.write_block([self.call(source) for _ in range(3)])))
            else:
                work.append(self.cancel_after(patience, self.append(self.call(source), tail if kind == "condition" else None)))
        name, is_named = f"writer-{next(self.numbers)}", choose.random() < 0.5
        self.writer = self.writer or (name, self.stream.writer("named" if is_named else None, buffer_bytes=60))
        work.append(self.write_on(self.writer[1], [self.call(self.writer[0]) for _ in range(choose.randrange(4))]))
        await asyncio.gather(*work)
        # Cancelled appends go on in the background.
        await ending.settle(ending.unfinished(self.client._session))
        for call in self.model.calls[first:]:
            call.is_reported |= self.losses.count > losses

    async def append(self, call: Call, condition: str | None) -> None:
        call.condition = None if condition == "start" else condition
        try:
            call.offset, call.told = await self.stream.append_many(call.messages, if_match=condition), "stored"
        except UrsulaError as error:
            self.note_error(error)
            call.told = "unknown" if error.may_be_applied else "refused"
        except asyncio.CancelledError:
            if condition:
                call.told, call.may_be_late = "unknown", True
            raise

    async def write_block(self, calls: list[Call]) -> None:
        try:
            async with self.stream.writer() as writer:
                for call in calls:
                    call.may_be_late = True
                    await writer.append_many(call.messages)
        except UrsulaError as error:
            self.note_error(error)
            tell(calls, is_stored=False)
        else:
            tell(calls, is_stored=True)

    async def write_on(self, writer: AsyncWriter, calls: list[Call]) -> None:
        try:
            for call in calls:
                await writer.append_many(call.messages)
            await writer.flush()
        except UrsulaError as error:
            self.note_error(error)
            self.writer = None
            tell(calls, is_stored=False)
        else:
            tell(calls, is_stored=True)

    # Changes of the stream, past the proxy

    async def tail(self) -> str:
        try:
            return (await self.direct.info()).tail
        except NotFoundError:
            return "start"

    async def observe(self) -> list[Event]:
        with suppress(NotFoundError):
            events = [event async for event in self.direct.read()]
            self.model.streams[-1].update((event.offset, event) for event in events)
            return events
        return []

    async def trim(self) -> None:
        share = self.random.random()
        if events := await self.observe():
            await self.direct.trim(events[int(share * len(events))].next)

    async def publish(self) -> None:
        if events := await self.observe():
            self.model.snapshots.add(events[-1].next)
            await self.direct.publish(events[-1].next, events[-1])

    async def delete(self, may_replace: bool = True) -> None:
        await self.observe()
        with suppress(NotFoundError):
            await self.direct.delete()
        self.model.streams.append({})
        if may_replace and self.random.random() < 0.5:
            await self.direct.create()

    async def expire(self) -> None:
        await self.delete(may_replace=False)
        call, end = self.call("expiring"), datetime.fromtimestamp(int(time.time() + 1.3), timezone.utc)
        # On a busy machine the stream can expire before the model has seen it.
        call.told, call.may_be_late = "unknown", True
        with suppress(UrsulaError):
            await self.observer.stream(self.direct.name).create(expires_at=end, messages=call.messages)
        await self.observe()
        while await self.tail() != "start":  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        self.model.streams.append({})

    # Reading

    async def read(self, is_live: bool, choose: random.Random) -> None:
        """Reads up to the last message. Stops at random, and resumes after the last event."""
        received: list[Event | None] = []
        self.model.readers.append(received)

        async def part(stream: AsyncStream, start: str, count: int) -> None:
            reader = stream.follow(start, snapshots=True) if is_live else stream.read(start, limit=count, snapshots=True)
            async with aclosing(reader) as events:
                async for event in events:
                    received.append(event)
                    if (count := count - 1) == 0:
                        return

        while not ((last := received[-1] if received else None) and last.data.startswith("end:")):
            try:
                seconds = choose.choice([0.005, 0.1, 1])
                await self.cancel_reader(seconds, part(self.stream, last.next if last else "start", choose.randint(1, 30)))
            except (NotFoundError, TrimmedError):
                received.append(None)
            except UrsulaError as error:
                # A new token was refused, too.
                if error.code != "token_expired":
                    raise
            await asyncio.sleep(choose.random() * 0.04)


def tell(calls: list[Call], is_stored: bool) -> None:
    """After the error of a writer, some of the messages since its last flush may be stored."""
    for call in calls:
        call.told = "stored" if is_stored else "unknown"
        call.may_be_late &= not is_stored


async def cancel_after(seconds: float | None, work: Coroutine[Any, Any, None]) -> None:
    task = asyncio.ensure_future(work)
    try:
        await asyncio.wait({task}, timeout=seconds)
    finally:
        task.cancel()
    await asyncio.wait({task})
    if not task.cancelled():
        task.result()


async def in_time(work: Awaitable[None]) -> None:
    try:
        await asyncio.wait_for(work, PATIENCE_SECONDS)
    except asyncio.TimeoutError as error:
        raise gave_up("the run does not end") from error


def seeds(count: int = 10) -> Sequence[int]:
    picked = os.environ.get("URSULA_SEED")
    return [int(picked)] if picked else range(int(os.environ.get("URSULA_SEEDS", count)))


class Models(ServerTest):
    def test_nothing_is_lost_repeated_or_reordered_silently(self) -> None:
        self.check(FAULTS, seeds())

    def test_the_same_holds_when_copies_replace_silent_requests(self) -> None:
        set_hedge_delay(self, 0.05)
        # A large part of the requests fails here, which no budget is meant for.
        with mock.patch.object(policy, "BURST", 1000):
            self.check(FAULTS_WITH_SILENCE, seeds(4))

    def check(self, faults: list[dict[str, Any]], chosen: Sequence[int]) -> None:
        proxy, losses, log = self.proxy(), Losses(), logging.getLogger("ursula_client")
        log.addHandler(losses)
        self.addCleanup(log.removeHandler, losses)
        for seed in chosen:
            with self.subTest(URSULA_SEED=seed), mock.patch.multiple(retries, PAUSE_MIN_MS=2, PAUSE_MAX_MS=20):
                asyncio.run(in_time(Run(seed, self.name(), self.server.url, proxy, losses, faults).run()))
