"""The reason of a failure, as a report has it."""

from __future__ import annotations

from .options import Retry

REASON_BYTES_MAX = 256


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
