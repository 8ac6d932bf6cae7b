"""Event streams of the server, over as many connections as it takes."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import closing

from . import retries
from .connection import Interrupted, Lost
from .errors import foreign
from .hedging.heartbeats import SILENCE_SECONDS, Heartbeats
from .http import Response
from .media import media_type
from .session import Attempts, Session
from .sse import Parser, ServerEvent

# Between planned disconnects, if the server names no time.
RECONNECT_MS = 150
# An event stream that was open for so long has worked, even without events: proxies close idle connections.
WORKING_SECONDS = 1.0
HEADERS = {"accept": "text/event-stream"}
FORM_HEADERS = {**HEADERS, "content-type": "application/x-www-form-urlencoded"}


async def connections(
    session: Session, attempts: Attempts, target: Callable[[], str], form: bytes = b"", on_hint: Callable[[str], None] | None = None
) -> AsyncGenerator[list[ServerEvent], None]:
    """Events as they arrive. `target` leads to the next event when a connection has ended.

    Args:
        form: parameters that are too long for a URL.
        on_hint: gets the advice of the server for people, possibly many times.

    Raises:
        UrsulaError: if the server refuses to go on, or answers with something else.
    """
    with closing(Heartbeats(session.hedging, session.http)) as heartbeats:
        while True:
            response = await connect(session, attempts, target, form, heartbeats.mode)
            heartbeats.note_connected(response)
            parser, failure, came = Parser(), None, False
            opened_at = time.monotonic()
            has_bytes = False
            try:
                if media_type(response.headers.get("content-type", "")) != "text/event-stream":
                    raise foreign(response.status)

                attempts.connected()
                async for piece in response.pieces():
                    has_bytes = True
                    received = parser.feed(piece)
                    heartbeats.note_bytes(parser.heartbeat_ms)
                    if parser.hint and on_hint:
                        on_hint(parser.hint)
                    if received:
                        came = True
                        attempts.succeeded()
                        if received[-1].event == "error":
                            failure = retries.reported(received.pop().data)
                        yield received
                    if parser.heartbeat_ms is not None:
                        heartbeats.watch()
            except Interrupted:
                attempts.succeeded()
                continue
            except Lost as error:
                failure = retries.lost(f"the event stream broke off ({error})")
            finally:
                heartbeats.stop()
                response.close()
            if has_bytes and time.monotonic() - opened_at >= WORKING_SECONDS:
                attempts.succeeded()
            if failure or not came:
                await attempts.failed(failure or retries.lost("the event stream ended at once"))
            else:
                # Other readers come back at the same time, for example when a server stops.
                await asyncio.sleep(random.random() * (parser.retry_ms or RECONNECT_MS) / 1000)


async def connect(session: Session, attempts: Attempts, target: Callable[[], str], form: bytes, mode: str) -> Response:
    method, headers = ("POST", FORM_HEADERS) if form else ("GET", HEADERS)
    while True:
        seconds = attempts.read_timeout(SILENCE_SECONDS)
        response = await session.attempt(method, f"{target()}&heartbeat={mode}", headers, form, seconds)
        if isinstance(response, Response):
            return response
        await attempts.failed(response, is_live=True)
