"""Describes a serialised value as edits of an earlier one, and rebuilds it from a chain of edits. Pure.

Edits work on bytes, so they know no types, and a value that was changed in place is as right as one that grew.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from itertools import accumulate

# A part of a value: where it begins in the base, or `NEW` for the next bytes of the delta itself, and its length.
Edit = Sequence[int]
NEW = -1

PROBE_BYTES = 32
# Each probe can scan the whole base. What is left after the last one counts as new.
PROBES_MAX = 256
# Shorter matches are what any two messages have in common. Copying them would make the value slow to rebuild.
MATCH_BYTES_MIN = 256
# The same for a match out of order, such as the second copy of a list.
REPEAT_BYTES_MIN = 4096


def diff(base: bytes, value: bytes) -> tuple[list[Edit], bytes]:
    """The edits that turn the base into the value, and the new bytes that they need."""
    edits: list[Edit] = []
    new: list[bytes] = []
    done = probe = cursor = 0
    for _ in range(PROBES_MAX):
        if probe + PROBE_BYTES > len(value):
            break
        match = find(base, cursor, value, done, probe, MATCH_BYTES_MIN)
        if match is None and cursor and len(value) - done >= REPEAT_BYTES_MIN:
            match = find(base, 0, value, done, probe, REPEAT_BYTES_MIN)
        if match is None:
            probe += PROBE_BYTES + (probe - done) // 4
            continue
        source, start, length = match
        if start > done:
            edits.append([NEW, start - done])
            new.append(value[done:start])
        edits.append([source, length])
        done = probe = start + length
        cursor = source + length
    if done < len(value):
        edits.append([NEW, len(value) - done])
        new.append(value[done:])
    return edits, b"".join(new)


def find(base: bytes, cursor: int, value: bytes, done: int, probe: int, length_min: int) -> tuple[int, int, int] | None:
    """A match around `probe`: its start in the base (from `cursor`), its start in the value (from `done`), and its length."""
    found = base.find(value[probe : probe + PROBE_BYTES], cursor)
    if found < 0:
        return None
    before = shared(base, found, value, probe, min(found - cursor, probe - done), backwards=True)
    length = before + shared(base, found, value, probe, min(len(base) - found, len(value) - probe), backwards=False)
    return (found - before, probe - before, length) if length >= length_min else None


def shared(base: bytes, at_base: int, value: bytes, at_value: int, limit: int, *, backwards: bool) -> int:
    """How many bytes are equal from two positions on. A binary search, so that the bytes are compared in C."""
    view, low, high = memoryview(value), 0, limit
    while low < high:
        middle = (low + high + 1) // 2
        first, last = (-middle, -low) if backwards else (low, middle)
        if base.startswith(view[at_value + first : at_value + last], at_base + first):
            low = middle
        else:
            high = middle - 1
    return low


def rebuild(size: int, chain: Iterable[tuple[Sequence[Edit], bytes]]) -> bytes:
    """A value from its delta, that of its base, and so on. It builds none of the bases, and takes no more of the chain than it needs."""
    value = bytearray(size)
    # What is still missing: the position in the value, the position in the current link of the chain, and the length.
    wanted = [(0, 0, size)] if size else []
    for edits, new in chain:
        starts = [0, *accumulate(length for _, length in edits)]
        new_starts = [0, *accumulate(length if source == NEW else 0 for source, length in edits)]
        in_base = []
        for target, start, length in wanted:
            index = bisect_right(starts, start) - 1
            while length:
                source, skipped = edits[index][0], start - starts[index]
                count = min(length, starts[index + 1] - start)
                if source == NEW:
                    first = new_starts[index] + skipped
                    value[target : target + count] = new[first : first + count]
                else:
                    in_base.append((target, source + skipped, count))
                target, start, length, index = target + count, start + count, length - count, index + 1
        if not (wanted := in_base):
            break
    if wanted or len(value) != size:
        raise ValueError("a stored value does not fit its base")
    return bytes(value)
