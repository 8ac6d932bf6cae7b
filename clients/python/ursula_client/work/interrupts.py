"""Finds the messages that interrupt handlers: `work(interrupt=...)`.

One connection of the worker brings new ones. A scan of the stream finds those that it may have missed: before a
handler and each of its steps, and after each start of the connection.
"""

from __future__ import annotations

import asyncio
import json
import os
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import aclosing, contextmanager
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from ..read.events import Event, from_record
from ..transport.errors import FencedError, NotFoundError, TrimmedError, UrsulaError, log, parsing
from ..transport.live import connections
from ..transport.session import Attempts, Session
from .options import has_fields
from .scans import Scan, query_of

if TYPE_CHECKING:
    from ..aio_stream import AsyncStream

# While the connection fails, streams are scanned so often.
POLL_SECONDS = 1.0


class Ending(threading.Event):
    """`event.lost` of a handler that can be interrupted."""

    def __init__(self, loss: threading.Event) -> None:
        super().__init__()
        self._loss = loss

    def is_set(self) -> bool:
        return super().is_set() or self._loss.is_set()


class Watch:
    """Whether an interrupt follows one event. Threads may call `check`."""

    def __init__(self, stream: AsyncStream, event: Event, fields: Mapping[str, Any], loss: threading.Event) -> None:
        self.stream = stream.name
        self.start = event.next
        self.ending = Ending(loss)
        self.is_interrupted = False
        self.cancel_handler: Callable[[], object] | None = None
        """Set while the handler runs, until it is cancelled."""
        self._scan = Scan(stream, event.next, fields)
        self._shields = 0

    def check(self) -> None:
        if self.is_interrupted:
            raise FencedError(f"a later message of {self.stream} has interrupted the handler (interrupted)", code="interrupted")

    def interrupt(self) -> None:
        self.is_interrupted = True
        self.ending.set()
        self._cancel_soon()

    async def scan(self) -> None:
        """Finds an interrupt that is stored by now."""
        while not self.is_interrupted:
            try:
                async with aclosing(self._scan.matches()) as matches:
                    if await anext(matches, None):
                        self.interrupt()
                return
            except TrimmedError as trimmed:
                if not trimmed.earliest or trimmed.earliest <= self._scan.position:
                    raise
                self._scan.position = trimmed.earliest
            except UrsulaError as error:
                # No interrupt can follow in a stream that was deleted, or is not JSON.
                if isinstance(error, NotFoundError) or error.code == "not_json":
                    return
                raise

    @contextmanager
    def shield(self) -> Iterator[None]:
        """Delays the cancellation. An aborted request could be applied after those of `on_interrupt`."""
        self.check()
        self._shields += 1
        try:
            yield
        finally:
            self._shields -= 1
            self._cancel_soon()

    def _cancel_soon(self) -> None:
        # A task that cancels itself would get the cancellation at its next wait, perhaps after the handler.
        if self.is_interrupted:
            asyncio.get_running_loop().call_soon(self._cancel)

    def _cancel(self) -> None:
        if self.cancel_handler and self._shields == 0:
            self.cancel_handler()
            self.cancel_handler = None


class Interrupts:
    """The watches of a worker, at most one for each slot, and their connection."""

    def __init__(self, session: Session, bucket: str, fields: Mapping[str, Any]) -> None:
        self._session = session
        self._bucket = bucket
        self._fields = fields
        self._watches: set[Watch] = set()
        self._folder: str | None = None
        """The longest one that has all streams which were watched so far."""
        self._following: asyncio.Task[None] | None = None
        self._has_warned = False

    @contextmanager
    def watch(self, stream: AsyncStream, event: Event, loss: threading.Event) -> Iterator[Watch]:
        watch = Watch(stream, event, self._fields, loss)
        self._watches.add(watch)
        self._cover(stream.name)
        try:
            yield watch
        finally:
            self._watches.remove(watch)

    async def close(self) -> None:
        if self._following:
            self._following.cancel()
            await asyncio.wait({self._following})

    def _cover(self, stream: str) -> None:
        if self._folder is not None and stream.startswith(self._folder):
            return

        common = stream if self._folder is None else os.path.commonprefix([self._folder, stream])
        self._folder = common[: common.rfind("/") + 1]

        if self._following:
            self._following.cancel()
        self._following = asyncio.create_task(self._follow(self._folder))

    async def _follow(self, folder: str) -> None:
        while True:
            try:
                await self._listen(folder)
            except UrsulaError as error:
                if not self._has_warned:
                    log.warning("cannot follow interrupts, so the worker looks for them once a second: %s", error)
                self._has_warned = True

            await asyncio.sleep(POLL_SECONDS)
            await self._scan_all()

    async def _listen(self, folder: str) -> None:
        """Ends only with an error. Each connection begins at the present."""
        is_new = True

        def connect() -> str:
            nonlocal is_new
            is_new = True
            return f"{self._bucket}?live=sse&prefix={quote(folder, safe='')}{query_of(self._fields)}"

        async with aclosing(connections(self._session, Attempts(self._session), connect)) as arriving:
            async for received in arriving:
                for event in received:
                    if event.event == "data":
                        self._note_message(event.data)
                    elif event.event == "skipped" or (event.event == "control" and is_new):
                        is_new = not await self._scan_all()
                        self._has_warned = False

    def _note_message(self, record: str) -> None:
        with parsing("event"):
            event = from_record(json.loads(record), "")
        if not has_fields(event.data, self._fields):
            return

        for watch in self._watches:
            if watch.stream == event.stream and event.offset >= watch.start:
                watch.interrupt()

    async def _scan_all(self) -> bool:
        """Returns whether all scans have succeeded."""
        return all(await asyncio.gather(*map(try_scan, self._watches)))


async def try_scan(watch: Watch) -> bool:
    try:
        await watch.scan()
    except UrsulaError as error:
        log.warning("cannot look for an interrupt in %s: %s", watch.stream, error)
        return False
    return True
