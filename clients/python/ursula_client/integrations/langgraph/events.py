"""Translates the tasks and messages of a run into the events of AG-UI 1.0. No I/O."""

from __future__ import annotations

import itertools
import traceback
import uuid
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from langchain_core.messages import AIMessage, AIMessageChunk, BaseMessage, ToolMessage
from langgraph.errors import GraphInterrupt, ParentCommand

from .. import parts, runs
from .messages import clean, json_of, model_of, reasoning_of, role_of, text_of, usage_of
from .values import Json

TEXT_ROLES = ("user", "assistant", "system", "developer")
SHORTENED_LENGTH = 1000
TRACEBACK_LENGTH_MAX = 20_000


@dataclass
class Answer:
    """A message that a model is writing."""

    task: str
    has_text: bool = False
    has_reasoning: bool = False
    model: str = ""
    usage: Counter[str] = field(default_factory=Counter)
    calls: list[str] = field(default_factory=list)
    call_at: dict[int | None, str] = field(default_factory=dict)
    """Later chunks of a tool call have only its index."""


class Translator:
    """One run. Whatever it has begun, it ends before the end of the run, as AG-UI requires."""

    def __init__(self, thread_id: str, run_id: str) -> None:
        self._ids = {"threadId": clean(thread_id), "runId": clean(run_id)}
        self._steps: dict[str, str] = {}
        self._answers: dict[str, Answer] = {}
        self._usage: dict[str, Counter[str]] = {}
        """By the model."""
        self.interrupts: list[Any] | None = None
        """Those of LangGraph. A breakpoint gives an empty list."""

    def begin(self, messages: Iterable[BaseMessage]) -> list[Json]:
        events = [{"type": "RUN_STARTED", **self._ids}, *(event for message in messages for event in self.message(message, ""))]
        # Answers in the input are those of earlier runs.
        self._usage.clear()
        return events

    def end(self, error: BaseException | None) -> tuple[list[Json], Json]:
        """The last events, and the attributes. An error that is no `Exception` means that the caller has stopped the run."""
        # A graph that is a node of another one hands these to its parent.
        if isinstance(error, GraphInterrupt):
            self.interrupts = [*error.args[0]]
        if isinstance(error, (GraphInterrupt, ParentCommand)):
            error = None
        events = [event for id in [*self._answers] for event in self._answer_ended(id)]
        events += [event for id in reversed([*self._steps]) for event in self.step_ended(id)]
        used = [{**({"model": model} if model else {}), **tokens} for model, tokens in self._usage.items()]
        usage = {"usage": used} if used else {}
        model, tokens = next(reversed(self._usage), ""), sum(one.total() for one in self._usage.values())
        if isinstance(error, Exception):
            message, code = clean(str(error) or repr(error)), type(error).__name__
            metadata = {"traceback": clean("".join(traceback.format_exception(error))[-TRACEBACK_LENGTH_MAX:])}
            events.append({"type": "RUN_ERROR", "message": message, "code": code, "metadata": metadata, **usage})
            return events, {"status": "failed", **runs.outcome(model, tokens, f"{code}: {message}")}
        outcome: Json = {"type": "success" if error is None else "cancelled"}
        if error is None and self.interrupts is not None:
            waiting = [{"id": item.id, "reason": "interrupt", "message": question_of(item.value)} for item in self.interrupts]
            outcome = {"type": "interrupt", "interrupts": waiting or [{"id": self._ids["runId"], "reason": "breakpoint"}]}
        events.append({"type": "RUN_FINISHED", **self._ids, "outcome": outcome, **usage})
        return events, {"status": "done" if outcome["type"] == "success" else "stopped", **runs.outcome(model, tokens, None)}

    def step_began(self, task: str, graphs: Iterable[str], node: str) -> Iterator[Json]:
        """A task is known by its namespace, such as `agent:ID|model:ID`. `graphs` are the parts of it that are subgraphs."""
        path = "/".join([*(part.partition(":")[0] for part in graphs), node])
        # Steps that run at the same time need different names.
        names, running = itertools.chain([path], (f"{path} ({number})" for number in itertools.count(2))), set(self._steps.values())
        self._steps[task] = name = next(name for name in names if name not in running)
        yield {"type": "STEP_STARTED", "stepName": name}

    def step_ended(self, task: str) -> Iterator[Json]:
        for id in [id for id, answer in self._answers.items() if answer.task == task]:
            yield from self._answer_ended(id)
        if task in self._steps:
            yield {"type": "STEP_FINISHED", "stepName": self._steps.pop(task)}

    def message(self, message: BaseMessage, task: str) -> Iterator[Json]:
        id, role, text = message.id or str(uuid.uuid4()), role_of(message), text_of(message)
        if isinstance(message, ToolMessage):
            rest: Json = {"content": text, "role": "tool", **({"metadata": {"error": True}} if message.status == "error" else {})}
            yield {"type": "TOOL_CALL_RESULT", "messageId": id, "toolCallId": message.tool_call_id, **rest}
            return
        if role not in TEXT_ROLES:
            return
        is_chunk = isinstance(message, AIMessageChunk)
        if not is_chunk and id in self._answers:
            # The whole of a message whose chunks were recorded.
            yield from self._answer_ended(id)
            return
        answer = self._answers.setdefault(id, Answer(task))
        answer.model = answer.model or model_of(message)
        answer.usage.update(usage_of(message))
        if reasoning := reasoning_of(message):
            if not answer.has_reasoning:
                answer.has_reasoning = True
                yield {"type": "REASONING_MESSAGE_START", "messageId": f"{id}-reasoning", "role": "reasoning"}
            yield {"type": "REASONING_MESSAGE_CONTENT", "messageId": f"{id}-reasoning", "delta": reasoning}
        if text and not answer.has_text:
            answer.has_text = True
            yield {"type": "TEXT_MESSAGE_START", "messageId": id, "role": role}
        if text:
            yield {"type": "TEXT_MESSAGE_CONTENT", "messageId": id, "delta": text}
        if isinstance(message, AIMessageChunk):
            for chunk in message.tool_call_chunks:
                yield from self._call(id, chunk.get("index"), chunk.get("id"), chunk.get("name"), clean(chunk.get("args") or ""))
        elif isinstance(message, AIMessage):
            for index, call in enumerate(message.tool_calls):
                yield from self._call(id, index, call["id"], call["name"], json_of(call["args"]))
        if not is_chunk or getattr(message, "chunk_position", None) == "last":
            yield from self._answer_ended(id)

    def _call(self, message: str, index: int | None, id: str | None, name: str | None, arguments: str) -> Iterator[Json]:
        answer = self._answers[message]
        answer.call_at[index] = id = id or answer.call_at.get(index) or str(uuid.uuid4())
        # Models that run at the same time can choose the same id, which AG-UI allows only once.
        if not any(id in other.calls for other in self._answers.values()):
            answer.calls.append(id)
            yield {"type": "TOOL_CALL_START", "toolCallId": id, "toolCallName": name or "tool", "parentMessageId": message}
        if arguments and id in answer.calls:
            yield {"type": "TOOL_CALL_ARGS", "toolCallId": id, "delta": arguments}

    def _answer_ended(self, id: str) -> Iterator[Json]:
        answer = self._answers.pop(id)
        if answer.model or answer.usage:
            self._usage.setdefault(answer.model, Counter()).update(answer.usage)
        if answer.has_reasoning:
            yield {"type": "REASONING_MESSAGE_END", "messageId": f"{id}-reasoning"}
        if answer.has_text:
            yield {"type": "TEXT_MESSAGE_END", "messageId": id}
        for call in answer.calls:
            yield {"type": "TOOL_CALL_END", "toolCallId": call}


def in_pieces(event: Json) -> list[Json]:
    """An event with a long `delta` as several ones."""
    return [{**event, "delta": piece} for piece in parts.cut(event["delta"])] if "delta" in event else [event]


def shortened(value: Any) -> Any:
    """What stands for an event that exceeds an append, after its parts. Each text that is cut says so."""
    if isinstance(value, dict):
        return {key: shortened(member) for key, member in value.items()}
    if isinstance(value, list):
        return [shortened(element) for element in value]
    if isinstance(value, str) and len(value) > SHORTENED_LENGTH:
        return f"{value[:SHORTENED_LENGTH]}… [cut: the events ursula-part before this one have all {len(value)} characters]"
    return value


def question_of(value: object) -> str:
    return clean(value) if isinstance(value, str) else json_of(value)
