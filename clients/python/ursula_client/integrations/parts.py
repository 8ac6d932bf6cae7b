"""Splits a record that exceeds an append into parts, and joins them, for the modules of agent frameworks. Pure."""

from __future__ import annotations

from typing import Any

from ..transport.encoding import APPEND_BYTES_MAX

# An append has the brackets of an array, too.
RECORD_BYTES_MAX = APPEND_BYTES_MAX - 2
# In JSON, a character takes up to 6 bytes.
PART_LENGTH = 2 << 20


def split(record: bytes, beside: int = 0) -> list[dict[str, Any]]:
    """The `number`, `count` and `text` of each part of a record in JSON.

    `beside` is the size in bytes of the other data in the append. The list is empty if the record and that data fit into one append.
    """
    if len(record) + beside <= RECORD_BYTES_MAX:
        return []
    texts = cut(record.decode())
    return [{"number": number, "count": len(texts), "text": text} for number, text in enumerate(texts)]


def cut(text: str) -> list[str]:
    """Pieces of a text, each of which fits into a record."""
    return [text[start : start + PART_LENGTH] for start in range(0, len(text), PART_LENGTH)]


class Joiner:
    """Joins parts that count only if they follow each other without a gap."""

    def __init__(self) -> None:
        self.texts: list[str] = []
        """Those of a record whose last part has not come yet."""

    def add(self, part: dict[str, Any]) -> str | None:
        """Returns the JSON of the record that the part completes."""
        earlier, self.texts = self.texts, []
        if part.get("number") not in (0, len(earlier)):
            return None

        texts = [*earlier[: part["number"]], part["text"]]
        if len(texts) == part["count"]:
            return "".join(texts)

        self.texts = texts
        return None

    def interrupt(self) -> None:
        self.texts = []
