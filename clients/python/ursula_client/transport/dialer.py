"""Opens TCP connections to a host with several addresses, of which some may be silent."""

from __future__ import annotations

import asyncio
import ipaddress
import socket
import time
from typing import Any, NamedTuple

NEXT_ADDRESS_SECONDS = 0.25


class Endpoint(NamedTuple):
    family: int
    address: tuple[Any, ...]


class Dialer:
    """Prefers the address that has worked last. Those that have failed come at the end, the latest failure last."""

    def __init__(self, host: str, port: int) -> None:
        self._host = host
        self._port = port
        self._working: Endpoint | None = None
        self._failed_at: dict[Endpoint, float] = {}

    def avoid(self, endpoint: Endpoint) -> None:
        self._failed_at[endpoint] = time.monotonic()

    async def dial(self) -> tuple[socket.socket, Endpoint]:
        endpoints = await resolve(self._host, self._port)
        if len(endpoints) == 1:
            self._failed_at = {}
            return await connect(endpoints[0]), endpoints[0]
        failed_at = {endpoint: self._failed_at.get(endpoint, 0.0) for endpoint in endpoints}
        self._failed_at = failed_at
        endpoints.sort(key=lambda endpoint: (failed_at[endpoint], endpoint != self._working))
        connected, working = await self._connect_to_any(endpoints)
        self._working = working
        for endpoint in endpoints[: endpoints.index(working)]:
            self.avoid(endpoint)
        return connected, working

    async def _connect_to_any(self, endpoints: list[Endpoint]) -> tuple[socket.socket, Endpoint]:
        untried = list(endpoints)
        attempts: dict[asyncio.Task[socket.socket], Endpoint] = {}
        failure = OSError(f"{self._host} has no address")
        try:
            while untried or attempts:
                if untried:
                    endpoint = untried.pop(0)
                    attempts[asyncio.create_task(connect(endpoint))] = endpoint
                seconds = NEXT_ADDRESS_SECONDS if untried else None
                done, _ = await asyncio.wait(attempts, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
                for attempt in done:
                    endpoint = attempts.pop(attempt)
                    try:
                        return attempt.result(), endpoint
                    except OSError as error:
                        failure = error
            raise failure
        finally:
            for attempt in attempts:
                attempt.cancel()
                attempt.add_done_callback(discard)


async def resolve(host: str, port: int) -> list[Endpoint]:
    try:
        family = socket.AF_INET6 if ipaddress.ip_address(host).version == 6 else socket.AF_INET
        return [Endpoint(family, (host, port))]
    except ValueError:
        pass
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except RuntimeError:
        # At the end of the program there are no threads to look up the host, so this one does.
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return [Endpoint(family, address) for family, _, _, _, address in found]


async def connect(endpoint: Endpoint) -> socket.socket:
    attempt = socket.socket(endpoint.family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        attempt.setblocking(False)
        await asyncio.get_running_loop().sock_connect(attempt, endpoint.address)
    except BaseException:
        attempt.close()
        raise
    return attempt


def discard(attempt: asyncio.Task[socket.socket]) -> None:
    """Closes a connection that was established too late."""
    if not attempt.cancelled() and not attempt.exception():
        attempt.result().close()
