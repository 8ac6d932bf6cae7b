"""The messages of LangChain in the form that the console and AG-UI read, and the title of a conversation. Pure."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from langchain_core.messages import AIMessage, BaseMessage, ChatMessage, HumanMessage, SystemMessage, ToolMessage, convert_to_messages
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer

from .. import runs
from .values import Json

FRAMEWORK = "langgraph"
# How many messages are shown again when the last one that was shown has been removed. The console skips ids that it knows.
REPEATED_MAX = 8
ROLES = ((HumanMessage, "user"), (AIMessage, "assistant"), (SystemMessage, "system"), (ToolMessage, "tool"))


def is_plain(serde: object) -> bool:
    """Whether a serializer is known not to encrypt."""
    return type(serde) is JsonPlusSerializer


def clean(text: str) -> str:
    """A text without lone surrogates, which UTF-8 lacks."""
    return text.encode(errors="replace").decode()


def text_of(message: BaseMessage) -> str:
    return clean(str(message.text))


def reasoning_of(message: BaseMessage) -> str:
    return clean("".join(block.get("reasoning", "") for block in message.content_blocks if block["type"] == "reasoning"))


def usage_of(message: BaseMessage) -> dict[str, int] | None:
    """Its tokens, with the names of AG-UI."""
    usage = message.usage_metadata if isinstance(message, AIMessage) else None
    return {"inputTokens": usage["input_tokens"], "outputTokens": usage["output_tokens"]} if usage else None


def model_of(message: BaseMessage) -> str:
    return clean(str(message.response_metadata.get("model_name") or ""))


def json_of(value: object) -> str:
    try:
        return clean(json.dumps(value, ensure_ascii=False, default=str))
    except (TypeError, ValueError):
        # JSON has no keys such as tuples, and no cycles.
        return json.dumps(repr(value))


def as_messages(value: Any) -> list[BaseMessage]:
    """The messages in a value that `add_messages` would take. A channel of that name can hold anything, so the rest is left out."""
    found: list[BaseMessage] = []
    for item in value if isinstance(value, list) else [value]:
        try:
            found += convert_to_messages([item])
        except (ValueError, TypeError, KeyError, AttributeError, NotImplementedError):
            continue
    return found


def messages_in(state: object) -> list[BaseMessage]:
    """The messages in a state or an update."""
    return as_messages(state.get("messages") if isinstance(state, Mapping) else getattr(state, "messages", None))


def role_of(message: BaseMessage) -> str | None:
    if isinstance(message, ChatMessage):
        return message.role
    return next((role for kind, role in ROLES if isinstance(message, kind)), None)


def first_question(messages: Sequence[BaseMessage]) -> str:
    return next((runs.text_of(message.content) for message in messages if role_of(message) == "user"), "")


def question_in(values: Mapping[str, Any]) -> str:
    """The first message of a user in the channels of a checkpoint, or else in its input."""
    return first_question(messages_in(values)) or first_question(messages_in(values.get("__start__")))


def shown(value: object) -> list[Json]:
    """Messages as AG-UI has them, with their text, their tool calls and their tokens."""
    result = []
    for message in as_messages(value):
        if (role := role_of(message)) is None:
            continue
        entry: Json = {**({"id": message.id} if message.id else {}), "role": role, "content": text_of(message)}
        if isinstance(message, ToolMessage):
            entry["toolCallId"] = message.tool_call_id
        elif isinstance(message, AIMessage) and message.tool_calls:
            entry["toolCalls"] = [
                {"id": call["id"] or "", "type": "function", "function": {"name": call["name"], "arguments": json_of(call["args"])}}
                for call in message.tool_calls
            ]
        if isinstance(message, ToolMessage) and message.status == "error":
            entry["status"] = "error"
        if (usage := usage_of(message)) is not None:
            entry["usage"] = usage
        if model := model_of(message):
            entry["model"] = model
        result.append(entry)
    return result


def news(messages: object, before: Sequence[Any] | None) -> Json:
    """The fields of a record for the console: the `messages` that its parent has not shown, and how far they are `shown` now."""
    if not isinstance(messages, list) or not messages:
        return {}
    count, last = before or (0, None)
    if count and not (count <= len(messages) and id_of(messages[count - 1]) == last):
        later = (index + 1 for index in reversed(range(len(messages))) if last and id_of(messages[index]) == last)
        count = next(later, max(0, len(messages) - REPEATED_MAX))
    added = shown(messages[count:])
    return {"shown": [len(messages), id_of(messages[-1])], **({"messages": added} if added else {})}


def id_of(message: object) -> str | None:
    return message.id if isinstance(message, BaseMessage) else None
