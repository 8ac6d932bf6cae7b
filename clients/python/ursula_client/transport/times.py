"""Times and durations, as programs and the server write them. Pure."""

from __future__ import annotations

import math
import re
import sys
from datetime import datetime, timedelta, timezone


def parse_time(text: str) -> datetime:
    # Python 3.10 knows no `Z`, and only fractions of three or six digits.
    if sys.version_info < (3, 11):
        text = re.sub(r"\.(\d+)", lambda fraction: f".{fraction[1][:6]:0<6}", text)

    return datetime.fromisoformat(text.upper().replace("Z", "+00:00"))


def from_text(text: str | None) -> datetime | None:
    return parse_time(text) if text else None


def to_text(time: datetime) -> str:
    return time.astimezone(timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")


def to_ms(time: datetime) -> int:
    return (time - datetime(1970, 1, 1, tzinfo=timezone.utc)) // timedelta(milliseconds=1)


def seconds_of(name: str, time: float | timedelta) -> float:
    if isinstance(time, timedelta):
        return time.total_seconds()
    if isinstance(time, bool) or not isinstance(time, (int, float)):
        raise TypeError(f"{name} is a number of seconds or a timedelta, not {type(time).__name__}")
    if not math.isfinite(time):
        raise ValueError(f"{name} cannot be {time}")
    return time
