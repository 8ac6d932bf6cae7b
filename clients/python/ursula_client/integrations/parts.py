"""Splits a record that exceeds an append into parts, for the modules of agent frameworks. Pure."""

from __future__ import annotations

from typing import Any

from ..transport.encoding import APPEND_BYTES_MAX

# An append has the brackets of an array, too.
RECORD_BYTES_MAX = APPEND_BYTES_MAX - 2
# In JSON, a character takes up to 6 bytes.
PART_LENGTH = 2 << 20


def split(record: bytes, beside: int = 0) -> list[dict[str, Any]]:
    """The `number`, `count` and `text` of each part of a record in JSON. Empty if an append can hold it `beside` so many bytes."""
    if len(record) + beside <= RECORD_BYTES_MAX:
        return []
    texts = cut(record.decode())
    return [{"number": number, "count": len(texts), "text": text} for number, text in enumerate(texts)]


def cut(text: str) -> list[str]:
    """Pieces of a text, each of which fits into a record."""
    return [text[start : start + PART_LENGTH] for start in range(0, len(text), PART_LENGTH)]
