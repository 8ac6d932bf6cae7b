"""An agent backend: one asyncio process writes the tokens of many runs, each run to its own stream, and follows one run.

The scheme of the URL chooses the library. `clients/typescript/tests/bench-tokens.ts` is the same in Node.
"""

import argparse
import asyncio
import json
import time
import uuid
from collections.abc import AsyncIterator
from typing import Any, Protocol

TOKENS_PER_SECOND = 40
WARMUP_SECONDS = 1
Token = dict[str, Any]


class Store(Protocol):
    async def open(self, url: str, names: list[str]) -> None: ...
    async def append(self, name: str, token: Token) -> None:
        """Returns before the acknowledgement, so that the tokens of all runs are pipelined."""

    async def flush(self) -> None: ...
    def follow(self, name: str) -> AsyncIterator[Token]: ...


class Ours:
    async def open(self, url: str, names: list[str]) -> None:
        from ursula_client import AsyncUrsula

        self.client = AsyncUrsula(url)
        for name in names:
            await self.client.stream(name).create()
        self.writers = {name: self.client.stream(name).writer("agent") for name in names}

    async def append(self, name: str, token: Token) -> None:
        await self.writers[name].append(token)

    async def flush(self) -> None:
        for writer in self.writers.values():
            await writer.flush()

    async def follow(self, name: str) -> AsyncIterator[Token]:
        async for event in self.client.stream(name).follow():
            yield event.data


class Redis:
    """Its client does not pipeline by itself, so one task sends what all runs have written meanwhile."""

    async def open(self, url: str, names: list[str]) -> None:
        import redis.asyncio

        self.client = redis.asyncio.from_url(url)
        self.pipeline = self.client.pipeline(transaction=False)
        self.sending: asyncio.Task[None] | None = None

    async def append(self, name: str, token: Token) -> None:
        self.pipeline.xadd(name, {"json": json.dumps(token)})
        self.sending = self.sending or asyncio.create_task(self.send())

    async def send(self) -> None:
        while len(self.pipeline):
            full, self.pipeline = self.pipeline, self.client.pipeline(transaction=False)
            await full.execute()
        self.sending = None

    async def flush(self) -> None:
        if self.sending:
            await self.sending

    async def follow(self, name: str) -> AsyncIterator[Token]:
        after = "0"
        while True:
            for _, entries in await self.client.xread({name: after}, block=1000):
                after = entries[-1][0]
                for _, fields in entries:
                    yield json.loads(fields[b"json"])


class Nats:
    async def open(self, url: str, names: list[str]) -> None:
        import nats

        connection = await nats.connect([f"nats://{address}" for address in url.removeprefix("nats://").split(",")])
        self.stream = connection.jetstream()
        # A new cluster refuses until it has a leader.
        for left in reversed(range(60)):
            try:
                await self.stream.add_stream(name="tokens", subjects=["tokens.*"], num_replicas=3)
                return
            except nats.errors.Error:
                if not left:
                    raise
                await asyncio.sleep(0.5)

    async def append(self, name: str, token: Token) -> None:
        await self.stream.publish_async(name, json.dumps(token).encode())

    async def flush(self) -> None:
        await self.stream.publish_async_completed()

    async def follow(self, name: str) -> AsyncIterator[Token]:
        async for message in (await self.stream.subscribe(name, ordered_consumer=True)).messages:
            yield json.loads(message.data)


async def delays_of(tokens: AsyncIterator[Token], count: int) -> list[float]:
    """In milliseconds from the time when a token was due, so they include the wait for a busy process."""
    delays = []
    async for token in tokens:
        delays.append((time.monotonic() - token["due"]) * 1000)
        if len(delays) == count:
            break
    return sorted(delays[WARMUP_SECONDS * TOKENS_PER_SECOND :])


async def generate(store: Store, name: str, first: float, count: int) -> None:
    for n in range(count):
        due = first + n / TOKENS_PER_SECOND
        await asyncio.sleep(due - time.monotonic())
        await store.append(name, {"type": "text-delta", "delta": " word", "due": due})


async def measure(url: str, runs: int, seconds: int) -> dict[str, float]:
    store: Store = Redis() if url.startswith("redis") else Nats() if url.startswith("nats") else Ours()
    names, count = [f"tokens.{uuid.uuid4()}" for _ in range(runs)], (WARMUP_SECONDS + seconds) * TOKENS_PER_SECOND
    await store.open(url, names)
    reading = asyncio.create_task(delays_of(store.follow(names[0]), count))
    began, before = time.monotonic() + 0.2, time.process_time()
    await asyncio.gather(*(generate(store, name, began + n / runs / TOKENS_PER_SECOND, count) for n, name in enumerate(names)))
    await store.flush()
    took, cpu, delays = time.monotonic() - began, time.process_time() - before, await reading
    figures = {"tokens_per_s": runs * count / took, "client_cpu_us_per_token": cpu * 1e6 / (runs * count)}
    return figures | {"p50_ms": delays[len(delays) // 2], "p99_ms": delays[len(delays) * 99 // 100]}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--url", required=True)
    parser.add_argument("--runs", type=int, required=True)
    parser.add_argument("--seconds", type=int, required=True)
    options, _ = parser.parse_known_args()
    print(json.dumps(asyncio.run(measure(options.url, options.runs, options.seconds))))
