"""Keeps the history of one thread in step with its stream. It blocks, so it runs in the caller's thread or a worker, never in a loop.

Every append is conditional on the tail that its record was computed from. Every record has a random `key`. A record that exceeds one
append is stored as `part` records, and counts only if they follow each other without a gap.
"""

from __future__ import annotations

import json
import random
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import aclosing, suppress
from typing import Any, TypeVar

from ...read.events import Event
from ...transport.errors import ConflictError, NotFoundError, TrimmedError, UrsulaError, log
from ...transport.offsets import START, ZERO
from .. import runs
from .compaction import head_of
from .group import Group
from .history import History
from .values import Codec, Json, MissingError, new_key

T = TypeVar("T")

# Escaping can double a part, and an append has up to 16 MiB.
PART_BYTES = 6 << 20
# A new snapshot is due when the records after the last one exceed both its size and this.
SNAPSHOT_AFTER_BYTES = 256 << 10
# A last record up to this size is read again, to notice a stream that was replaced by one with the same offsets.
OVERLAP_BYTES_MAX = 16 << 10
# How often in a row a read or an append can fail because of other processes, without any progress in the stream.
STALLS_MAX = 8
BACKOFF_SECONDS_MAX = 0.2
KINDS = ("checkpoint", "writes", "batch")


def size_of(record: object) -> int:
    return len(json.dumps(record, separators=(",", ":")))


def is_stale(error: UrsulaError) -> bool:
    """Whether the stream is not the one that was read, or no longer has the position."""
    return isinstance(error, TrimmedError) or error.code in ("stream_not_found", "offset_invalid")


class Thread:
    """Its methods need `lock`."""

    def __init__(self, connection: runs.Connection, name: str, id: str | None) -> None:
        self.lock = threading.RLock()
        self.group = Group()
        self.name, self.id = name, id
        self._connection = connection
        self._stream = connection.client.stream(name)
        self._forget()

    def _forget(self) -> None:
        self.history = History()
        self._is_loaded = False
        self._is_cut = False
        """Whether a trim has removed records that no later one replaces."""
        self._tail = START
        self._last: tuple[str, object] | None = None
        """The offset and the key of the last record."""
        self._parts: list[str] = []
        self.labelled: Mapping[str, Any] | None = None
        """The attributes that the current run has checked."""
        self._record_bytes = self._head_bytes = self._bytes_after_head = 0

    @property
    def cached_bytes(self) -> int:
        return self._record_bytes + self.history.blobs.recent_bytes

    # Reading

    def read(self, question: Callable[[History], T], *, needs_all: bool = False) -> T:
        """Answers from the history as it is now on the server."""
        self._refresh(needs_all)
        return self._ask(question)

    def _ask(self, question: Callable[[History], T]) -> T:
        if self.history.omitted is not None:
            with suppress(MissingError):
                return question(self.history)
            self._refresh(needs_all=True)
        try:
            return question(self.history)
        except MissingError as missing:
            raise UrsulaError(f"the stream {self.name} lacks {missing}: another program has changed it") from None

    def _refresh(self, needs_all: bool = False) -> None:
        if needs_all and self.history.omitted is not None:
            self._forget()
        for stalls in range(STALLS_MAX + 1):
            try:
                if not self._is_loaded and not needs_all and stalls < 2:
                    self._load_head()
                if self._read_on():
                    break
            except BaseException as error:
                if not isinstance(error, UrsulaError) or (isinstance(error, NotFoundError) and error.code == "bucket_not_found"):
                    self._forget()
                    raise
                if isinstance(error, NotFoundError):
                    self._forget()
                    break
                if not is_stale(error) or stalls == STALLS_MAX:
                    raise
            self._forget()
        if self._is_cut:
            self._forget()
            message = f"the stream {self.name} was trimmed, and its checkpoints need what is gone: only prune may shorten a thread"
            raise TrimmedError(message, code="offset_gone")
        self._is_loaded = True

    def _load_head(self) -> None:
        snapshot = self._connection.call(self._stream.snapshot())
        if snapshot and isinstance(snapshot.data, dict) and snapshot.data.get("type") == "batch" and "omitted" in snapshot.data:
            self._keep_only(snapshot.data, size_of(snapshot.data))
            self._tail, self._is_loaded = snapshot.next, True

    def _keep_only(self, head: Json, size: int) -> None:
        self.history = History(head["omitted"])
        self.history.apply(head)
        self._record_bytes = self._head_bytes = size
        self._note_id(head)

    def _read_on(self) -> bool:
        """Applies the new records. False if the stream is another one."""

        async def fetch(start: str) -> list[Event]:
            async with aclosing(self._stream.read(start)) as events:
                return [event async for event in events]

        events = self._connection.call(fetch(self._last[0] if self._last else self._tail))
        if self._last and not (events and (events[0].next, key_of(events.pop(0).data)) == (self._tail, self._last[1])):
            return False
        for event in events:
            self._is_cut |= event.after_trim
            self._apply(event.data, size_of(event.data), event.offset, event.next)
        if self._tail == START:
            # A stream that was trimmed completely has no event that tells so.
            self._is_cut = self._connection.call(self._stream.info()).earliest != ZERO
        return True

    def _apply(self, record: Any, size: int, offset: str, end: str) -> None:
        self._tail = end
        self._last = (offset, key_of(record)) if size <= OVERLAP_BYTES_MAX and offset != end else None
        self._record_bytes += size
        self._bytes_after_head += size
        # Other programs may add records of their own, such as notes.
        kind = record.get("type") if key_of(record) else None
        parts, self._parts = self._parts, []
        if kind == "part" and record["number"] in (0, len(parts)):
            self._parts = [*parts[: record["number"]], record["text"]]
            if len(self._parts) == record["count"]:
                text, self._parts = "".join(self._parts), []
                record, size = json.loads(text), len(text)
                kind = record["type"]
        if kind in KINDS:
            if record.get("replaces"):
                self.history, self._is_cut = History(), False
                self._record_bytes = self._head_bytes = size
                self._bytes_after_head = 0
            self.history.apply(record)
            self._note_id(record)
            # Only the console needs them.
            record.pop("messages", None)

    def _note_id(self, record: Json) -> None:
        """A long id is not in the name of its stream. A fork has the records of another thread, so the id must fit the name."""
        if self.id is None and "thread" in record and self.name.endswith(runs.segment(id := json.loads(record["thread"]))):
            self.id = id

    # Writing

    def append(self, build: Callable[[History], Json | None], attributes: Mapping[str, Any]) -> str | None:
        """Stores the record that `build` computes from the whole history before it, and returns its offset.

        `attributes` are those of a new stream.
        """
        if not self._is_loaded:
            self._refresh()
        stalls = conflicts = 0
        while (record := self._ask(build)) is not None:
            offset = self._tail
            try:
                self._store(record, attributes)
                return offset
            except UrsulaError as error:
                if not (isinstance(error, ConflictError) or is_stale(error)) or stalls == STALLS_MAX:
                    raise
            # Without the pause, two processes could interrupt each other's parts for ever.
            time.sleep(random.uniform(0, min(BACKOFF_SECONDS_MAX, 0.001 * conflicts**2)))
            self._refresh()
            stalls, conflicts = stalls + 1 if self._tail == offset else 0, conflicts + 1
        return None

    def _store(self, record: Json, attributes: Mapping[str, Any]) -> None:
        stream = self._connection.client.stream(self.name, attributes=attributes) if self._tail == START else self._stream
        for piece, size in pieces(self._with_id(record)):
            offset = self._tail
            self._apply(piece, size, offset, self._connection.call(stream.append(piece, if_match=offset)))

    def _with_id(self, record: Json) -> Json:
        is_in_name = self.id is None or runs.id_of(runs.segment(self.id)) is not None
        return {**record, "key": new_key(), **({} if is_in_name else {"thread": json.dumps(self.id)})}

    def label(self, attributes: Mapping[str, Any], warned: set[str | None]) -> None:
        """The records are stored, so a failure is a warning, and the next run tries again."""
        if attributes == self.labelled:
            return
        self.labelled = attributes
        try:
            self._connection.call(runs.label(self._stream, attributes))
        except UrsulaError as error:
            if not is_stale(error) and (cause := f"attributes: {error.code}") not in warned:
                warned.add(cause)
                log.warning("the checkpoints of %s are stored, but not its attributes: %s", self.name, error)

    def replace_title(self, outdated: Iterable[str], title: str | None) -> None:
        """Replaces or removes the title, if it is one of the outdated ones."""
        with suppress(NotFoundError):
            present = self._connection.call(self._stream.attributes()).data.get("title")
            if present is not None and present != title and present in outdated:
                self._connection.call(self._stream.update_attributes({"title": title}))

    def publish_if_due(self, codec: Codec, warned: set[str | None]) -> None:
        """Publishes the snapshot at which a new process begins. The records have everything, so a failure costs only time.

        `warned` has the codes of the errors that are in the log.
        """
        if self._bytes_after_head <= max(SNAPSHOT_AFTER_BYTES, self._head_bytes):
            return
        try:
            head = self._with_id(self._ask(lambda history: head_of(history, codec)))
            self._head_bytes = size_of(head)
            if not self._parts:
                self._connection.call(self._stream.publish(head, self._tail))
        except UrsulaError as error:
            if error.code not in ("snapshot_stale", "snapshot_differs") and not is_stale(error) and error.code not in warned:
                warned.add(error.code)
                log.warning("the snapshot of %s was not stored, so a new process reads more of the stream: %s", self.name, error)
        self._bytes_after_head = 0

    def shrink(self, codec: Codec) -> None:
        """Forgets all but the head, if that frees much."""
        if self._record_bytes > 2 * self._head_bytes:
            try:
                head = head_of(self.history, codec)
            except MissingError:
                self._forget()
            else:
                self._keep_only(head, size_of(head))

    # Removing

    def replace(self, build: Callable[[History], Json | None]) -> Json | None:
        """Replaces the thread with a batch that is computed from all of it, and frees the space of the rest. Returns the batch."""
        batch: Json | None = None
        self._refresh(needs_all=True)
        self.check_may_free()

        def replacement(history: History) -> Json | None:
            nonlocal batch
            history.require_all()
            batch = build(history)
            return batch and {**batch, "replaces": True}

        if (offset := self.append(replacement, {})) is not None:
            self._connection.call(self._free(offset))
        return batch

    def check_may_free(self) -> None:
        """Needs the permissions of `_free` and removes no record, so that a refusal comes before the change."""
        if self.history.checkpoints:
            self._connection.call(self._check_may_free())

    async def _check_may_free(self) -> None:
        with suppress(NotFoundError):
            await self._stream.trim(ZERO)
            if await self._stream.snapshots():
                await self._stream.delete_snapshot(ZERO)

    async def _free(self, offset: str) -> None:
        # Another process may have deleted or pruned the thread since.
        with suppress(NotFoundError, TrimmedError):
            await self._stream.trim(offset, lose_state=True)
            for snapshot in await self._stream.snapshots():
                if snapshot.offset <= offset:
                    await self._stream.delete_snapshot(snapshot)

    def delete(self) -> None:
        self._forget()
        try:
            self._connection.call(self._stream.delete())
        except NotFoundError as error:
            if error.code == "bucket_not_found":
                raise


def key_of(record: object) -> object:
    return record.get("key") if isinstance(record, dict) else None


def pieces(record: Json) -> list[tuple[Json, int]]:
    """The messages that store a record, with their sizes."""
    text = json.dumps(record, separators=(",", ":"))
    if len(text) <= 2 * PART_BYTES:
        return [(record, len(text))]
    texts = [text[start : start + PART_BYTES] for start in range(0, len(text), PART_BYTES)]
    parts: list[Json] = [{"type": "part", "key": new_key(), "number": n, "count": len(texts), "text": t} for n, t in enumerate(texts)]
    # A search for a run must find it also where the text is cut.
    parts[0]["runs"] = sorted({inner["run"] for inner in record.get("records", [record]) if "run" in inner})
    return [(part, len(part["text"])) for part in parts]
