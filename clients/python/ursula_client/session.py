"""Requests with retries and tokens. Everything that a client sends passes here."""

from __future__ import annotations

import asyncio
import inspect
import logging
import random
import ssl
from collections.abc import Awaitable, Callable, Collection, Coroutine, Mapping
from dataclasses import dataclass
from typing import Any

from . import retries
from .http import Http, Lost, Response, Unreachable, Untrusted
from .retries import Failure

Token = str | Callable[[], str] | Callable[[], Awaitable[str]] | None

# While nothing has ever listened at an address, it is probably wrong.
FIRST_CONTACT_SECONDS = 5.0
# Shorter disturbances are not worth a line in the log.
SILENT_RETRIES = 4

log = logging.getLogger("ursula_client")


@dataclass(slots=True)
class Answer:
    """A complete response."""

    status: int
    headers: Mapping[str, str]
    body: bytes
    code: str | None = None
    """That of an expected error."""


class Attempts:
    """The retries of one request. Also used by readers, whose responses can break at any time."""

    def __init__(self, session: Session, method: str = "GET", repeatable: bool = True) -> None:
        self._session, self._repeatable = session, repeatable
        self._changes = method not in ("GET", "HEAD")
        self._retries = 0
        self._since: float | None = None
        """When the first failure without a success after it happened."""
        self._is_new_token = False
        self._may_be_applied = False

    def succeeded(self) -> None:
        self._retries, self._since, self._is_new_token = 0, None, False

    async def failed(self, failure: Failure) -> None:
        """Returns when the request should be sent again.

        Raises:
            UrsulaError: if it should not.
        """
        session, now = self._session, asyncio.get_running_loop().time()
        self._may_be_applied |= failure.may_be_applied and self._changes
        verdict = retries.judge(failure, self._repeatable, session.can_renew and not self._is_new_token)
        if verdict.then == "renew":
            self._is_new_token = True
            session.forget_token()
            return
        wait = max(verdict.wait_ms, retries.backoff_ms(self._retries, random.random())) / 1000
        self._since = self._since if self._since is not None else now
        patience = session.retry_seconds
        if not session.has_answered and failure.status is None and not failure.may_be_applied:
            patience = min(patience, FIRST_CONTACT_SECONDS)
        if verdict.then == "fail" or now + wait > self._since + patience:
            raise failure.error(self._may_be_applied)
        self._retries += 1
        if self._retries == SILENT_RETRIES:
            log.warning("%s; trying again for up to %g s", failure.message, patience)
        await asyncio.sleep(wait)


class Session:
    """What the requests of one client share."""

    def __init__(self, base_url: str, token: Token, tls: ssl.SSLContext | str | None, retry_seconds: float, timeout: float) -> None:
        self.http = Http(base_url, tls)
        self.base_url = base_url.rstrip("/")
        self.retry_seconds = retry_seconds
        self.timeout = timeout
        self.has_answered = False
        self._tasks: set[asyncio.Task[None]] = set()
        self._source = token
        self._token: str | None = None

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Runs something in the background. The client for threads replaces this."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    @property
    def can_renew(self) -> bool:
        return callable(self._source)

    def forget_token(self) -> None:
        self._token = None

    async def _authorization(self) -> dict[str, str]:
        if self._token is None and self._source is not None:
            self._token = await call(self._source) if callable(self._source) else self._source
        return {"authorization": f"Bearer {self._token.strip()}"} if self._token else {}

    async def attempt(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes = b"", seconds: float | None = None
    ) -> Response | Failure:
        """Sends a request once. Returns the head of a response that counts as a success."""
        try:
            if "authorization" not in headers:
                headers = {**headers, **await self._authorization()}
        except Exception as error:
            # The service that issues tokens may come back.
            failure = retries.unreachable(f"the function for the token has failed ({error!r})")
            failure.cause = error
            return failure
        try:
            response = await self.http.send(method, target, headers, body, seconds or self.timeout)
            self.has_answered = True
            if response.status < 300:
                return response
            body = await response.read()
            if method == "HEAD":
                # The reason is in the body, which only another request has.
                return await self.attempt("GET", f"{target}?offset=now", headers)
            return retries.refused(response.status, response.headers, body)
        except Unreachable as error:
            return retries.unreachable(f"cannot connect to {self.base_url} ({error})")
        except Untrusted as error:
            return Failure(f"cannot connect to {self.base_url}: {error}", "no", False)
        except Lost as error:
            return retries.lost(f"no complete response from {self.base_url} ({error})")

    async def ask(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
        *,
        repeatable: bool = True,
        expected: Collection[str] = (),
    ) -> Answer:
        """Sends a request until there is a response, and reads all of it. Errors with an `expected` code are answers.

        Raises:
            UrsulaError: if the server refuses the request, or another attempt would not be safe or take too long.
        """
        attempts = Attempts(self, method, repeatable)
        while True:
            response = await self.attempt(method, target, headers or {}, body)
            if isinstance(response, Response):
                try:
                    return Answer(response.status, response.headers, await response.read())
                except Lost as error:
                    response = retries.lost(f"no complete response from {self.base_url} ({error})")
            if response.code in expected and response.status is not None:
                return Answer(response.status, response.headers or {}, b"", response.code)
            await attempts.failed(response)


async def call(source: Callable[[], str] | Callable[[], Awaitable[str]]) -> str:
    """Calls a function that returns a token. One that waits must not stop everything else."""
    found = source() if inspect.iscoroutinefunction(source) else await asyncio.to_thread(source)
    return await found if inspect.isawaitable(found) else str(found)
