"""Streams that were trimmed beyond their last received message. In doubt it reports a gap; it never hides one."""

from __future__ import annotations

from typing import TypedDict

# Gaps that a token lists.
LISTED_MAX = 64
# Streams in each collection of a reader.
STREAMS_MAX = 100_000


class OpenGaps(TypedDict):
    """The gaps that no message has followed yet, as a token has them."""

    listed: list[tuple[str, str]]
    """Streams, and where their gaps end."""
    unlisted: str
    """Unless it is empty, any stream may have a gap that ends at this offset or before it."""


class Gaps:
    def __init__(self, stored: OpenGaps | None) -> None:
        self._listed = dict(stored["listed"]) if stored else {}
        self._unlisted = stored["unlisted"] if stored else ""
        # No gap ends after this offset.
        self._highest = max([self._unlisted, *self._listed.values()])
        # Streams that have no unlisted gap.
        self._settled: set[str] = set()
        # Events share this value until the gaps change.
        self.stored = stored

    def open(self, stream: str, end: str) -> None:
        # A reader that is behind can learn of a later trim first.
        self._listed[stream] = max(end, self._listed.get(stream, ""))
        self._highest = max(end, self._highest)
        if len(self._listed) > STREAMS_MAX:
            self._unlisted = self._highest
            self._listed.clear()
            self._settled.clear()
        self._store()

    def close(self, stream: str) -> str:
        """Forgets the gap of a stream. Returns its last possible end, or an empty text if there was none."""
        end = self._listed.pop(stream, "")
        if end:
            self._store()
        if not self._unlisted or stream in self._settled:
            return end
        if len(self._settled) >= STREAMS_MAX:
            self._settled.clear()
        self._settled.add(stream)
        return max(end, self._unlisted)

    def _store(self) -> None:
        if len(self._listed) > LISTED_MAX:
            self.stored = OpenGaps(listed=[], unlisted=self._highest)
        elif self._listed or self._unlisted:
            self.stored = OpenGaps(listed=list(self._listed.items()), unlisted=self._unlisted)
        else:
            self.stored = None
