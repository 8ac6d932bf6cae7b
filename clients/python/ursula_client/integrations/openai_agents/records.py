"""Turns the start and end of a trace and its spans into records and attributes. It sends nothing."""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Mapping
from typing import Any

from agents.tracing import Span, Trace

from ...transport.errors import log
from .. import runs
from . import links
from .items import FRAMEWORK, Item, answered_call, calls_in, first_user_text, is_from_model

# Function calls of one trace that have no result yet.
CALLS_MAX = 1000
GROUP_LENGTH_MAX = 255

Record = dict[str, Any]


class Recording:
    """What is remembered about a running trace."""

    def __init__(self, own: Mapping[str, Any], has_full_input: bool, handled: BaseException | None) -> None:
        self.attributes = runs.attributes(FRAMEWORK, own)
        self.root: str | None = None
        """The span that stands for a resumed trace, whose start and end the SDK does not report."""
        self.owner: weakref.ref[Any] | None = None
        """The trace or the root while it runs. A program can drop it without finishing it."""
        self._has_full_input = has_full_input
        self._handled = handled
        """The exception that the program was handling at the start, which is no failure of the trace."""
        self._is_title_given = "title" in own
        self._needs_title = False
        self._error: str | None = None
        """That of the agent that has ended last."""
        self._model: object = None
        self._tokens = 0
        self._open_calls: dict[str, None] = {}
        self._call_of_span: dict[str, str] = {}

    def start(self, trace: Trace) -> list[Record]:
        exported = trace.export() or {}
        self._needs_title = not self._is_title_given
        known = dict.fromkeys(["title", "workflow"] if self._needs_title else ["workflow"], runs.title(trace.name))
        if isinstance(group := exported.get("group_id"), str) and len(group) <= GROUP_LENGTH_MAX:
            known["group_id"] = group
        self.attributes = {**known, **self.attributes}
        self._begin(trace, trace.trace_id)
        return [{"type": "trace_start", **exported}]

    def resume(self, root: Span[Any]) -> None:
        self.root = root.span_id
        self._begin(root, root.span_id)

    def _begin(self, owner: object, id: str) -> None:
        self.owner = weakref.ref(owner)
        self.attributes = {"run": runs.segment(id), **self.attributes, "status": "running"}

    def link(self, link: str) -> list[Record]:
        """Adds the attribute of a session."""
        if sum(map(links.is_link, self.attributes)) < links.LINKS_MAX:
            self.attributes = {**self.attributes, link: True}
        else:
            log.warning("a trace has more than %d sessions, and clearing the later ones will not delete it", links.LINKS_MAX)
        return []

    def forget_title(self) -> None:
        """The rest of a deleted trace must not have a cleared message as its title."""
        if not self._is_title_given:
            self.attributes = {key: value for key, value in self.attributes.items() if key != "title"}
            self._needs_title = True

    def end(self, exception: BaseException | None) -> list[Record]:
        """`exception` is the one that is on its way through the caller: the SDK does not say how a trace has ended."""
        exception = None if exception is self._handled else exception
        status: runs.Status = "failed" if exception or self._error else "done"
        if isinstance(exception, (asyncio.CancelledError, KeyboardInterrupt, GeneratorExit, SystemExit)):
            status = "stopped"
        # The text of the exception could have data that the program keeps out of its traces.
        error = (self._error or type(exception).__name__) if status == "failed" else None
        outcome = {key: value for key, value in runs.outcome(self._model, self._tokens, error).items() if value}
        self.attributes = {**outcome, **self.attributes, "status": status}
        self.owner = None
        errors = [{"type": "error", "errorText": error}] if error else []
        return [*errors, {"type": "trace_end", "status": status}]

    def span_start(self, span: Span[Any]) -> list[Record]:
        return [{"type": "span_start", **self._export(span)}]

    def note_call(self, span: Span[Any], call_id: str) -> None:
        if len(self._call_of_span) < CALLS_MAX:
            self._call_of_span[span.span_id] = call_id

    def span_end(self, span: Span[Any]) -> list[Record]:
        record, kind = {"type": "span_end", **self._export(span)}, span.span_data.type
        shown: list[Item] = []
        if kind in ("generation", "response"):
            shown, usage = self._model_items(record["span_data"]), record["span_data"].get("usage") or {}
            self._model = record["span_data"].get("model") or self._model
            self._tokens += sum(count for kind in ("input_tokens", "output_tokens") if type(count := usage.get(kind)) is int)
        elif kind == "function":
            shown = self._function_items(span, record["span_data"])
        elif kind == "agent":
            self._error = span.error["message"] if span.error else None
        # The console shows one message for each id, and the SDK gives all messages of some models the same.
        items = [{key: value for key, value in item.items() if key != "id"} for item in shown]
        return [{**record, "items": items} if items else record]

    def _export(self, span: Span[Any]) -> Record:
        exported = span.export() or {}
        data, details = span.span_data, dict(exported.get("span_data") or {})
        if data.type == "response":
            # The export has only the id, because OpenAI has the rest.
            details["input"] = [{"role": "user", "content": data.input}] if isinstance(data.input, str) else data.input
            if data.response is not None:
                details |= {"model": data.response.model, "output": data.response.output}
                details["usage"] = details.get("usage") or next(iter(plain(filter(None, [data.response.usage]))), None)
        if data.type in ("generation", "response"):
            given = list(details.get("input") or ())
            omitted = 0 if self._has_full_input else known_count(given)
            details |= {"input": plain(given[omitted:]), "input_omitted": omitted, "output": plain(details.get("output"))}
        return {**exported, "span_data": details}

    def _model_items(self, details: Record) -> list[Item]:
        new = details["input"][known_count(details["input"]) :]
        # An earlier run may have left a message without an answer.
        if self._needs_title and (text := first_user_text(reversed(new))):
            self.attributes, self._needs_title = {**self.attributes, "title": runs.title(text)}, False
        # A handoff is a call without a function span, so its result is only here.
        shown = [item for item in new if item.get("role") == "user" or self._close(answered_call(item))]
        for output in details["output"]:
            # A streamed chat completion is recorded as a whole response.
            for item in plain(output.get("output")) if output.get("object") == "response" else [output]:
                shown.append(item)
                self._open_calls.update(dict.fromkeys(calls_in(item)[: CALLS_MAX - len(self._open_calls)]))
        return shown

    def _function_items(self, span: Span[Any], details: Record) -> list[Item]:
        call_id = self._call_of_span.pop(span.span_id, span.span_id)
        call = {"type": "function_call", "call_id": call_id, "name": details.get("name"), "arguments": details.get("input") or ""}
        output = details.get("output") or (span.error["message"] if span.error else "")
        result = {"type": "function_call_output", "call_id": call_id, "output": output}
        return [result] if self._close(call_id) else [call, result]

    def _close(self, call_id: str | None) -> bool:
        """Whether the call was open."""
        return call_id is not None and self._open_calls.pop(call_id, False) is None


def known_count(given: list[Any]) -> int:
    """How many items of the input of a model lead up to its last answer. Each call repeats them."""
    return next((count for count in range(len(given), 0, -1) if any(map(is_from_model, plain([given[count - 1]])))), 0)


def plain(items: Any) -> list[Item]:
    """Mappings for a list of mappings and Pydantic models."""
    dumped = (item.model_dump(mode="json", exclude_none=True) if hasattr(item, "model_dump") else item for item in items or ())
    return [item if isinstance(item, Mapping) else {"value": item} for item in dumped]
