"""What sessions and traces need to know about the items of a conversation. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from .. import runs

FRAMEWORK = "openai-agents"

Item = Mapping[str, Any]
"""An item of the Responses API, or a message of Chat Completions."""


def first_user_text(items: Iterable[object]) -> str:
    texts = (runs.text_of(item.get("content")) for item in items if isinstance(item, Mapping) and item.get("role") == "user")
    return next((text for text in texts if runs.title(text)), "")


def is_compaction(item: object) -> bool:
    return isinstance(item, Mapping) and item.get("type") == "compaction"


def is_from_model(item: Item) -> bool:
    if "role" in item:
        return bool(item["role"] == "assistant")
    return not str(item.get("type")).endswith(("_output", "_response"))


def calls_in(item: Item) -> list[str]:
    """The ids of the function calls that an item begins."""
    if item.get("type") == "function_call":
        return [str(item.get("call_id"))]
    return [str(call.get("id")) for call in item.get("tool_calls") or () if isinstance(call, Mapping)]


def answered_call(item: Item) -> str | None:
    """The id of the function call whose result an item is."""
    if item.get("type") == "function_call_output":
        return str(item.get("call_id"))
    return str(item.get("tool_call_id")) if item.get("role") == "tool" else None
