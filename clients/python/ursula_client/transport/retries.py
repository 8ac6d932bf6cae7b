"""The outcome of an attempt, and what follows a failed one. Pure: clients/testing/vectors/retries.json tests it."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

from .advice import in_own_words
from .errors import KINDS, UnavailableError, UnsupportedError, UrsulaError, foreign, parsing

PAUSE_MIN_MS = 100
PAUSE_MAX_MS = 5000
# A load balancer that has picked a dead gateway probably picks another one next.
QUICK_RETRIES = 3
# Among thousands of runs, some are sent to the dead gateway many times in a row.
QUICK_RETRIES_MAX = 12


@dataclass(slots=True)
class Answer:
    """A complete response."""

    status: int
    headers: Mapping[str, str]
    body: bytes
    code: str | None = None
    """That of an expected error."""
    has_copy: bool = False

    def header(self, name: str) -> str:
        """A header that Ursula always sends in this response."""
        if name not in self.headers:
            raise foreign(self.status)
        return self.headers[name]

    def json(self) -> Any:
        with parsing("response"):
            return json.loads(self.body)


@dataclass(slots=True)
class Failure:
    """A failed attempt, with the advice of the server about retries."""

    message: str
    retry: Literal["no", "later", "if_idempotent"]
    may_be_applied: bool
    code: str | None = None
    status: int | None = None
    headers: Mapping[str, str] | None = None
    wait_ms: int = 0
    cause: Exception | None = None
    forks: tuple[str, ...] = ()
    has_copy: bool = False
    """Whether the request was also sent on another connection, where it may be applied."""
    is_timeout: bool = False
    namesake: str = ""
    """Of a missing stream: `BUCKET/NAME` of the one that the program may have meant."""

    @property
    def is_broken_path(self) -> bool:
        """Whether the connection broke, or that of a proxy to the gateway."""
        return self.code is None and self.retry == "if_idempotent" and self.status in (None, 502)

    @property
    def is_unavailable(self) -> bool:
        """Whether this gateway cannot serve the request, but another one may."""
        return self.status == 503 and self.code in (None, "unavailable")

    @property
    def may_follow_copy(self) -> bool:
        """Whether the cause of a refusal can begin between two copies of a request, of which a proxy shows only the last."""
        return self.code == "token_expired" or (self.status is not None and self.retry == "later")

    @property
    def is_turned_away(self) -> bool:
        """Whether the attempt has ended before the server could recognise a repeated append."""
        return self.retry != "no" or self.status == 401 or self.code == "forbidden"

    def error(self, may_be_applied: bool) -> UrsulaError:
        """The exception for the caller. An earlier attempt may have been applied, too."""
        temporary = UnsupportedError if self.code == "upgrade_pending" else UnavailableError
        kind = temporary if self.retry != "no" else KINDS.get(self.code or "", UrsulaError)
        message = self.message + ("; it may have been applied, so check before you repeat it" if may_be_applied else "")
        error = kind(message, code=self.code, status=self.status, headers=self.headers, may_be_applied=may_be_applied, forks=self.forks)
        error.__cause__ = self.cause
        return error


@dataclass(slots=True)
class Verdict:
    then: Literal["retry", "renew", "fail"]
    wait_ms: int = 0


@dataclass(slots=True)
class Backoff:
    """The pauses after failures in a row."""

    unavailable_retries: int = 0
    quick_retries: int = 0
    retries: int = 0
    """Those with growing pauses."""

    def next_ms(self, failure: Failure, random: float, is_live: bool = False, others_succeed: bool = False) -> float:
        quick_ms = PAUSE_MIN_MS * (0.25 + random / 2)
        unavailable_max = QUICK_RETRIES_MAX if others_succeed else 1
        if is_live and failure.is_unavailable and self.unavailable_retries < unavailable_max:
            # Its `Retry-After` holds only for the gateway that the reader leaves.
            self.unavailable_retries += 1
            return quick_ms
        quick_max = QUICK_RETRIES_MAX if failure.status == 502 else QUICK_RETRIES
        if failure.is_broken_path and self.quick_retries < quick_max:
            self.quick_retries += 1
            return max(failure.wait_ms, quick_ms)
        pause_ms = backoff_ms(self.retries, random)
        self.retries += 1
        return max(failure.wait_ms, pause_ms)


def lost(reason: str) -> Failure:
    """The connection ended before the whole response."""
    return Failure(reason, "if_idempotent", True)


def unreachable(reason: str) -> Failure:
    """There was no connection, so nothing was sent."""
    return Failure(reason, "later", False)


def refused(status: int, headers: Mapping[str, str], body: bytes, sent_bytes: int = 0) -> Failure:
    """An error response of the server, or of a proxy in front of it."""
    if 300 <= status < 400 and "location" in headers:
        return redirected(status, headers)

    wait_ms = (number_in(headers, "retry-after") or 0) * 1000
    try:
        return of_server(json.loads(body)["error"], status, headers, wait_ms)
    except (ValueError, LookupError, TypeError):
        message = f"the response {status} does not come from an Ursula server: check the URL"
        if status in (502, 503, 504):
            message = f"a proxy has reached no gateway, and answers with {status}"
        elif status == 413:
            message = f"a proxy refuses a request of {sent_bytes} bytes with 413: raise the body limit of the proxy"
        elif status in (414, 431):
            message = f"the request is too long for a proxy, which answers with {status}: raise its limit for URLs and headers"
        retry: Literal["no", "later", "if_idempotent"]
        # A proxy refuses with 429 what it does not pass on. After another error it may have done so.
        retry = "later" if status == 429 else "if_idempotent" if status >= 500 or status == 408 else "no"
        return Failure(message, retry, retry == "if_idempotent", None, status, headers, wait_ms)


def redirected(status: int, headers: Mapping[str, str]) -> Failure:
    """A redirect, which is not followed. 303 says that the request was handled."""
    # A query can contain secrets, such as the state of a login.
    address = headers["location"].partition("?")[0]
    message = f"the request was redirected with status {status} to {address}: check the URL"
    return Failure(message, "no", status == 303, None, status, headers)


def number_in(headers: Mapping[str, str], name: str) -> int | None:
    text = headers.get(name, "")
    return int(text) if text.isascii() and text.isdigit() else None


def of_server(error: Mapping[str, Any], status: int, headers: Mapping[str, str], wait_ms: int) -> Failure:
    """The member `error` of a response or of a line."""
    code = str(error["code"])
    advice = error["retry"]
    forks = tuple(map(str, error.get("forks", ())))
    namesake = str(error.get("namesake", ""))
    message = f"{in_own_words(code, str(error['message']))} ({code})"
    if advice in ("no", "later", "if_idempotent"):
        return Failure(message, advice, advice == "if_idempotent", code, status, headers, wait_ms, forks=forks, namesake=namesake)
    # Advice of a later version.
    return Failure(message, "no", True, code, status, headers)


def reported(body: str) -> Failure:
    """An error in an event stream, which has no status of its own."""
    failure = refused(0, {}, body.encode())
    failure.status = 401 if (failure.code or "").startswith("token_") else None
    return failure


def judge(failure: Failure, repeatable: bool, renewable: bool) -> Verdict:
    """What to do, if a second copy of the request has no effect, and if there can be a new token."""
    if failure.status == 401 and renewable:
        return Verdict("renew")
    if failure.retry == "later" or (failure.retry == "if_idempotent" and repeatable):
        return Verdict("retry", failure.wait_ms)
    return Verdict("fail")


def backoff_ms(retries: int, random: float) -> float:
    """The time before the next attempt, after so many retries, with a random number from 0 to 1."""
    longest = min(PAUSE_MIN_MS << min(retries, 10), PAUSE_MAX_MS)
    return longest * (1 + random) / 2
