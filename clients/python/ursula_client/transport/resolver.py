"""Orders the addresses of a host, of which some may be silent. aiohttp tries them in this order."""

from __future__ import annotations

import asyncio
import socket
import time

from aiohttp.abc import AbstractResolver, ResolveResult

from .connection import OPENING, Endpoint


class Resolver(AbstractResolver):
    """Prefers the address that has worked last. Those that have failed come at the end, the latest failure last."""

    def __init__(self) -> None:
        self._working: Endpoint | None = None
        self._failed_at: dict[Endpoint, float] = {}

    def avoid(self, endpoint: Endpoint) -> None:
        if endpoint in self._failed_at:
            self._failed_at[endpoint] = time.monotonic()

    def note_connected(self, first_choice: Endpoint | None, working: Endpoint) -> None:
        self._working = working
        if first_choice and first_choice != working:
            self.avoid(first_choice)

    async def resolve(self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_UNSPEC) -> list[ResolveResult]:
        endpoints = await look_up(host, port)
        failed_at = self._failed_at = {endpoint: self._failed_at.get(endpoint, 0.0) for endpoint in endpoints}
        endpoints.sort(key=lambda endpoint: (failed_at[endpoint], endpoint != self._working))

        # If the handshake stays silent, the copy of the request avoids this address.
        OPENING.get().endpoint = endpoints[0]
        return [ResolveResult(hostname=host, host=address, port=port, family=family, proto=0, flags=0) for address, port in endpoints]

    async def close(self) -> None:
        """It holds nothing."""


async def look_up(host: str, port: int) -> list[Endpoint]:
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except RuntimeError:
        # At the end of the program there are no threads to look up the host, so this one does.
        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return [(str(address[0]), int(address[1])) for *_, address in found]
