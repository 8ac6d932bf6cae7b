"""A plugin of pytest that runs LangGraph's tests with `UrsulaSaver` in place of its savers."""

from __future__ import annotations

import sys
from contextlib import nullcontext
from typing import Any

import pytest
import selection
from langgraph.checkpoint.memory import InMemorySaver

from ursula_client.langgraph import UrsulaSaver

pytest_plugins = ["selection"]
selection.stores |= {"sync_checkpointer", "async_checkpointer", "InMemorySaver"}


class Saver(UrsulaSaver):
    def __init__(self, *, serde: Any = None) -> None:
        super().__init__(selection.url(), prefix=selection.new_prefix(), serde=serde)


def pytest_collection_modifyitems(config: pytest.Config, items: list[Any]) -> None:
    # The fixtures have a variant for each of LangGraph's savers. One becomes ours, and the others do not run.
    fixtures: Any = sys.modules["tests.conftest"]
    fixtures._checkpointer_memory = lambda: nullcontext(Saver())
    items[:] = [item for item in items if variant_of(item) in (None, "memory")]
    selection.select("langgraph", config, items)
    for module in {item.module for item in items}:
        if getattr(module, "InMemorySaver", None) is InMemorySaver:
            module.InMemorySaver = Saver


def variant_of(item: Any) -> Any:
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    return parameters.get("sync_checkpointer") or parameters.get("async_checkpointer")
