"""What a scenario works with: a bucket of its own, the subscription `jobs`, a relay, and workers of one library."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import time
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from faulty_proxy import Message

from .api import CLOCK_ALLOWANCE_SECONDS, send, sign, status_of
from .program import COMMANDS, Call, Handler, Worker
from .relay import Relay
from .waiting import same, until

SUBSCRIPTION = "/__ds/subscriptions/jobs"
# A lease that is neither renewed nor lost while a scenario waits, so that neither hides a fault.
LONG_LEASE_MS = 300_000
SHORT_LEASE_MS = 6000
LEASE_MS_MIN = 1000
HOUR_MS = 3_600_000
TRACE_LINES_MAX = 60

Body = Callable[["World"], Awaitable[None]]


@dataclass(frozen=True)
class Scenario:
    name: str
    body: Body
    # `stream` and `whole` are the kinds of leases.
    variant: str = "stream"
    libraries: tuple[str, ...] = tuple(COMMANDS)
    has_tokens: bool = False


SCENARIOS: list[Scenario] = []


def scenario(*variants: str, **options: Any) -> Callable[[Body], None]:
    """Registers a function once for each variant."""

    def register(body: Body) -> None:
        topic = body.__module__.rpartition(".")[2]
        for variant in variants or ["stream"]:
            SCENARIOS.append(Scenario(f"{topic}.{body.__name__}[{variant}]", body, variant, **options))

    return register


class World(contextlib.AsyncExitStack):
    """Requests of the scenario go to the server directly, and those of workers through the relay."""

    def __init__(self, server: str, bucket: str, library: str, variant: str, token_file: Path | None) -> None:
        super().__init__()
        self.server = server
        self.bucket = bucket
        self.library = library
        self.variant = variant
        self.token_file = token_file
        self.began = time.monotonic()
        self.trace: deque[str] = deque(maxlen=TRACE_LINES_MAX)
        self.relay = Relay(server, self.note)
        self.workers: list[Worker] = []
        self.streams: set[str] = set()
        self.settings: dict[str, Any] = {}

    async def __aenter__(self) -> World:
        await self.request("PUT", "")
        listener = await self.relay.listen()
        self.callback(listener.close)
        self.relay_url = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        return self

    def note(self, text: str) -> None:
        short = re.sub(r"'(token|wake_id)': '[^']*'(, )?|0{16}_0{12}|/__ds/subscriptions", "", text)
        self.trace.append(f"{time.monotonic() - self.began:7.2f} {short[:500]}")

    # Streams and the subscription

    async def attempt(self, method: str, path: str, body: Any = None) -> Message:
        token = sign(3600, "create", "delete", "manage") if self.token_file else None
        return await send(self.server, method, f"/{self.bucket}{path}", body, token)

    async def request(self, method: str, path: str, body: Any = None) -> Message:
        response = await self.attempt(method, path, body)
        assert status_of(response) < 300, f"{method} {path}: {response.start} {response.body!r}"
        return response

    async def append(self, stream: str, *events: Any) -> str | None:
        """Returns the offset after the events."""
        method = "POST" if stream in self.streams else "PUT"
        self.streams.add(stream)
        self.note(f"{stream} gets {events}")
        response = await self.request(method, f"/{stream}", events)
        return response.get("stream-next-offset")

    async def close(self, stream: str) -> None:
        response = await send(self.server, "POST", f"/{self.bucket}/{stream}", closes=True)
        same("the status of a close", status_of(response), 204)

    async def backlog(self, count: int) -> None:
        """Appends the number N to each stream `jobs/N`."""
        for number in range(count):
            await self.append(f"jobs/{number}", number)

    async def read(self, stream: str) -> list[Any]:
        response = await self.request("GET", f"/{stream}?offset=-1")
        return list(json.loads(response.body))

    async def subscribe(self, lease_ms: int = LONG_LEASE_MS, max_attempts: int | None = 1) -> None:
        """By default a single attempt makes a dead letter, so that no wrong blame goes unnoticed."""
        await self.request("PUT", "/wakes")
        await self.request("PUT", "/dead")
        self.settings = {"type": "pull-wake", "pattern": "jobs/*", "wake_stream": "wakes", "lease_ttl_ms": lease_ms}
        self.settings["dead_letter"] = {"stream": "dead"}
        if max_attempts:
            self.settings["dead_letter"]["max_attempts"] = max_attempts
        if self.variant != "whole":
            self.settings["leases"] = "stream"
        await self.request("PUT", SUBSCRIPTION, self.settings)

    async def end_pauses(self) -> None:
        await self.request("PUT", SUBSCRIPTION, self.settings)

    async def description(self) -> Any:
        response = await self.request("GET", f"{SUBSCRIPTION}?pending_only=true")
        return json.loads(response.body)

    async def link(self, stream: str, field: str) -> Any:
        """A field from the description of a stream with work."""
        description = await self.description()
        return next((link.get(field) for link in description["streams"] if link["path"] == stream), None)

    async def drained(self, *dead: Any) -> None:
        """Waits until no stream has work, and compares the dead letters. Each progress renews the patience."""
        known: object = None

        async def has_changed() -> bool:
            nonlocal known
            before = known
            description = await self.description()
            known = {link["path"]: link["acked_offset"] for link in description["streams"]}, bool(description.get("has_backlog"))
            return known != before

        while known != ({}, False):
            await until("all events to be acknowledged", has_changed)

        letters = [letter["data"] for letter in await self.read("dead")]
        same("dead letters", sorted(letters, key=str), sorted(dead, key=str))

    async def revoke(self, stream: str) -> None:
        """Ends a lease without the knowledge of its worker, and without an attempt."""
        claim = self.relay.claim_of(stream)
        body = {"wake_id": claim["wake_id"], "generation": claim["generation"], "stopped": True}
        self.note(f"the lease of {stream} is revoked")
        response = await send(self.server, "POST", f"/{self.bucket}{SUBSCRIPTION}/release", body, claim["token"])
        same("the status of a release", status_of(response), 204)

    # Workers

    async def worker(self, handler: Handler | None = None, via: str = "", library: str = "", **options: Any) -> Worker:
        """Starts a program. `via` replaces the URL of the relay."""
        number = len(self.workers) + 1
        worker = Worker(library or self.library, handler, lambda text: self.note(f"worker {number} {text}"))
        if self.token_file:
            options["token_file"] = str(self.token_file)
        await worker.start({"url": f"{via or self.relay_url}/{self.bucket}", "subscription": "jobs", **options})
        self.workers.append(worker)
        self.push_async_callback(worker.kill)
        return worker

    async def crash(self, worker: Worker, stream: str) -> None:
        """Kills a worker, and lets a short lease expire in place of its long one. A starved worker would lose a short lease too early."""
        await worker.kill()
        await self.revoke(stream)

        await self.request("PATCH", SUBSCRIPTION, {"lease_ttl_ms": LEASE_MS_MIN})
        await self.request("POST", f"{SUBSCRIPTION}/claim", {"worker": "crashed", "pending_only": True})
        # A lease keeps the time with which it began.
        await self.request("PATCH", SUBSCRIPTION, {"lease_ttl_ms": self.settings["lease_ttl_ms"]})

    async def rest(self, *dead: Any) -> list[Any]:
        """Lets a new worker handle what is left, and returns its events."""
        worker = await self.worker(Call.succeed)
        await self.drained(*dead)
        await worker.kill()
        return worker.events()

    async def call(self, name: str, settings: dict[str, Any] | None = None) -> str | None:
        """Calls a method of the subscription in the library, and returns its error."""
        worker = await self.worker(call=name, settings=settings or {})
        return await worker.error()

    async def renewals(self, count: int) -> None:
        """Waits for further successful renewals. Four of them take longer than a lease lasts."""
        goal = len(self.relay.seen("/(renew|ack)$", 200)) + count
        await until(f"{count} renewals", lambda: len(self.relay.seen("/(renew|ack)$", 200)) >= goal)

    def issue_token(self, seconds: float) -> str:
        """Replaces the result of the token function with a token that expires after this time."""
        assert self.token_file
        token = sign(seconds)
        draft = self.token_file.with_suffix(".new")
        draft.write_text(token)
        draft.replace(self.token_file)
        return token

    def issue_short_tokens(self, accepted_seconds: float) -> None:
        """From now on, the server accepts each result of the token function for at most this time."""

        async def rotate() -> None:
            while True:
                self.issue_token(accepted_seconds - CLOCK_ALLOWANCE_SECONDS)
                await asyncio.sleep(0.5)

        self.callback(asyncio.create_task(rotate()).cancel)
