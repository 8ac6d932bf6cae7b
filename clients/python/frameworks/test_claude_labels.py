"""The titles and statuses of live and of imported sessions, from the vectors in clients/testing and with the SDK's own import."""

from __future__ import annotations

import asyncio
import json
import os
import uuid
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any
from unittest import mock

from claude_agent_sdk import SessionKey, import_session_to_store
from harness import FrameworkTest, eventually

from tests.test_timers import ids
from tests.test_vectors import vectors
from ursula_client.claude import UrsulaSessionStore

KEY: SessionKey = {"project_key": "p", "session_id": "s"}
VECTORS = vectors("run_claude")
DAY_SECONDS = 86_400


def entry_of(name: str, age_seconds: float | None) -> Any:
    entry = {**VECTORS["entries"][name], "uuid": name}
    if age_seconds is not None:
        written = datetime.now(timezone.utc) - timedelta(seconds=age_seconds)
        entry["timestamp"] = written.isoformat(timespec="milliseconds").replace("+00:00", "Z")
    return entry


class Labels(FrameworkTest):
    def test_the_title_is_the_first_question(self) -> None:
        for case in VECTORS["titles"]:
            with self.subTest(case["name"]):
                store = UrsulaSessionStore(self.client, prefix=f"{self.name()}/")
                asyncio.run(store.append(KEY, case["entries"]))

                attributes = self.client.stream(store.stream_name(KEY)).attributes().data
                self.assertEqual(attributes.get("title"), case["title"])

    def test_only_a_live_session_is_running(self) -> None:
        for case in VECTORS["statuses"]:
            with self.subTest(case["name"]):
                self.check_status(case["steps"], case["status"])

    def check_status(self, steps: list[Any], status: str) -> None:
        prefix = f"{self.name()}/"
        stores = [UrsulaSessionStore(self.client, prefix=prefix)]
        stream = self.client.stream(stores[0].stream_name(KEY))

        for step in steps:
            if step.get("reopen"):
                stores.append(UrsulaSessionStore(self.client, prefix=prefix))
            if step.get("mark"):
                stream.update_attributes({"status": "failed", "error": "abandoned"})
            else:
                asyncio.run(stores[-1].append(KEY, [entry_of(name, step["age_s"]) for name in step["append"]]))

        self.assertEqual(stream.attributes().data["status"], status)
        eventually(lambda: ids(stream) == (["alive"] if status == "running" else []))

    def test_the_sdk_imports_a_session_with_its_subagent(self) -> None:
        home, session = Path(self.folder()), str(uuid.uuid4())
        files = {f"{session}.jsonl": ["command", "question", "call", "result", "text"], f"{session}/subagents/agent-a.jsonl": ["question"]}
        for path, names in files.items():
            file = home / "projects/-shop" / path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text("".join(json.dumps(entry_of(name, DAY_SECONDS)) + "\n" for name in names))

        prefix = f"{self.name()}/"
        store = UrsulaSessionStore(self.client, prefix=prefix)
        with mock.patch.dict(os.environ, CLAUDE_CONFIG_DIR=str(home)):
            asyncio.run(import_session_to_store(session, store, batch_size=2))

        found = [(one.attributes["title"], one.attributes["status"], one.timers) for one in self.client.streams(prefix, order="name")]
        self.assertEqual(found, [("Why is the total off?", "done", 0), ("Why is the total off?", "stopped", 0)])
