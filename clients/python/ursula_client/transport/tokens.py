"""The access token of a client: fixed, or from a function. clients/testing/vectors/tokens.json tests what counts as one."""

from __future__ import annotations

import asyncio
import base64
import copy
import inspect
import json
import math
import re
import threading
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import Future

from .retries import Failure
from .single_flight import SingleFlight

Token = str | Callable[[], str] | Callable[[], Awaitable[str]] | None

# RFC 6750, section 2.1.
FORM = re.compile(r"[A-Za-z0-9\-._~+/]+=*")
# A JWT is replaced when this part of its time is left, but not earlier than this before its end.
EARLY_FRACTION = 0.5
EARLY_SECONDS_MAX = 120.0
# The pause after an early fetch that has brought no token with time left. It doubles up to the maximum.
PAUSE_SECONDS_MIN = 2.0
PAUSE_SECONDS_MAX = 300.0


class Tokens:
    """The current token. An empty one stands for requests without a token."""

    def __init__(self, source: Token, timeout: float) -> None:
        self._function = source if callable(source) else None
        self._timeout = timeout
        self._token = None if callable(source) else trim(source or "")
        self._fetching: SingleFlight[str | Failure] = SingleFlight()
        self._refresh_at = math.inf
        self.home: asyncio.AbstractEventLoop | None = None
        """Where an `async` function runs, if not in the event loop of the request."""
        self._pause_seconds = PAUSE_SECONDS_MIN
        if self._token and not (self._token.isascii() and self._token.isprintable()):
            raise ValueError("the token cannot be sent: it has a line break, or another character that is not printable ASCII")

    @property
    def can_renew(self) -> bool:
        return self._function is not None

    def for_other_loop(self) -> Tokens:
        other = copy.copy(self)
        other._fetching = SingleFlight()
        return other

    def forget(self) -> None:
        self._token = None

    async def current(self) -> str | Failure:
        token = self._token
        if token is None:
            return await self._fetching.run(self._fetch)
        if time.monotonic() >= self._refresh_at:
            # Requests go on with the old token, so a function that hangs or fails delays none.
            self._postpone_refresh()
            self._fetching.start(self._fetch)
        return token

    def _plan_refresh(self, token: str) -> None:
        left = seconds_left(token, time.time())
        if left < PAUSE_SECONDS_MIN:
            # The local clock may be wrong, and then no token looks better.
            self._postpone_refresh()
            return
        self._pause_seconds = PAUSE_SECONDS_MIN
        self._refresh_at = time.monotonic() + left - min(left * EARLY_FRACTION, EARLY_SECONDS_MAX)

    def _postpone_refresh(self) -> None:
        self._refresh_at = time.monotonic() + self._pause_seconds
        self._pause_seconds = min(self._pause_seconds * 2, PAUSE_SECONDS_MAX)

    async def _fetch(self) -> str | Failure:
        assert self._function, "a fixed token is never forgotten"
        calling = asyncio.ensure_future(call(self._function, self.home))
        try:
            await asyncio.wait({calling}, timeout=self._timeout)
            if not calling.done() or calling.cancelled():
                return unavailable(f"has not returned within {self._timeout:g} s")
            found = calling.result()
        except Exception as error:
            return unavailable(f"has failed ({error!r})", error)
        finally:
            calling.cancel()
        token = "" if found is None else trim(str(found))
        if token and not FORM.fullmatch(token):
            # The result stays out of the message, because it may contain a secret.
            return unavailable("has returned something that is not a token, such as an error page")
        self._token = token
        self._plan_refresh(token)
        return token


def seconds_left(token: str, now: float) -> float:
    """The time until the `exp` of a JWT. Infinite for any other token."""
    try:
        _, payload, _ = token.split(".")
        claims = json.loads(base64.urlsafe_b64decode(payload + "=="))
        # A token that is issued in the future shows that the local clock is behind.
        return float(claims["exp"] - max(now, claims.get("iat", now)))
    except (ValueError, LookupError, TypeError, OverflowError):
        return math.inf


def trim(token: str) -> str:
    return token.removeprefix("\ufeff").strip()


def unavailable(reason: str, cause: Exception | None = None) -> Failure:
    """The service that issues tokens may come back."""
    return Failure(f"the function for the token {reason}", "later", False, "token_unavailable", cause=cause)


async def call(function: Callable[[], object], home: asyncio.AbstractEventLoop | None) -> object:
    """Calls a function. No `await` precedes that of its coroutine: a cancellation there would cause a `RuntimeWarning`."""
    found = function() if inspect.iscoroutinefunction(function) else await in_thread(function)
    if not inspect.isawaitable(found):
        return found
    if home is None or not home.is_running():
        return await found

    coroutine = found if inspect.iscoroutine(found) else asyncio.wait_for(found, None)
    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(coroutine, home))


async def in_thread(function: Callable[[], object]) -> object:
    """A function that blocks must hold up neither the event loop nor, like a thread of a pool, the end of the program."""
    result: Future[object] = Future()

    def run() -> None:
        if result.set_running_or_notify_cancel():
            try:
                result.set_result(function())
            except StopIteration as error:
                # A future of asyncio cannot carry this exception.
                result.set_exception(RuntimeError(repr(error)))
            except Exception as error:
                result.set_exception(error)

    try:
        threading.Thread(target=run, name="ursula_client token", daemon=True).start()
    except RuntimeError:
        # No thread can start at the end of the program.
        run()

    return await asyncio.wrap_future(result)
