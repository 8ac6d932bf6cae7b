"""The permissions that the guides name: a token with exactly those is enough, and a refused call changes nothing."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any
from unittest import mock

from agents import Runner, set_trace_processors
from claude_agent_sdk import SessionKey
from harness import FrameworkTest
from langgraph_agent import agent, question, texts, thread
from openai_support import agent as openai_agent
from openai_support import user

from ursula_client import UrsulaError
from ursula_client.claude import UrsulaSessionStore
from ursula_client.langgraph import RecordedGraph, UrsulaSaver
from ursula_client.openai_agents import UrsulaSession, UrsulaTracingProcessor

run = asyncio.run
SNAPSHOT_AFTER_BYTES = "ursula_client.integrations.langgraph.thread.SNAPSHOT_AFTER_BYTES"


class Permissions(FrameworkTest):
    def setUp(self) -> None:
        super().setUp()
        self.allowing = self.server_with_tokens()
        self.reader = self.allowing("read")

    def test_langgraph_saver(self) -> None:
        graph, stream = agent(UrsulaSaver(self.allowing("read,append,create,snapshot"))), self.reader.stream("langgraph/t")
        with mock.patch(SNAPSHOT_AFTER_BYTES, 0), self.assertNoLogs("ursula_client"):
            graph.invoke(question("one"), {**thread(), "metadata": {"run_id": "r"}})
        self.assertTrue(stream.snapshots())
        tail = stream.info().tail
        for allow, lacking in (("read,append,snapshot", "delete"), ("read,append,delete", "snapshot")):
            saver = UrsulaSaver(self.allowing(allow))
            self.assertRaisesRegex(UrsulaError, f"permission {lacking}", saver.prune, ["t"])
            self.assertRaisesRegex(UrsulaError, f"permission {lacking}", saver.delete_for_runs, ["r"])
            self.assertEqual(stream.info().tail, tail)
        saver = UrsulaSaver(self.allowing("read,append,delete,snapshot"))
        saver.prune(["t", "missing"])
        self.assertEqual(texts(agent(UrsulaSaver(self.reader)).get_state(thread()).values), ["one", "re: one"])
        saver.delete_for_runs(["r"])
        self.assertEqual((list(UrsulaSaver(self.reader).list(thread())), stream.snapshots()), ([], []))
        UrsulaSaver(self.allowing("read,delete")).delete_thread("t")
        self.assertEqual(list(self.reader.list()), [])

    def test_langgraph_warns_once_without_the_permission_for_snapshots(self) -> None:
        graph = agent(UrsulaSaver(self.allowing("read,append,create")))
        with mock.patch(SNAPSHOT_AFTER_BYTES, 0), self.assertLogs("ursula_client", "WARNING") as logs:
            for id in "aab":
                graph.invoke(question("one"), thread(id))
        self.assertEqual(len(logs.output), 1)
        self.assertIn("permission snapshot", logs.output[0])

    def test_langgraph_recorder(self) -> None:
        RecordedGraph(agent(), self.allowing("append,create")).invoke(question("one"), thread())
        self.assertEqual([details.attributes["status"] for details in self.reader.streams("langgraph-runs/", order="name")], ["done"])

    def test_openai_session_and_traces(self) -> None:
        session = UrsulaSession(self.allowing("read,append,create"), "s")
        traces = UrsulaTracingProcessor(self.allowing("append,create"))
        set_trace_processors([traces])
        self.addCleanup(set_trace_processors, [])
        run(Runner.run(openai_agent(), "one", session=session))
        traces.force_flush()
        self.assertEqual(
            [(s.attributes["title"], s.attributes["status"]) for s in self.reader.streams("openai/traces/", order="name")],
            [("one", "done")],
        )
        run(session.pop_item())
        self.assertRaisesRegex(UrsulaError, "permission delete", run, session.clear_session())
        self.assertEqual(run(UrsulaSession(self.reader, "s").get_items()), [user("one")])
        run(UrsulaSession(self.allowing("read,append,delete"), "s").clear_session())
        self.assertEqual(run(session.get_items()), [])
        self.assertEqual(list(self.reader.list("openai/traces/")), [])

    def test_claude_store(self) -> None:
        key: SessionKey = {"project_key": "p", "session_id": "s"}
        entries: list[Any] = [{"type": "user", "uuid": "a"}, {"type": "user", "uuid": "b"}]
        writer, reading = self.allowing("read,append,create"), UrsulaSessionStore(self.reader)
        with self.assertNoLogs("ursula_client"):
            for entry in entries:
                run(UrsulaSessionStore(writer).append(key, [entry]))
            run(UrsulaSessionStore(writer).append({**key, "subpath": "agent"}, entries))
        self.assertRaisesRegex(UrsulaError, "permission delete", run, UrsulaSessionStore(writer).delete(key))
        self.assertEqual((run(reading.load(key)), run(reading.list_subkeys(key))), (entries, ["agent"]))
        self.assertEqual([one["session_id"] for one in run(reading.list_session_summaries("p"))], ["s"])
        run(UrsulaSessionStore(self.allowing("read,delete")).delete(key))
        self.assertEqual(list(self.reader.list()), [])


class Scope(FrameworkTest):
    def test_a_session_whose_traces_are_outside_the_token_is_not_cleared(self) -> None:
        allowing = self.server_with_tokens()
        session = UrsulaSession(allowing("read,append,create,delete", "--prefix", "openai/"), "s")
        traces = UrsulaTracingProcessor(allowing("append,create"), prefix="traces/")
        set_trace_processors([traces])
        self.addCleanup(set_trace_processors, [])
        run(Runner.run(openai_agent(), "one", session=session))

        self.assertRaisesRegex(UrsulaError, "forbidden", run, session.clear_session())

        self.assertEqual(run(session.get_items())[0], user("one"))

    def test_a_conversation_outside_the_token_is_neither_empty_nor_deleted(self) -> None:
        client = self.server_with_tokens()("read,append,create,delete,snapshot", "--prefix", "other/")
        saver = UrsulaSaver(client)
        session = UrsulaSession(client, "s")
        store = UrsulaSessionStore(client)
        key: SessionKey = {"project_key": "p", "session_id": "s"}

        calls: dict[str, Callable[[], object]] = {
            "get_tuple": lambda: saver.get_tuple(thread()),
            "list": lambda: list(saver.list(thread())),
            "list of all threads": lambda: list(saver.list(None)),
            "prune": lambda: saver.prune(["t"]),
            "delete_thread": lambda: saver.delete_thread("t"),
            "delete_for_runs": lambda: saver.delete_for_runs(["r"]),
            "get_items": lambda: run(session.get_items()),
            "pop_item": lambda: run(session.pop_item()),
            "clear_session": lambda: run(session.clear_session()),
            "load": lambda: run(store.load(key)),
            "list_sessions": lambda: run(store.list_sessions("p")),
            "delete": lambda: run(store.delete(key)),
        }
        for name, call in calls.items():
            with self.subTest(name):
                self.assertRaisesRegex(UrsulaError, "forbidden", call)
