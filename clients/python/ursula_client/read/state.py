"""Compares states. Pure: clients/testing/vectors/state.json tests it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from ..transport.encoding import MISSING


@dataclass(slots=True)
class Change:
    """A difference between two states."""

    path: tuple[str | int, ...]
    """The keys and indexes that lead to the value; empty if the whole state differs."""
    before: Any
    """The earlier value, or MISSING if it was added."""
    after: Any
    """The later value, or MISSING if it was removed."""


def compare(before: Any, after: Any, path: tuple[str | int, ...] = ()) -> list[Change]:
    """The changes between two states, sorted by path. Only dictionaries and lists are entered."""
    keys: list[Any]
    if isinstance(before, dict) and isinstance(after, dict):
        keys = sorted({*before, *after}, key=str)
        pairs = [(key, before.get(key, MISSING), after.get(key, MISSING)) for key in keys]
    elif isinstance(before, list) and isinstance(after, list):
        length = max(len(before), len(after))
        pairs = [(at, *(side[at] if at < len(side) else MISSING for side in (before, after))) for at in range(length)]
    else:
        # True equals 1 in Python, but not in JSON.
        is_same = before == after and isinstance(before, bool) == isinstance(after, bool)
        return [] if is_same else [Change(path, before, after)]
    return [change for key, old, new in pairs for change in compare(old, new, (*path, key))]
