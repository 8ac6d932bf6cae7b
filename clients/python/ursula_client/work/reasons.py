"""The reasons of failures: their text, and whether the gateways take them. Sends nothing."""

from __future__ import annotations

import math
import time

from .options import Retry

REASON_BYTES_MAX = 256
# After a refusal, reports have no reasons for so long.
REFUSED_SECONDS = 300


class ReasonSupport:
    """A gateway of 0.4.0 refuses a whole request that has a reason. One address can lead to gateways of both kinds."""

    def __init__(self) -> None:
        self._refused_at = -math.inf

    @property
    def is_likely(self) -> bool:
        return time.monotonic() >= self._refused_at + REFUSED_SECONDS

    def note_refused(self) -> None:
        self._refused_at = time.monotonic()


def reason_of(error: Exception) -> str | None:
    text = error.reason if isinstance(error, Retry) else describe(error)

    # A subclass of `Retry` may use this name for something else.
    if not isinstance(text, str) or not text:
        return None

    encoded = text[:REASON_BYTES_MAX].encode(errors="replace")
    return encoded[:REASON_BYTES_MAX].decode(errors="ignore")


def describe(error: Exception) -> str:
    name = type(error).__name__
    try:
        message = str(error)
    except Exception:
        return name

    return f"{name}: {message}" if message else name
