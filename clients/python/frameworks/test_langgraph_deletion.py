"""Deleting a thread or a run also deletes what was recorded of it."""

from __future__ import annotations

from typing import Any
from uuid import uuid4

from harness import FrameworkTest
from langgraph_agent import agent, question, thread

from ursula_client import Ursula, UrsulaError
from ursula_client.langgraph import RecordedGraph, UrsulaSaver


def folders_with(client: Ursula, text: str) -> set[str]:
    return {event.stream.partition("/")[0] for event in client.search(contains=text)}


class Deletion(FrameworkTest):
    def setUp(self) -> None:
        super().setUp()
        self.client = self.new_bucket()

    def new_bucket(self) -> Ursula:
        client = self.connect(self.server.url)
        client.bucket = uuid4().hex
        client.create_bucket()
        return client

    def test_another_process_deletes_the_runs_of_a_thread_wherever_they_are(self) -> None:
        other_bucket = self.new_bucket()
        graph = agent(UrsulaSaver(self.client))
        for client, prefix in ((self.client, "langgraph-runs/"), (self.client, "mine/"), (other_bucket, "far/")):
            RecordedGraph(graph, client, prefix=prefix).invoke(question("private"), thread("1"))
        self.assertEqual(folders_with(self.client, "private"), {"langgraph", "langgraph-runs", "mine"})

        UrsulaSaver(self.client).delete_thread("1")
        self.assertEqual([*self.client.list(), *other_bucket.list()], [])

    def test_the_runs_of_other_threads_and_savers_stay(self) -> None:
        saver = UrsulaSaver(self.client)
        RecordedGraph(agent(saver), self.client).invoke(question("kept"), thread("10"))
        RecordedGraph(agent(UrsulaSaver(self.client, prefix="other/")), self.client).invoke(question("kept"), thread("1"))
        kept = list(self.client.list())

        RecordedGraph(agent(saver), self.client).invoke(question("private"), thread("1"))
        saver.delete_thread("1")
        self.assertEqual(list(self.client.list()), kept)

    def test_a_thread_of_an_earlier_release_loses_its_runs(self) -> None:
        RecordedGraph(agent(UrsulaSaver(self.client)), self.client).invoke(question("private"), thread("1"))
        self.client.stream("langgraph/1").update_attributes({"runs:langgraph-runs/": None})

        UrsulaSaver(self.client).delete_thread("1")
        self.assertEqual(list(self.client.list()), [])

    def test_runs_that_the_token_cannot_reach_keep_their_thread(self) -> None:
        allowing = self.server_with_tokens()
        client = allowing("read,append,create")
        graph = agent(UrsulaSaver(client))
        RecordedGraph(graph, client).invoke(question("private"), thread("recorded"))
        graph.invoke(question("private"), thread("plain"))

        saver = UrsulaSaver(allowing("read,delete", "--prefix", "langgraph/"))
        self.assertRaisesRegex(UrsulaError, "forbidden", saver.delete_thread, "recorded")
        saver.delete_thread("plain")
        self.assertEqual(list(client.list("langgraph/")), ["langgraph/recorded"])

    def test_delete_for_runs_deletes_their_recordings(self) -> None:
        saver = UrsulaSaver(self.client)
        for text in ("kept", "private"):
            config: Any = {**thread("1"), "metadata": {"run_id": f"run-{text}"}}
            RecordedGraph(agent(saver), self.client).invoke(question(text), config)

        saver.delete_for_runs(["run-private"])
        self.assertEqual(folders_with(self.client, "private"), set())
        self.assertEqual(folders_with(self.client, "kept"), {"langgraph", "langgraph-runs"})
