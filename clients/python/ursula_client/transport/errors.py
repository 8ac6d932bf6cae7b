"""Exceptions of this package, and its log."""

from __future__ import annotations

import copy
import logging
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager
from functools import cached_property
from typing import TypeVar

T = TypeVar("T")

log = logging.getLogger("ursula_client")


class UrsulaError(Exception):
    """A request failed, or a message was not stored.

    `code` is an error code of the server, which docs/reference/errors.md explains, or one of REFERENCE.md.
    None if the server did not answer.
    """

    def __init__(
        self,
        message: str,
        *,
        code: str | None = None,
        status: int | None = None,
        headers: Mapping[str, str] | None = None,
        may_be_applied: bool = False,
        forks: Iterable[str] = (),
    ) -> None:
        super().__init__(message)
        self.message = message
        self.code = code
        self.status = status
        self.headers: Mapping[str, str] = headers or {}
        self.may_be_applied = may_be_applied
        """Whether the change may have been applied in spite of the error."""
        self.forks = list(forks)
        """Those that have prevented an erasure, as `bucket/stream`."""

    def again(self, message: str | None = None) -> UrsulaError:
        """A copy to raise in another call, because a traceback belongs to one."""
        error = type(self)(
            message or self.message,
            code=self.code,
            status=self.status,
            headers=self.headers,
            may_be_applied=self.may_be_applied,
            forks=self.forks,
        )
        error.__cause__ = self.__cause__
        return error


class UnavailableError(UrsulaError):
    """The server did not answer, or could not serve the request, for the whole time of retries."""


class NotFoundError(UrsulaError):
    """The stream, bucket, snapshot, subscription or erasure does not exist."""


class TrimmedError(UrsulaError):
    """The stream does not have this position any more. `earliest` is where it begins."""

    @property
    def earliest(self) -> str | None:
        return self.headers.get("stream-earliest-offset")


class ClosedError(UrsulaError):
    """The stream is closed, so nothing can be appended."""


class ConflictError(UrsulaError):
    """The condition `if_match` does not hold. `tail` is where the stream ends, `etag` that of the snapshot that is there."""

    @cached_property
    def tail(self) -> str:
        return self.headers.get("stream-next-offset", "")

    @property
    def etag(self) -> str | None:
        return self.headers.get("etag")


class FencedError(UrsulaError):
    """Another writer with the same name has taken over, or the lease of the writer has ended."""


class HasForksError(UrsulaError):
    """Forks inherit the content of the streams to erase. `forks` has up to 100 of those that the token may read or erase."""


class TooLargeError(UrsulaError):
    """The message or snapshot is larger than the server accepts."""


class UnsupportedError(UnavailableError):
    """The cluster cannot do this until its feature level has risen."""


KINDS: dict[str, type[UrsulaError]] = {
    "SUBSCRIPTION_NOT_FOUND": NotFoundError,
    "attributes_mismatch": ConflictError,
    "body_too_large": TooLargeError,
    "bucket_not_found": NotFoundError,
    "deleted_stream_not_found": NotFoundError,
    "erasure_not_found": NotFoundError,
    "fork_source_not_found": NotFoundError,
    "offset_gone": TrimmedError,
    "offset_mismatch": ConflictError,
    "producer_epoch_stale": FencedError,
    "snapshot_mismatch": ConflictError,
    "snapshot_not_found": NotFoundError,
    "state_not_found": NotFoundError,
    "stream_closed": ClosedError,
    "stream_gone": NotFoundError,
    "stream_has_forks": HasForksError,
    "stream_not_found": NotFoundError,
}


def foreign(status: int) -> UrsulaError:
    return UrsulaError(f"the response {status} does not come from an Ursula server: check the URL", code="foreign_response", status=status)


def malformed(reason: str) -> UrsulaError:
    return UrsulaError(f"the response of the server is malformed: {reason}", code="malformed_response")


@contextmanager
def parsing(what: str) -> Iterator[None]:
    """Turns the errors of code that takes a response apart into one of this package."""
    try:
        yield
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        raise malformed(f"cannot read the {what} ({type(error).__name__}: {str(error)[:200]})") from error


def result_of(future: Future[T]) -> T:
    """Waits in a thread for the outcome of work in another one. Raises a copy of an `UrsulaError`.

    The future and its task keep the original. With the caller's frames in its traceback, it would keep all their variables alive, and
    Python might end without writing the buffers of their files.
    """
    error = future.exception()
    if isinstance(error, UrsulaError):
        raise _copy_with_history(error)

    return future.result()


def _copy_with_history(error: UrsulaError) -> UrsulaError:
    copied = copy.copy(error)
    copied.__cause__ = error.__cause__
    copied.__context__ = error.__context__
    copied.__suppress_context__ = error.__suppress_context__
    return copied.with_traceback(error.__traceback__)
