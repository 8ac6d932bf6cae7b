"""The load on Ursula: for each run a writer and a reader of the Python library, and a plain EventSource."""

import asyncio
import contextlib
import http.client
import itertools
import json
import logging
import time

from ursula_client import AsyncUrsula
from ursula_client.transport.sse import Parser

from .tokens import Arrivals


def use_library(address: str, streams: list[str], arrivals: Arrivals) -> None:
    """Each writer and reader has its own client, so that a slow run cannot delay others in a shared request."""

    async def write(name: str) -> None:
        client = AsyncUrsula(f"http://{address}", proxy="")
        async with client.stream(name).writer() as writer:
            for token in itertools.count():
                await asyncio.sleep(arrivals.due(token) - time.monotonic())
                await writer.append({"token": token})

    async def read(run: int, name: str) -> None:
        client = AsyncUrsula(f"http://{address}", proxy="")
        async for event in client.stream(name).follow():
            arrivals.record(run, event.data["token"])
        raise EOFError(f"the reader of {name} has ended")

    async def run_all() -> None:
        readers = [read(run, name) for run, name in enumerate(streams)]
        writers = [write(name) for name in streams]
        await asyncio.gather(*readers, *writers)

    asyncio.run(run_all())


class EventSource:
    """Reads like a browser: it has no timeout, resumes when a connection ends, and gives up unless it gets 200."""

    def __init__(self, address: str, stream: str, run: int, arrivals: Arrivals) -> None:
        self._address = address
        self._path = f"/v1/stream/{stream}?offset=-1&live=sse"
        self._run = run
        self._arrivals = arrivals
        self._headers = {"Accept": "text/event-stream"}
        self._retry_ms = 3000

    def follow(self) -> None:
        while True:
            connection = http.client.HTTPConnection(self._address)
            with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
                connection.request("GET", self._path, headers=self._headers)
                response = connection.getresponse()
                if response.status != 200:
                    logging.info("the EventSource of run %d gives up after %d", self._run, response.status)
                    self._arrivals.has_given_up = True
                    return
                self._read(response)
            time.sleep(self._retry_ms / 1000)

    def _read(self, response: http.client.HTTPResponse) -> None:
        parser = Parser()
        while part := response.read1():
            for event in parser.feed(part):
                if event.id:
                    self._headers["Last-Event-ID"] = event.id
                if event.event == "data":
                    for message in json.loads(event.data):
                        self._arrivals.record(self._run, message["token"])
            if parser.retry_ms is not None:
                self._retry_ms = parser.retry_ms
