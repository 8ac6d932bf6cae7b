"""Stores the events of one run in its stream, and ends that stream once: after the run, or at the end of the program."""

from __future__ import annotations

import asyncio
import concurrent.futures
import sys
import weakref
from collections.abc import Iterable, Sequence
from contextlib import suppress

from langchain_core.messages import BaseMessage

from ...transport.cancellation import shield_cleanup
from ...transport.errors import ClosedError, ConflictError, UrsulaError, log
from ...transport.media import JSON
from ...transport.portal import portal
from ...write import ending
from ...write.outbox import BATCH_BYTES
from .. import liveness, parts, runs
from .events import Translator, in_pieces, shortened
from .listener import Listener
from .values import Json

DEFAULT_PREFIX = "langgraph-runs/"
# The attribute of a run with the digest of the id that its checkpoints have.
CHECKPOINT_RUN = "checkpoint_run"
# How long a run that was stopped waits for the server. The rest is sent in the background.
STOP_SECONDS = 3


class Run:
    """Its callbacks never wait for the server. The caller of the graph does, between two chunks."""

    def __init__(self, connection: runs.Connection, prefix: str, name: str, attributes: Json, translator: Translator) -> None:
        self.prefix = prefix
        self.listener = Listener(translator, self._write)
        self._connection, self._attributes, self._translator = connection, attributes, translator
        self._stream = connection.client.stream(name, attributes=attributes)
        self._writer = self._stream.writer()
        self.outbox = self._writer._outbox
        self.outbox.outlast_outages()
        self._room: concurrent.futures.Future[str] | None = None
        """Done when the buffer has taken all events so far."""
        self._failure: Exception | None = None
        self._ended: concurrent.futures.Future[None] | None = None

    @property
    def bucket(self) -> str:
        """Known once the run has begun."""
        return self._connection.client.bucket

    def open(self, given: Sequence[BaseMessage]) -> None:
        """Begins to store the start. From now on the run gets an end: from its caller, at the end of the program, or from the server."""
        self._begun = self._connection.submit(self._begin(given))
        OPEN.add(self)

    async def begun(self) -> None:
        """Runs in the library's event loop. A cancellation ends only the wait, or the stream could stay `running` without an end."""
        await asyncio.shield(asyncio.wrap_future(self._begun))

    async def _begin(self, given: Sequence[BaseMessage]) -> None:
        records = self._encode(self._translator.begin(given))
        count = len(records) if sum(len(record) + 1 for record in records) <= BATCH_BYTES else 1
        try:
            await self._stream._store(self._stream._entry_of(records[:count]), "start")
        except (ConflictError, ClosedError) as error:
            raise error.again(f"the stream {self._stream.name} has an earlier run: each run needs its own run_id") from None
        self._enqueue(records[count:])
        try:
            await runs.label(self._stream, self._attributes, ["run"])
        except UrsulaError as error:
            log.warning("the run in %s is recorded, but its attributes may be incomplete: %s", self._stream.name, error)
        liveness.begin(self._stream, self._attributes.get("run"), weakref.ref(self))

    def keep_up(self) -> concurrent.futures.Future[str] | None:
        """Raises if an event was not stored. Returns what to wait for if the buffer is full."""
        self.listener.release()
        if self._failure:
            raise self._failure
        self.outbox.raise_error()
        return None if self._room is None or self._room.done() else self._room

    def end(self, error: BaseException | None) -> None:
        """Returns when the run is stored. After an `error`, that is what the caller must see, so a failure to store is logged."""
        if portal.can_wait():
            concurrent.futures.wait([ended := self.stop(error)], patience_after(error))
            if error is None:
                ended.result()
        elif not sys.is_finalizing():
            self.stop(error)

    async def end_async(self, error: BaseException | None) -> None:
        if not sys.is_finalizing():
            with shield_cleanup():
                await asyncio.wait([ended := asyncio.wrap_future(self.stop(error))], timeout=patience_after(error))
            if error is None:
                ended.result()

    def stop(self, error: BaseException | None) -> concurrent.futures.Future[None]:
        """Begins to store the end, unless that has begun."""
        if self._ended is None:
            self._ended = portal.submit(self._end(error))
            self._ended.add_done_callback(lambda _: OPEN.discard(self))
        return self._ended

    async def _end(self, error: BaseException | None) -> None:
        try:
            await self.begun()
        except Exception:
            # The graph has not run, and the stream may be that of an earlier run.
            return

        try:
            await self._finish(self.listener.end(error))
        except Exception as failure:
            if error is None:
                raise
            log.error("the end of the run in %s was not stored: %s", self._stream.name, failure)
        finally:
            liveness.stop(self._stream)

    async def _finish(self, attributes: Json) -> None:
        try:
            if room := self.keep_up():
                await self.outbox.wait(room)
            await self._writer.flush()
        except Exception as failure:
            # After an outage, one more request would only double the wait.
            if not isinstance(failure, UrsulaError) or (failure.status is not None and failure.status < 500):
                with suppress(UrsulaError):
                    await self._stream.update_attributes({"status": "failed"})
            raise
        # A reader that sees the end of the stream finds the status.
        await self._stream.update_attributes(attributes)
        await self._writer.finish()

    def _write(self, events: Iterable[Json]) -> None:
        """LangChain would only log the error of a callback, and go on."""
        try:
            if self._failure is None:
                self._enqueue(self._encode(events))
        except Exception as error:
            self._failure = error

    def _enqueue(self, records: list[bytes]) -> None:
        for record in records:
            self._room = self.outbox.write(self._stream._entry_of([record])) or self._room

    def _encode(self, events: Iterable[Json]) -> list[bytes]:
        encode, records = self._stream._shared.encoder.encode, list[bytes]()
        for event in (piece for whole in events for piece in in_pieces(whole)):
            if pieces := parts.split(record := encode(JSON, event)):
                records += [encode(JSON, {"type": "CUSTOM", "name": "ursula-part", "value": piece}) for piece in pieces]
                record = encode(JSON, shortened(event))
            records.append(record)
        return records


def patience_after(error: BaseException | None) -> float | None:
    """An error that is no `Exception` means that the caller has stopped the run."""
    return None if error is None or isinstance(error, Exception) else STOP_SECONDS


# The runs that have begun, and whose end is not stored.
OPEN: set[Run] = set()


def stop_all() -> None:
    """Python closes the generator that a variable still holds only after the library's thread has ended."""
    ends = {run.stop(GeneratorExit()): run for run in OPEN.copy() if not run.outbox.is_inherited}
    for late in concurrent.futures.wait(ends, ending.exit_seconds()).not_done:
        ends[late].outbox.abandon()


ending.before_exit.append(stop_all)
