"""The history of one thread, computed from the records of its stream. Its coroutines run in the library's event loop.

Every record has a random `key`. A record that exceeds one append is stored as `part` records.
"""

from __future__ import annotations

import itertools
import json
from collections.abc import Mapping
from typing import Any

from ...aio_stream import AsyncStream
from ...read.events import Event
from ...transport.errors import TrimmedError
from .. import runs
from ..conditional_log import ConditionalLog
from ..parts import Joiner
from .history import History
from .values import Json

# A last record up to this size is read again.
OVERLAP_BYTES_MAX = 16 << 10
# A thread that others keep pruning can outdate each snapshot, so further attempts read its records.
SNAPSHOT_ATTEMPTS_MAX = 2
KINDS = ("checkpoint", "writes", "batch")


class Records(ConditionalLog):
    def __init__(self, stream: AsyncStream, thread_id: str | None) -> None:
        self.thread_id = thread_id
        super().__init__(stream)

    def forget(self) -> None:
        super().forget()
        self.history = History()
        self.joiner = Joiner()
        self.is_loaded = False
        self.labelled: Mapping[str, Any] | None = None
        """The attributes that the current run has checked."""
        self.bytes = self.head_bytes = self.bytes_after_head = 0

    async def refresh(self, needs_all: bool) -> None:
        """Catches up. A new process begins at the snapshot, unless it needs all."""
        attempts = itertools.count()

        async def read() -> None:
            if next(attempts) < SNAPSHOT_ATTEMPTS_MAX and not self.is_loaded and not needs_all:
                await self._load_head()
            await self.read_on()

        if needs_all and self.history.omitted is not None:
            self.forget()
        await self.catch_up(read)

        if self.is_cut:
            self.forget()
            advice = "only prune may shorten a thread"
            message = f"the stream {self.stream.name} was trimmed, and its checkpoints need what is gone: {advice}"
            raise TrimmedError(message, code="offset_gone")
        self.is_loaded = True

    def keep_only(self, head: Json) -> None:
        self.history = History(head["omitted"])
        self.history.apply(head)
        self.bytes = self.head_bytes = size_of(head)
        self._note_id(head)

    async def _load_head(self) -> None:
        snapshot = await self.stream.snapshot()
        if snapshot and isinstance(snapshot.data, dict) and snapshot.data.get("type") == "batch" and "omitted" in snapshot.data:
            self.forget()
            self.keep_only(snapshot.data)
            self.tail = snapshot.next
            self.is_loaded = True

    def _is_same(self, known: Event, found: Event) -> bool:
        return key_of(known.data) == key_of(found.data)

    def _apply(self, event: Event) -> None:
        record, size = event.data, size_of(event.data)
        self._last = event if size <= OVERLAP_BYTES_MAX and event.offset != event.next else None
        self.bytes += size
        self.bytes_after_head += size

        if kind_of(record) == "part":
            if (text := self.joiner.add(record)) is None:
                return
            record, size = json.loads(text), len(text)
        self.joiner.interrupt()
        if kind_of(record) not in KINDS:
            return

        if record.get("replaces"):
            self.history, self.is_cut = History(), False
            self.bytes = self.head_bytes = size
            self.bytes_after_head = 0
        self.history.apply(record)
        self._note_id(record)
        # Only the console needs them.
        record.pop("messages", None)

    def _note_id(self, record: Json) -> None:
        """A long id is not in the name of its stream. A fork has the records of another thread, so the id must fit the name."""
        if self.thread_id is None and "thread" in record and self.stream.name.endswith(runs.segment(id := json.loads(record["thread"]))):
            self.thread_id = id


def size_of(record: object) -> int:
    return len(json.dumps(record, separators=(",", ":")))


def key_of(record: object) -> object:
    return record.get("key") if isinstance(record, dict) else None


def kind_of(record: Any) -> object:
    """Other programs may add records of their own, such as notes, which have no key."""
    return record.get("type") if key_of(record) else None
