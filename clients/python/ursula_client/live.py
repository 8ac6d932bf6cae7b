"""Event streams of the server, over as many connections as it takes."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import AsyncGenerator, Callable

from . import retries
from .errors import UnsupportedError
from .events import media_type
from .filters import has_more
from .http import Lost, Response
from .session import Attempts, Session
from .sse import Parser, ServerEvent

# Servers send a comment every 15 seconds while nothing happens.
SILENCE_SECONDS = 45.0
# Between planned disconnects, if the server names no time.
RECONNECT_MS = 150
# An event stream that was open for so long has worked, even without events: proxies close idle connections.
WORKING_SECONDS = 1.0


async def connections(
    session: Session, attempts: Attempts, target: Callable[[], str], is_filtered: bool
) -> AsyncGenerator[list[ServerEvent], None]:
    """Events as they arrive. `target` leads to the next event when a connection has ended.

    Raises:
        UrsulaError: if the server refuses to go on.
        UnsupportedError: if it answers with something else, or ignores the filter.
    """
    while True:
        response = await session.attempt("GET", target(), {"accept": "text/event-stream"}, seconds=SILENCE_SECONDS)
        if not isinstance(response, Response):
            await attempts.failed(response)
            continue
        parser, failure, came = Parser(), None, False
        opened_at = time.monotonic()
        has_bytes = False
        try:
            if media_type(response.headers.get("content-type", "")) != "text/event-stream":
                raise UnsupportedError("the server does not offer this as an event stream")
            if is_filtered:
                has_more(response.headers)
            async for piece in response.pieces():
                has_bytes = True
                received = parser.feed(piece)
                if not received:
                    continue
                came = True
                attempts.succeeded()
                if received[-1].event == "error":
                    failure = retries.reported(received.pop().data)
                yield received
        except Lost as error:
            failure = retries.lost(f"the event stream broke off ({error})")
        finally:
            response.close()
        if has_bytes and time.monotonic() - opened_at >= WORKING_SECONDS:
            attempts.succeeded()
        if failure or not came:
            await attempts.failed(failure or retries.lost("the event stream ended at once"))
        else:
            # Other readers come back at the same time, for example when a server stops.
            await asyncio.sleep(random.random() * (parser.retry_ms or RECONNECT_MS) / 1000)
