"""Reads, writes and shortens one thread. It blocks, so it runs in the caller's thread or a worker, never in an event loop."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Coroutine, Iterable, Mapping
from contextlib import suppress
from typing import Any, TypeVar

from ...transport.errors import NotFoundError, TrimmedError, UrsulaError, log
from ...transport.offsets import START, ZERO
from .. import parts, runs
from ..conditional_log import is_stale
from .compaction import head_of
from .group import Group
from .history import History
from .records import Records, size_of
from .values import Codec, Json, MissingError, new_key

T = TypeVar("T")

# A new snapshot is due when the records after the last one exceed both its size and this.
SNAPSHOT_AFTER_BYTES = 256 << 10


class Thread:
    """Its methods need `lock`."""

    def __init__(self, connection: runs.Connection, name: str, id: str | None) -> None:
        self.lock = threading.RLock()
        self.group = Group()
        self.name = name
        self._connection = connection
        self._stream = connection.client.stream(name)
        self.records = Records(self._stream, id)

    @property
    def cached_bytes(self) -> int:
        return self.records.bytes + self.records.history.blobs.recent_bytes

    def _update(self, work: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine of `records`. After Ctrl-C it can go on for a moment, so it keeps that object for itself."""
        try:
            return self._connection.call(work)
        except BaseException as error:
            if not isinstance(error, UrsulaError):
                self.records = Records(self._stream, self.records.thread_id)
            raise

    # Reading

    def read(self, question: Callable[[History], T], *, needs_all: bool = False) -> T:
        """Answers from the history as it is now on the server."""
        self._refresh(needs_all)
        return self._ask(question)

    def _ask(self, question: Callable[[History], T]) -> T:
        if self.records.history.omitted is not None:
            with suppress(MissingError):
                return question(self.records.history)
            self._refresh(needs_all=True)
        try:
            return question(self.records.history)
        except MissingError as missing:
            raise UrsulaError(f"the stream {self.name} lacks {missing}: another program has changed it") from None

    def _refresh(self, needs_all: bool = False) -> None:
        self._update(self.records.refresh(needs_all))

    # Writing

    def append(self, build: Callable[[History], Json | None], attributes: Mapping[str, Any]) -> str | None:
        """Stores the record that `build` computes from the whole history before it, and returns its offset.

        `attributes` are those of a new stream.
        """
        if not self.records.is_loaded:
            self._refresh()

        while (record := self._ask(build)) is not None:
            offset = self.records.tail
            creator = self._connection.client.stream(self.name, attributes=attributes) if offset == START else None
            batches = [[piece] for piece in pieces(self._with_id(record))]
            if self._update(self.records.append(batches, creator=creator)):
                return offset
            self._refresh()
        return None

    def _with_id(self, record: Json) -> Json:
        id = self.records.thread_id
        is_in_name = id is None or runs.id_of(runs.segment(id)) is not None
        return {**record, "key": new_key(), **({} if is_in_name else {"thread": json.dumps(id)})}

    def label(self, attributes: Mapping[str, Any], warned: set[str | None]) -> None:
        """The records are stored, so a failure is a warning, and the next run tries again."""
        if attributes == self.records.labelled:
            return
        self.records.labelled = attributes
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
        if self.records.bytes_after_head <= max(SNAPSHOT_AFTER_BYTES, self.records.head_bytes):
            return
        try:
            head = self._with_id(self._ask(lambda history: head_of(history, codec)))
            self.records.head_bytes = size_of(head)
            if not self.records.joiner.texts:
                self._connection.call(self._stream.publish(head, self.records.tail))
        except UrsulaError as error:
            if error.code not in ("snapshot_stale", "snapshot_differs") and not is_stale(error) and error.code not in warned:
                warned.add(error.code)
                log.warning("the snapshot of %s was not stored, so a new process reads more of the stream: %s", self.name, error)
        self.records.bytes_after_head = 0

    def shrink(self, codec: Codec) -> None:
        """Forgets all but the head, if that frees much."""
        if self.records.bytes > 2 * self.records.head_bytes:
            try:
                head = head_of(self.records.history, codec)
            except MissingError:
                self.records.forget()
            else:
                self.records.keep_only(head)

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
        if self.records.history.checkpoints:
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
        self._update(self.records.delete())


def pieces(record: Json) -> list[Json]:
    """The messages that store a record."""
    found = parts.split(json.dumps(record, separators=(",", ":")).encode())
    if not found:
        return [record]

    # A search for a run must find it also where the text is cut.
    found[0]["runs"] = sorted({inner["run"] for inner in record.get("records", [record]) if "run" in inner})
    return [{"type": "part", "key": new_key(), **part} for part in found]
