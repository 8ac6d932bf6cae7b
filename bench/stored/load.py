"""Seeded runs and traces. Their text is from the language reference that comes with Python."""

import dataclasses
import functools
import json
import random
import re
import uuid
from collections.abc import Iterator
from pydoc_data.topics import topics
from typing import Any

RUN_BYTES = 48_000
# One run in a hundred streams this text.
NEEDLE = "the harbour ferry is late"
# Long words take several tokens.
TOKEN = re.compile(r" ?(?:\w{1,7}|\S)")
PARAGRAPHS = sorted({" ".join(part.split()) for topic in topics.values() for part in topic.split("\n\n")})
PROSE = [paragraph for paragraph in PARAGRAPHS if paragraph.endswith(".") and len(paragraph) > 80]
ENCODER = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))


def encode(value: object) -> bytes:
    return ENCODER.encode(value).encode()


class Author(random.Random):
    def text(self, length: int) -> str:
        """Random paragraphs. Few repeat within a stream, and the store compresses each stream alone."""
        text = ""
        while len(text) < length:
            text += self.choice(PROSE) + " "
        return text[:length]

    def uuid(self) -> str:
        return str(uuid.UUID(bytes=self.randbytes(16)))

    def hex(self, size: int) -> str:
        return self.randbytes(size).hex()


@dataclasses.dataclass(frozen=True)
class Run:
    name: bytes
    producer: bytes
    attributes: bytes
    events: list[bytes]
    tokens: int
    has_needle: bool

    @property
    def path(self) -> str:
        return f"/default/{self.name.decode()}"

    def line(self, seq: int) -> bytes:
        """For a request that appends to many streams."""
        create = b"" if seq else b',"create":{"attributes":%b}' % self.attributes
        fields = (self.name, self.events[seq], self.producer, seq, create)
        return b'{"stream":"%b","data":%b,"producer":{"id":"%b","epoch":0,"seq":%d}%b}' % fields


@functools.cache
def run(number: int) -> Run:
    """A question, an answer, the result of a tool, and another answer: in AG-UI, or in the format of the AI SDK."""
    author = Author(number)
    run_id = author.uuid()
    question = author.text(200)
    result = {"toolCallId": f"call_{author.hex(12)}", "content": author.text(author.randint(500, 5000))}
    if number % 2:
        kinds = ("RUN_STARTED", "TOOL_CALL_RESULT", "RUN_FINISHED")
        deltas = [{"type": "TEXT_MESSAGE_CONTENT", "messageId": author.uuid()} for _ in range(2)]
    else:
        kinds = ("start", "tool-output-available", "finish")
        deltas = [{"type": "text-delta", "id": f"msg_{author.hex(16)}"} for _ in range(2)]
    has_needle = number % 100 == 0

    answer_bytes = RUN_BYTES * author.uniform(0.5, 1.5) - len(question) - len(result["content"])
    first_bytes = answer_bytes * author.random()
    events = [encode({"type": kinds[0], "runId": run_id, "input": question})]
    events += tokens(deltas[0], author.text(6000), first_bytes)
    events.append(encode({"type": kinds[1], **result}))
    events += tokens(deltas[1], author.text(6000), answer_bytes - first_bytes)
    if has_needle:
        events += tokens(deltas[1], f" {NEEDLE}", RUN_BYTES)
    events.append(encode({"type": kinds[2], "runId": run_id}))

    user = f"user-{author.randrange(500)}"
    count = len(events) - len(kinds)
    attributes = encode({"user": user, "title": question[:60], "model": "small", "status": "done", "tokens": count})
    return Run(f"runs/{user}/{run_id}".encode(), author.hex(16).encode(), attributes, events, count, has_needle)


def tokens(delta: dict[str, str], text: str, left_bytes: float) -> Iterator[bytes]:
    """An event for each token of the text, while they fit."""
    members = encode(delta)[:-1]
    for token in TOKEN.finditer(text):
        event = b'%b,"delta":%b}' % (members, encode(token[0]))
        left_bytes -= len(event) + 1
        if left_bytes < 0:
            return
        yield event


def stream_bytes(events: list[bytes]) -> int:
    """A stream stores a separator with each event."""
    return sum(map(len, events)) + len(events)


def interleave(runs: list[Run], live_max: int) -> Iterator[list[bytes]]:
    """Yields one line of each live run at a time. A new run takes the place of one that has ended."""
    waiting = runs[::-1]
    live: list[tuple[Run, int]] = []
    while live or waiting:
        while waiting and len(live) < live_max:
            live.append((waiting.pop(), 0))
        yield [run.line(seq) for run, seq in live]
        live = [(run, seq + 1) for run, seq in live if seq + 1 < len(run.events)]


def trace(number: int) -> list[dict[str, Any]]:
    """Spans in OTLP's JSON. As in real agents, each call of the model has the instructions and all earlier messages."""
    author = Author(f"trace {number}")
    trace_id = author.hex(16)

    def span(operation: str, parent: str, attributes: dict[str, str]) -> dict[str, Any]:
        start = 1_800_000_000 * 10**9 + author.randrange(10**11)
        pairs = {"operation.name": operation, **attributes}.items()
        return {
            "traceId": trace_id,
            "spanId": author.hex(8),
            "parentSpanId": parent,
            "name": operation,
            "startTimeUnixNano": str(start),
            "endTimeUnixNano": str(start + author.randrange(10**10)),
            "attributes": [{"key": f"gen_ai.{key}", "value": {"stringValue": text}} for key, text in pairs],
        }

    def message(role: str, text: str) -> dict[str, Any]:
        return {"role": role, "parts": [{"type": "text", "content": text}]}

    root = span("invoke_agent", "", {})
    request = {"request.model": "small", "system_instructions": Author("instructions").text(6000)}
    messages = [message("user", author.text(200))]
    spans = []
    for _ in range(author.randint(2, 8)):
        answer = message("assistant", author.text(500))
        result = author.text(author.randint(500, 5000))
        texts = {"input.messages": ENCODER.encode(messages), "output.messages": ENCODER.encode([answer])}
        spans.append(span("chat", root["spanId"], request | texts))
        spans.append(span("execute_tool", root["spanId"], {"tool.name": "lookup", "tool.call.result": result}))
        messages += [answer, message("tool", result)]
    return [*spans, root]
