"""Requests with retries and tokens. Everything that a client sends passes here."""

from __future__ import annotations

import asyncio
import copy
import json
import math
import random
import ssl
from collections.abc import Callable, Collection, Coroutine, Mapping
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from time import monotonic
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote

from . import retries
from .address import Address
from .cancellation import shield_cleanup
from .connection import Lost, TimedOut, Transfer
from .errors import NotFoundError, foreign, log
from .hedging.long_poll import is_long_poll, long_poll
from .hedging.policy import Policy, allowance, is_event_stream, is_repeatable
from .hedging.request import HedgedRequest
from .http import Http, Response
from .media import media_type
from .pool import ProxyRefused, Unreachable, Untrusted
from .retries import Answer, Backoff, Failure
from .single_flight import SingleFlight
from .tokens import Token, Tokens
from .waking import Pause, waking

if TYPE_CHECKING:
    from typing_extensions import Self

RETRY_SECONDS = 300.0
# The default for a writer whose run is marked as failed if it gives up.
RUN_RETRY_SECONDS = 600.0
# Whether the current task works for the module of an agent framework, whose run fails if a request gives up.
IS_IN_RUN = ContextVar("ursula_is_in_run", default=False)
# Whether the current task begins a live reader, which waits for a server that is down.
IS_LIVE = ContextVar("ursula_is_live", default=False)
# While nothing has ever listened at an address, it is probably wrong. A live reader only warns after this time.
FIRST_CONTACT_SECONDS = 5.0
# A success within this time shows that some gateway works.
RECENT_SUCCESS_SECONDS = 1.0
# A read of old history can be slow, so it gets more time after its timeout.
SLOW_READ_EXTRA_FACTOR = 3
# Shorter disturbances are not worth a line in the log.
SILENT_RETRIES = 4
# The time for which the same line is not repeated.
WARN_SECONDS = 10.0


class Attempts:
    """The retries of one request. Also used by readers, whose responses can break at any time."""

    def __init__(
        self, session: Session, method: str = "GET", repeatable: bool = True, is_of_run: bool = False, is_live: bool = False
    ) -> None:
        self.is_of_run = is_of_run or IS_IN_RUN.get()
        self._is_starting = is_live or IS_LIVE.get()
        """Whether this is a live reader that has not had a success yet."""
        self._is_persistent = False
        self._warns_at = monotonic() + FIRST_CONTACT_SECONDS if self._is_starting else math.inf
        self._session, self._repeatable = session, repeatable
        self._changes = method not in ("GET", "HEAD")
        self._backoff: Backoff | None = None
        self._since = 0.0
        """When the first failure without a success after it happened."""
        self._wakes = 0
        self._is_new_token = False
        self._may_be_applied = False
        self._is_in_flight = False
        self._may_hide_copy = False
        self._has_timed_out = False

    @property
    def may_be_applied(self) -> bool:
        """Whether an attempt without a clear response may have changed something."""
        return self._may_be_applied or self._is_in_flight

    def read_timeout(self, seconds: float) -> float:
        """The timeout of the next attempt of a GET that usually has `seconds`."""
        if not self._has_timed_out:
            return seconds
        return seconds + min(SLOW_READ_EXTRA_FACTOR * seconds, self._session.retry_seconds)

    def aside(self) -> Attempts:
        """For a request between two attempts, whose errors say whether this one may be applied."""
        other = Attempts(self._session, is_of_run=self.is_of_run)
        other._may_be_applied = self.may_be_applied
        return other

    def begin(self) -> None:
        """An attempt begins. The one before is still in flight if it was cancelled."""
        self._may_be_applied |= self._is_in_flight
        self._is_in_flight = self._changes

    def connected(self) -> None:
        """An event stream has begun, so the address is right. From now on, a live reader outlasts any outage."""
        self._is_persistent |= self._is_starting
        self._is_starting = False

    def succeeded(self) -> None:
        self._backoff = None
        self._has_timed_out = self._is_new_token = self._is_starting = False

    def reset(self) -> None:
        """The attempts of the next request follow."""
        self._may_be_applied = self._is_in_flight = self._may_hide_copy = False
        if self._backoff or self._is_new_token:
            self.succeeded()

    def continue_with_rest(self, is_unknown: bool) -> None:
        """The first records of an append are stored, and the next attempts are for the others."""
        self._may_be_applied |= is_unknown
        self._is_in_flight = False
        self.succeeded()

    def end(self, failure: Failure) -> None:
        """An attempt has ended without success."""
        self._may_be_applied |= (failure.may_be_applied or failure.has_copy) and self._changes
        self._is_in_flight = False

    async def append_failed(self, failure: Failure) -> None:
        """Like `failed`, and considers that a proxy may have stored the append before it got the refusal."""
        # While the address is unknown, the failure is that of the question for it.
        self._may_hide_copy |= self._changes and self._session.address.is_known and failure.may_follow_copy
        await self.failed(failure)

    async def failed(self, failure: Failure, is_live: bool = False) -> None:
        """Returns when the request should be sent again.

        Raises:
            UrsulaError: if it should not.
        """
        session = self._session
        self.end(failure)
        self._has_timed_out |= failure.is_timeout
        verdict = retries.judge(failure, self._repeatable, session.tokens.can_renew and not self._is_new_token)
        self._is_new_token = verdict.then == "renew"
        if verdict.then == "renew":
            session.tokens.forget()
            return

        now, wakes = monotonic(), waking.count()
        # Time asleep is not time trying.
        if self._backoff is None or wakes != self._wakes:
            self._backoff, self._since, self._wakes = Backoff(), now, wakes

        others_succeed = now - session.succeeded_at < RECENT_SUCCESS_SECONDS
        wait = self._backoff.next_ms(failure, random.random(), is_live, others_succeed) / 1000
        patience = self._patience(failure)
        if verdict.then == "fail" or now + wait > self._since + patience:
            hides_copy = self._may_hide_copy and failure.is_turned_away
            raise failure.error(self._may_be_applied or hides_copy)

        if not self._is_starting and self._backoff.retries == SILENT_RETRIES:
            limit = "without a time limit" if self._is_persistent else f"for up to {patience:g} s"
            session.warn(f"{failure.message}; trying again {limit}")
        elif self._is_starting and now + wait >= self._warns_at:
            # The warning comes in time, and does not change the pause.
            await Pause().wait(self._warns_at - now)
            wait -= monotonic() - now
            self._warns_at = math.inf
            session.warn(f"a reader waits for {session.base_url} for up to {patience:g} s: {failure.message}")

        if wakes == waking.count():
            await Pause().wait(wait)

    def _patience(self, failure: Failure) -> float:
        if self._is_persistent:
            return math.inf

        session = self._session
        patience = session.run_retry_seconds if self.is_of_run else session.retry_seconds
        may_be_wrong_address = not session.has_answered and failure.status is None and not failure.may_be_applied
        return min(patience, FIRST_CONTACT_SECONDS) if may_be_wrong_address and not self._is_starting else patience


class Session:
    """What the requests of one client share."""

    def __init__(
        self,
        base_url: str,
        bucket: str | None,
        token: Token,
        tls: ssl.SSLContext | str | None,
        proxy: str | None,
        retry_seconds: float | None,
        timeout: float,
        before_start: Callable[[], None],
    ) -> None:
        self.http = Http(base_url, tls, proxy)
        self.address = Address(base_url, bucket)
        self.tokens = Tokens(token, timeout)
        self.base_url = base_url.rstrip("/")
        self.retry_seconds = RETRY_SECONDS if retry_seconds is None else retry_seconds
        self.run_retry_seconds = RUN_RETRY_SECONDS if retry_seconds is None else retry_seconds
        self.timeout = timeout
        self.has_answered = False
        self.succeeded_at = -math.inf
        self._warned = "", 0.0
        """The last warning about retries, and its time."""
        self._before_start = before_start
        self.start_in_own_loop: Callable[[Coroutine[Any, Any, None]], None] | None = None
        """Set by the client for threads, whose callers have no event loop."""
        self._reset()

    def _reset(self) -> None:
        """Sets the state that belongs to one event loop."""
        self.hedging = Policy()
        self._background: Self | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._resolving: SingleFlight[Failure | None] = SingleFlight()

    @property
    def has_own_loop(self) -> bool:
        return self.start_in_own_loop is not None

    def for_other_loop(self, start: Callable[[Coroutine[Any, Any, None]], None]) -> Self:
        """A session with the same settings and tokens for the event loop in which `start` runs coroutines."""
        other = copy.copy(self)
        other.http, other.address = self.http.without_connections(), copy.copy(self.address)
        other.start_in_own_loop = start
        other._reset()
        return other

    def in_background(self, start: Callable[[Coroutine[Any, Any, None]], None]) -> Self:
        """The session for requests that must go on while the program blocks its event loop."""
        if self.has_own_loop:
            return self
        home = None
        with suppress(RuntimeError):
            home = asyncio.get_running_loop()
        if self._background is None:
            self._background = self.for_other_loop(start)
            self._background.tokens = self.tokens.for_other_loop()
        self._background.tokens.home = home
        return self._background

    def close(self) -> None:
        """Closes idle connections, each in its own event loop."""
        self.http.close()
        if background := self._background:
            background.start(background._close())

    async def _close(self) -> None:
        self.close()

    def start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None] | None:
        """Runs something in the background. Returns its task, if that is in the event loop of the program."""
        self._before_start()
        if self.start_in_own_loop:
            self.start_in_own_loop(work)
            return None
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def warn(self, line: str) -> None:
        """Hundreds of writers and readers can have the same trouble."""
        last, at = self._warned
        if line != last or monotonic() > at + WARN_SECONDS:
            self._warned = line, monotonic()
            log.warning("%s", line)

    async def attempt(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes = b"", seconds: float | None = None
    ) -> Response | Failure:
        """Sends a request once. Returns the head of a response that counts as a success."""
        if failure := await self._resolve():
            return failure
        target = self.address.root + self.address.in_server(target)
        path = target.partition("?")[0]
        if method in ("GET", "HEAD") and path.endswith("/state") and "/__ds/" not in path and (failure := await self._exists(path)):
            return failure
        response = await self._send(method, target, headers, body, seconds)
        if isinstance(response, Response):
            # The stream may be gone by now. Only a state names its fold in the response to a read.
            marker = "stream-fold" if method == "GET" else "stream-fold-version"
            if method in ("GET", "HEAD") and marker in response.headers and "/__ds/" not in path:
                response.close()
                return Failure("the stream does not exist (stream_not_found)", "no", False, "stream_not_found", 404)
        elif method == "HEAD" and response.code is None and response.status is not None:
            # The reason is in the body, which only another request has.
            reason = await self._send("GET", f"{target}?offset=now", headers)
            if isinstance(reason, Failure):
                return reason
            reason.close()
            return retries.unreachable(f"the response to HEAD was {response.status}")
        return response

    async def _exists(self, path: str) -> Failure | None:
        """A read of a missing stream `NAME/state` is answered with the state of `NAME`. Its snapshots have no such second meaning."""
        response = await self._send("GET", f"{path}/snapshot?list", {})
        if isinstance(response, Response):
            response.close()
            return None
        return None if response.code == "snapshot_not_found" else response

    async def _resolve(self) -> Failure | None:
        if self.address.is_known:
            return None
        return await self._resolving.run(lambda: self.address.resolve(lambda target: self._send("GET", target, {})))

    async def path_in_server(self, target: str) -> str:
        """What the server calls a target, for a header that names it."""
        attempts = Attempts(self)
        while failure := await self._resolve():
            await attempts.failed(failure)
        return self.address.in_server(target)

    async def _send(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes = b"", seconds: float | None = None
    ) -> Response | Failure:
        if "authorization" not in headers:
            token = await self.tokens.current()
            if isinstance(token, Failure):
                return token
            headers = {**headers, "authorization": f"Bearer {token}"} if token else headers
        seconds = seconds or self.timeout
        send = partial(self._transmit, method, target, headers, body, seconds)
        self.hedging.note_request()
        extra_seconds = allowance(method, target, headers, body)
        if extra_seconds is None:
            if is_long_poll(method, target):
                return await long_poll(self.hedging, send)
            return await send(Transfer(is_repeatable=is_repeatable(method, target)))
        return await HedgedRequest(self.hedging, self.http, send, extra_seconds, method == "PUT").run(seconds)

    async def _transmit(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes, seconds: float, transfer: Transfer
    ) -> Response | Failure:
        """Sends an original or a copy. Only a successful read counts as answered before the end of its body."""
        try:
            response = await self.http.send(method, target, headers, body, seconds, transfer)
            self.has_answered = True
            is_foreign_success = response.status < 300 and is_foreign(method, target.removeprefix(self.address.root), response)
            is_read = method == "GET" or is_event_stream(headers)
            if response.status >= 300 or not (is_read or is_foreign_success):
                await response.read()
            transfer.latency = monotonic() - transfer.sent_at
            if response.status >= 300:
                failure = retries.refused(response.status, response.headers, await response.read(), len(body))
                if failure.is_broken_path or failure.is_unavailable:
                    self.http.fail_over(transfer)
                if failure.code == "stream_not_found":
                    in_server = target.removeprefix(self.address.root)
                    failure.message = missing_stream(method, self.address, in_server, failure.namesake)
                return failure
        except Unreachable as error:
            return retries.unreachable(f"cannot connect to {self.base_url} ({error})")
        except Untrusted as error:
            return Failure(f"cannot connect to {self.base_url}: {error}", "no", False)
        except ProxyRefused as error:
            return Failure(f"cannot connect to {self.base_url}: {error}", "no", False, "proxy_refused")
        except Lost as error:
            if not transfer.is_aborted:
                self.http.fail_over(transfer)
            failure = retries.lost(f"no complete response from {self.base_url} ({error})")
            failure.is_timeout = isinstance(error, TimedOut)
            return failure
        if is_foreign_success:
            response.close()
            # A proxy may have replaced the response of the server.
            return Failure(foreign(response.status).message, "no", True, "foreign_response", response.status, response.headers)
        self.succeeded_at = transfer.sent_at + transfer.latency
        return response

    async def ask(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
        *,
        expected: Collection[str] = (),
        attempts: Attempts | None = None,
    ) -> Answer:
        """Sends a request until there is a response, and reads all of it. Errors with an `expected` code are answers.

        Raises:
            UrsulaError: if the server refuses the request, or another attempt would not be safe or take too long.
        """
        attempts = attempts or Attempts(self, method)
        with shield_cleanup():
            while True:
                attempts.begin()
                seconds = attempts.read_timeout(self.timeout) if method == "GET" else None
                outcome = await self.exchange(method, target, headers or {}, body, seconds)
                if isinstance(outcome, Answer):
                    return outcome
                if outcome.code in expected and outcome.status is not None:
                    return Answer(outcome.status, outcome.headers or {}, b"", outcome.code)
                await attempts.failed(outcome)

    async def exchange(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes, seconds: float | None = None
    ) -> Answer | Failure:
        """Sends a request once, and reads all of the response."""
        response = await self.attempt(method, target, headers, body, seconds)
        if isinstance(response, Failure):
            return response
        try:
            return Answer(response.status, response.headers, await response.read(), None, response.has_copy)
        except Lost as error:
            return retries.lost(f"no complete response from {self.base_url} ({error})")

    def explain_missing(self, target: str) -> str:
        """The message for an append that has found no stream."""
        return missing_stream("POST", self.address, self.address.in_server(target))

    async def delete(self, target: str, headers: Mapping[str, str] | None = None) -> None:
        """Deletes something. It counts as deleted if it is missing after an attempt whose response was lost."""
        try:
            answer = await self.ask("DELETE", target, headers)
        except NotFoundError as error:
            if error.may_be_applied:
                return
            raise
        if answer.status != 204:
            raise foreign(answer.status)


def missing_stream(method: str, address: Address, target: str, namesake: str = "") -> str:
    """The server advises a PUT, which this client sends by itself."""
    path = unquote(target.partition("?")[0]).replace("/__ds/timers/", "/", 1).replace("/__ds/attributes/", "/", 1)
    advice = ""
    if namesake:
        bucket, _, name = namesake.partition("/")
        options = f"pass bucket={json.dumps(bucket)} to the client, and call stream({json.dumps(name, ensure_ascii=False)})"
        advice = f", but the bucket {bucket} has one with the rest of that name: {options}"
    elif method == "GET" and path.startswith("/default/") and not address.has_chosen_bucket:
        advice = "; the client looked in the bucket default, and its option bucket= chooses another"

    return f"the stream at {path} does not exist{advice} (stream_not_found)"


def is_foreign(method: str, target: str, response: Response) -> bool:
    """Whether a success has none of the forms that Ursula uses, like the page that a web server has for every path."""
    in_bucket = target.partition("?")[0].removeprefix("/").partition("/")[2]
    is_of_timers = in_bucket.startswith("__ds/timers/")
    if method == "PUT" and is_of_timers:
        return response.headers.get("content-length", "0") != "0" or "content-type" in response.headers
    if (method in ("POST", "DELETE") and is_of_timers) or (method == "PATCH" and in_bucket.startswith("__ds/attributes/")):
        return response.status != 204

    if response.status == 204 or not response.headers.keys().isdisjoint(
        ("stream-next-offset", "stream-snapshot-offset", "stream-has-more")
    ):
        return False
    return media_type(response.headers.get("content-type", "")) not in ("application/json", "application/x-ndjson", "text/event-stream")
