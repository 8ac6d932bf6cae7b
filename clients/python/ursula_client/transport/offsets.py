"""What the library knows about the form of an offset: `CHECK` and `INCARNATION` in 12 and 4 digits, `_`, and the bytes before it.

The check identifies the stream that stored those bytes, so it changes at the fork point of a fork. Offsets of another form are opaque.
"""

from __future__ import annotations

START = "-1"
NOW = "now"
# Where every stream begins, also if its beginning was trimmed.
ZERO = "0000000000000000_0000000000000000"
CHECK_DIGITS = 12
NO_CHECK = ZERO[:CHECK_DIGITS]


def without_check(offset: str) -> str:
    """An offset that sorts by its position, whichever check the server would give it."""
    return NO_CHECK + offset[CHECK_DIGITS:] if len(offset) == len(ZERO) else offset


def incarnation(offset: str) -> str:
    """A restore changes this number, and so does a new stream with the same name, unless it is a fork."""
    return without_check(offset).partition("_")[0]


def are_comparable(one: str, other: str) -> bool:
    """Whether two offsets can be of one incarnation of a stream."""
    if ZERO in (one, other) or "_" not in one or "_" not in other:
        return True
    return incarnation(one) == incarnation(other)


def have_same_check(one: str, other: str) -> bool:
    """Also true if one of them has no check to compare."""
    if ZERO in (one, other) or not len(one) == len(other) == len(ZERO):
        return True
    return one[:CHECK_DIGITS] == other[:CHECK_DIGITS]


def is_start(offset: str) -> bool:
    """Whether no byte lies before an offset."""
    return offset.rpartition("_")[2].strip("0") == ""
