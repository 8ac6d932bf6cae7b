"""A tracing processor of the OpenAI Agents SDK: a stream for each trace. Its hooks never wait for the server."""

from __future__ import annotations

import json
import sys
import weakref
from collections.abc import Callable, Mapping
from typing import Any

from agents.tracing import Span, Trace, TracingProcessor, get_current_trace

from .. import parts, runs
from . import links
from .records import Record, Recording
from .spool import Spool

BUFFER_BYTES = 32 << 20
# Traces that have started and not ended. Beyond that, the oldest is forgotten: its spans and its end are still stored.
RUNNING_MAX = 10_000
DEPTH_MAX = 32


class UrsulaTracingProcessor(TracingProcessor):
    """Stores traces while they run, for `add_trace_processor` or `set_trace_processors`.

    Args:
        client: the URL of a server or a bucket, or a client.
        prefix: what the names of the streams begin with.
        attributes: further attributes of each stream.
        full_input: stores the whole input of each call of a model, instead of what is new since its last answer.
        buffer_bytes: how much can wait for the server. What does not fit is dropped, logged, and raised by the next flush.
    """

    def __init__(
        self,
        client: runs.Client,
        *,
        prefix: str = links.DEFAULT_PREFIX,
        attributes: Mapping[str, Any] | None = None,
        full_input: bool = False,
        buffer_bytes: int = BUFFER_BYTES,
    ) -> None:
        connection = runs.Connection(client)
        self._encoder = connection.client._shared.encoder
        # Invalid attributes are an error here, where the SDK does not catch it.
        self._attributes: dict[str, Any] = json.loads(self._encoder.encode_attributes(attributes or {}))
        self._prefix, self._full_input = prefix, full_input
        maintained = {"workflow", "group_id", "run", "error"} - self._attributes.keys()
        self._spool = Spool(connection, buffer_bytes, maintained)
        self._running: dict[str, Recording] = {}
        self._place = {runs.PLACE + prefix: connection.client.bucket}
        _processors.add(self)

    def stream_name(self, trace_id: str) -> str:
        """The name of the stream of a trace."""
        return self._prefix + runs.segment(trace_id)

    def force_flush(self, timeout: float | None = None) -> None:
        """Blocks until everything so far is stored. Raises an `UrsulaError` if anything was lost since the last flush."""
        self._spool.flush(timeout)

    async def flush(self) -> None:
        """The same without blocking the event loop."""
        await self._spool.flush_async()

    def shutdown(self) -> None:
        """Like `force_flush`, but gives up after 60 seconds. The end of the program calls it."""
        self._spool.finish()

    # The hooks of the SDK

    def on_trace_start(self, trace: Trace) -> None:
        recording = self._begin(trace.trace_id)
        self._write(trace.trace_id, recording, lambda: recording.start(trace), is_start=True)

    def on_trace_end(self, trace: Trace) -> None:
        self._end(trace.trace_id)

    def on_span_start(self, span: Span[Any]) -> None:
        is_resumed = span.trace_id not in self._running and span.parent_id is None
        if is_resumed:
            self._begin(span.trace_id).resume(span)
        recording = self._recording(span.trace_id)
        self._write(span.trace_id, recording, lambda: recording.span_start(span), is_start=is_resumed)

    def on_function_tool_call_id(self, span: Span[Any], call_id: str) -> None:
        self._recording(span.trace_id).note_call(span, call_id)

    def on_span_end(self, span: Span[Any]) -> None:
        recording = self._recording(span.trace_id)
        self._write(span.trace_id, recording, lambda: recording.span_end(span))
        if recording.root == span.span_id:
            self._end(span.trace_id)

    # For sessions

    def _link(self, trace_id: str, link: str) -> dict[str, str]:
        """Returns the attribute by which the session finds the trace. Nothing if this processor does not record it."""
        recording = self._running.get(trace_id)
        if recording is None:
            return {}

        if link not in recording.attributes:
            self._write(trace_id, recording, lambda: recording.link(link))
        return self._place

    async def _prepare_deletion(self, link: str) -> None:
        for recording in self._running.copy().values():
            if link in recording.attributes:
                recording.forget_title()

        await self._spool.settle(link)

    def _recording(self, trace_id: str) -> Recording:
        """A span can outlive its trace."""
        return self._running.get(trace_id) or Recording(self._attributes, self._full_input, None)

    def _begin(self, trace_id: str) -> Recording:
        if len(self._running) >= RUNNING_MAX:
            self._running.pop(next(iter(self._running.copy())), None)
        recording = self._running[trace_id] = Recording(self._attributes, self._full_input, sys.exc_info()[1])
        return recording

    def _end(self, trace_id: str) -> None:
        recording = self._recording(trace_id)
        self._running.pop(trace_id, None)
        self._write(trace_id, recording, lambda: recording.end(sys.exc_info()[1]))

    def _write(self, trace_id: str, recording: Recording, step: Callable[[], list[Record]], is_start: bool = False) -> None:
        """Encodes the records now, because the SDK goes on changing its objects."""
        name, before = self.stream_name(trace_id), {} if is_start else recording.attributes
        try:
            records = [piece for record in step() for piece in self._pieces(self._encode(record))]
        except Exception as error:
            records = []
            self._spool.report(name, 1, error)
        provisional = before.get("title") if before.get("title") != recording.attributes.get("title") else None
        are_new = recording.attributes != before
        self._spool.put(name, records, recording.attributes, are_new, provisional, recording.owner)

    def _pieces(self, record: bytes) -> list[bytes]:
        return [self._encode({"type": "part", **part}) for part in parts.split(record)] or [record]

    def _encode(self, record: Record) -> bytes:
        try:
            text = self._encoder.to_json(record)
        except (TypeError, ValueError):
            text = self._encoder.to_json(self._printable(record, ()))
        return text.encode(errors="replace")

    def _printable(self, value: Any, parents: tuple[int, ...]) -> Any:
        """Custom spans can hold anything. What JSON does not have is stored as its `repr`."""
        if id(value) in parents or len(parents) > DEPTH_MAX:
            return repr(value)
        if isinstance(value, Mapping):
            return {str(key): self._printable(member, (*parents, id(value))) for key, member in value.items()}
        if isinstance(value, (list, tuple)):
            return [self._printable(element, (*parents, id(value))) for element in value]
        try:
            self._encoder.to_json(value)
        except (TypeError, ValueError):
            return repr(value)
        return value


_processors: weakref.WeakSet[UrsulaTracingProcessor] = weakref.WeakSet()


def link_current_trace(link: str) -> dict[str, str]:
    """Gives the trace of the caller the attribute of a session. Returns the attributes by which the session finds it."""
    trace = get_current_trace()
    if trace is None:
        return {}

    places: dict[str, str] = {}
    for processor in list(_processors):
        places |= processor._link(trace.trace_id, link)
    return places


def local_places() -> dict[str, str]:
    """The bucket for the prefix of each processor of this process."""
    return {key.removeprefix(runs.PLACE): bucket for processor in list(_processors) for key, bucket in processor._place.items()}


async def prepare_deletion(link: str) -> None:
    """Returns when this process holds nothing of a session that would create one of its deleted traces again."""
    for processor in list(_processors):
        await processor._prepare_deletion(link)
