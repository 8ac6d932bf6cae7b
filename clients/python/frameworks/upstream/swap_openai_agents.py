"""A plugin of pytest that runs the tests of the OpenAI Agents SDK with `UrsulaSession` in place of SQLite and of its list in memory."""

from __future__ import annotations

import asyncio
import importlib
from collections import defaultdict
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import agents
import agents.memory
import pytest
import selection

from ursula_client.openai_agents import UrsulaSession

pytest_plugins = ["selection"]
selection.stores |= {"SQLiteSession", "SimpleListSession"}
prefixes: dict[str, str] = defaultdict(selection.new_prefix)
"""One for each file of SQLite."""


class SQLiteSession(UrsulaSession):
    def __init__(self, session_id: str, db_path: object = ":memory:", session_settings: Any = None) -> None:
        prefix = selection.new_prefix() if db_path == ":memory:" else prefixes[str(db_path)]
        super().__init__(selection.url(), session_id, prefix=prefix, session_settings=session_settings)

    def close(self) -> None:
        pass


def blocking(work: Coroutine[Any, Any, Any]) -> Any:
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(asyncio.run, work).result()


def store_in_ursula(kind: Any) -> None:
    """Changes the class itself, because the tests derive others from it."""

    def create(self: Any, session_id: str = "test", history: Any = None) -> None:
        self.session_id, self._ignore_ids_for_matching, self._store = session_id, False, SQLiteSession(session_id)
        blocking(self._store.add_items(history or []))

    async def get_items(self: Any, limit: int | None = None) -> Any:
        return await self._store.get_items(limit)

    async def add_items(self: Any, items: Any) -> None:
        await self._store.add_items(items)

    async def pop_item(self: Any) -> Any:
        return await self._store.pop_item()

    async def clear_session(self: Any) -> None:
        await self._store.clear_session()

    kind.__init__, kind.get_items, kind.add_items, kind.pop_item, kind.clear_session = create, get_items, add_items, pop_item, clear_session
    kind.saved_items = kind._items = property(lambda self: blocking(self._store.get_items()))


def pytest_configure() -> None:
    for module in (agents, agents.memory):
        vars(module)["SQLiteSession"] = SQLiteSession
    store_in_ursula(importlib.import_module("tests.utils.simple_session").SimpleListSession)


def pytest_collection_modifyitems(config: pytest.Config, items: list[Any]) -> None:
    selection.select("openai-agents", config, items)
