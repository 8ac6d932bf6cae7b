"""Records the steps of a handler in the stream of its event: `event.step`. The event runs the actions."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import aclosing, contextmanager, suppress
from typing import Any

from ..aio_stream import AsyncStream
from ..events import Event
from ..state import MISSING
from .interrupts import Watch
from .reasons import reason_of
from .scans import Scan
from .timer_keys import TimerKeys
from .writers import Writers

STARTED = "STEP_STARTED"
FINISHED = "STEP_FINISHED"
FAILED = "STEP_FAILED"
NAME_LENGTH_MAX = 256


class Steps:
    """Those of one attempt on one event. Threads may call `running` and `encode`."""

    def __init__(self, stream: AsyncStream, event: Event, key: str, writers: Writers, watch: Watch | None) -> None:
        self.key = key
        self.timer_keys: TimerKeys | None = None
        """Those of the step that runs."""
        self.has_read = False
        self._stream = stream
        self._writers = writers
        self._watch = watch
        self._scan = Scan(stream, event.next, {"event": key})
        self._results: dict[str, Any] = {}
        self._unfinished: str | None = None
        """The step of the last record, unless that is its end."""
        self._returned: set[str] = set()
        self._has_fenced = False
        self._lock = threading.Lock()

    @contextmanager
    def running(self, name: str, action: object) -> Iterator[None]:
        if not isinstance(name, str) or not callable(action):
            raise TypeError("a step has a text as its name, and a function as its action")
        if not 0 < len(name) <= NAME_LENGTH_MAX:
            raise ValueError(f"the name of a step has 1 to {NAME_LENGTH_MAX} characters, not {len(name)}")
        if name in self._returned:
            raise ValueError(f"this event has had a step {name!r}: each needs a name of its own")
        if not self._lock.acquire(blocking=False):
            raise ValueError(f"the step {name!r} cannot begin while another step of its event runs")

        self.timer_keys = TimerKeys(self.key, name)
        try:
            yield
            self._returned.add(name)
        finally:
            self.timer_keys = None
            self._lock.release()

    def check(self) -> None:
        """Raises if the lease is lost, or the handler is interrupted."""
        self._writers.check()
        if self._watch:
            self._watch.check()

    async def begin(self, name: str) -> Any:
        """Returns the recorded result, or MISSING if the action must run."""
        self.check()
        if not self.has_read:
            await self._read()
        if name in self._results:
            return self._results[name]

        self.check()
        await self._append(STARTED, name)

        # That append has fenced earlier holders of the lease. One of them may have finished the step just before.
        if not self._has_fenced:
            await self._read()
            self._has_fenced = True
        if self._watch:
            await self._watch.scan()

        return self._results.get(name, MISSING)

    def encode(self, result: object) -> Any:
        """The result as a later attempt will read it."""
        return json.loads(self._stream._shared.encoder.to_json(result))

    async def finish(self, name: str, result: Any) -> None:
        # A later attempt skips the action, so its output must be stored first.
        await self._writers.flush_all()
        await self._append(FINISHED, name, result=result)

    async def fail(self, name: str, error: Exception) -> None:
        """Records the error of an action, unless the handler was told to stop. The handler must get that error and no other."""
        with suppress(Exception):
            self.check()
            await self._append(FAILED, name, error=reason_of(error) or type(error).__name__)

    async def finish_interrupted(self) -> None:
        """Ends a step that this or an earlier attempt has left open. That also fences a worker which still runs it."""
        await self._writers.flush_all()
        await self._read()
        if self._unfinished is None:
            return

        info = await self._stream.info()
        if not info.is_closed:
            await self._append(FINISHED, self._unfinished, interrupted=True)

    async def _append(self, type: str, name: str, **fields: Any) -> None:
        writer = self._writers.get(self._stream)
        await writer.append({"type": type, "stepName": name, "event": self.key, **fields})
        await writer.flush()

    async def _read(self) -> None:
        async with aclosing(self._scan.matches()) as records:
            async for record in records:
                self._note(record.data)
        self.has_read = True

    def _note(self, record: dict[str, Any]) -> None:
        name = record.get("stepName")
        if not isinstance(name, str):
            return

        if record.get("type") == STARTED:
            self._unfinished = None if name in self._results else name
        elif record.get("type") == FAILED:
            self._unfinished = None
        elif record.get("type") == FINISHED:
            self._unfinished = None
            if not record.get("interrupted"):
                self._results[name] = record.get("result")
