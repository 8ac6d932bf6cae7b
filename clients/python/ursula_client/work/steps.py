"""Records the steps of a handler in the stream of its event: `event.step`. The event runs the actions."""

from __future__ import annotations

import inspect
import json
import re
import threading
from collections.abc import Iterator
from contextlib import aclosing, contextmanager, suppress
from typing import TYPE_CHECKING, Any

from ..read.events import Event
from ..transport.encoding import MISSING
from ..transport.errors import UrsulaError
from .interrupts import Watch
from .reasons import reason_of
from .scans import Scan
from .timer_keys import TimerKeys
from .writers import Writers

if TYPE_CHECKING:
    from ..aio_stream import AsyncStream

STARTED = "STEP_STARTED"
FINISHED = "STEP_FINISHED"
FAILED = "STEP_FAILED"
NAME_LENGTH_MAX = 256
EVENT_KEY = re.compile(r"(.+)@[0-9]+")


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
        self._is_of_own_record = subscription_of_record(event.data) == key.rpartition("@")[0]
        self._outcomes: dict[str, dict[str, Any]] = {}
        """Of each finished step: its `result`, or the `error` that has kept the result from being recorded."""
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
        if self._is_of_own_record:
            raise ValueError("this event is the record of a step, so a step on it would make work without end: exclude it with where")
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
        if name in self._outcomes:
            return self._result_of(name)

        self.check()
        await self._append(STARTED, name)

        # That append has fenced earlier holders of the lease. One of them may have finished the step just before.
        if not self._has_fenced:
            await self._read()
            self._has_fenced = True
        if self._watch:
            await self._watch.scan()

        return self._result_of(name) if name in self._outcomes else MISSING

    def encode(self, name: str, result: object) -> dict[str, Any]:
        """The outcome of an action that has run, as a later attempt will read it."""
        try:
            entry = self._stream._entry(self._record(FINISHED, name, result=result))
            return {"result": json.loads(entry.body)["result"]}
        except Exception as error:
            return {"error": reason_of(error) or type(error).__name__}

    async def finish(self, name: str, outcome: dict[str, Any]) -> Any:
        """Records the outcome, and returns the result."""
        # A later attempt skips the action, so its output must be stored first.
        await self._writers.flush_all()
        await self._append(FINISHED, name, **outcome)

        self._outcomes[name] = outcome
        return self._result_of(name)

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

    def _result_of(self, name: str) -> Any:
        outcome = self._outcomes[name]
        if "error" in outcome:
            message = f"the step {name!r} has run, but its result cannot be recorded: {outcome['error']} (invalid_result)"
            raise UrsulaError(message, code="invalid_result")
        return outcome.get("result")

    def _record(self, type: str, name: str, **fields: Any) -> dict[str, Any]:
        return {"type": type, "stepName": name, "event": self.key, **fields}

    async def _append(self, type: str, name: str, **fields: Any) -> None:
        writer = self._writers.get(self._stream)
        await writer.append(self._record(type, name, **fields))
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
            self._unfinished = None if name in self._outcomes else name
        elif record.get("type") == FAILED:
            self._unfinished = None
        elif record.get("type") == FINISHED:
            self._unfinished = None
            if not record.get("interrupted"):
                self._outcomes[name] = record


def subscription_of_record(data: object) -> str | None:
    """None unless the data is the record of a step. AG-UI has the same types, but no `event`."""
    if not isinstance(data, dict) or data.get("type") not in (STARTED, FINISHED, FAILED):
        return None

    key = data.get("event")
    found = EVENT_KEY.fullmatch(key) if isinstance(key, str) else None
    return found[1] if found else None


def check_has_run(result: object) -> None:
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the action of a step cannot be a generator, because a call does not run its body: remove the yield")
