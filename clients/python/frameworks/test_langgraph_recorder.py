"""The events, the status and the output of recorded runs, and the code of the guide."""

from __future__ import annotations

import asyncio
import json
import threading
import uuid
from collections.abc import Callable
from typing import Any
from urllib.request import urlopen

from harness import PATIENCE_SECONDS, FrameworkTest, data_of, eventually, in_background, refusal
from langchain_core.messages import AIMessage
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Command, Send
from langgraph_agent import Graph, Model, agent, nested, question, texts, thread
from test_langgraph_saver import Opaque

from ursula_client import UrsulaError
from ursula_client.langgraph import RecordedGraph, UrsulaSaver

# The field that names what an event begins, continues or ends.
FAMILIES = {"STEP": "stepName", "TEXT_MESSAGE": "messageId", "REASONING_MESSAGE": "messageId", "TOOL_CALL": "toolCallId"}


def one_node(node: Callable[[MessagesState], Any]) -> Graph:
    return StateGraph(MessagesState).add_node("node", lambda state: node(state)).add_edge(START, "node").compile()


class RecorderTest(FrameworkTest):
    def setUp(self) -> None:
        super().setUp()
        self.prefix = f"{self.name()}/"
        self.saver = UrsulaSaver(self.server.url, prefix=f"{self.name()}/")

    def recorded(self, graph: Graph, url: str | None = None) -> RecordedGraph:
        return RecordedGraph(graph, url or self.server.url, prefix=self.prefix)

    def last_run(self) -> tuple[str, list[Any], dict[str, Any]]:
        """Its stream, its events and its attributes. The events must be in an order that AG-UI allows."""
        (details,) = self.client.streams(self.prefix, order="recent", limit=1)
        events, running = data_of(self.client.stream(details.name).read()), set[tuple[str, str]]()
        self.assertEqual([event["type"] for event in events if event["type"].startswith("RUN_")], ["RUN_STARTED", events[-1]["type"]])
        for event in events[1:-1]:
            family, _, phase = event["type"].rpartition("_")
            item = family, event[FAMILIES[family]]
            self.assertEqual(item in running, phase not in ("START", "STARTED", "RESULT"), event)
            running ^= {item} if phase in ("START", "STARTED", "END", "FINISHED") else set()
        self.assertEqual((running, details.is_closed), (set(), True))
        return details.name, events, details.attributes

    def test_steps_tool_calls_and_tokens_are_readable_in_the_console(self) -> None:
        async def work(url: str) -> Any:
            return await self.recorded(nested(), url).ainvoke(question("look up owl"))

        for is_async in (False, True):
            state = self.assert_loop_turns(work) if is_async else self.recorded(nested()).invoke(question("look up owl"))
            self.assertEqual(texts(state), ["look up owl", "", "OWL", "re: OWL"])
            name, events, attributes = self.last_run()
            self.assertEqual(attributes, {"title": "look up owl", "status": "done", "framework": "langgraph"})
            self.assertEqual([event["delta"] for event in events if "delta" in event][-2:], ["re: ", "OWL"])
            turns = self.conversation(name)
            titles = ["user", "inner", "inner/model", "look_up", "inner/tools", "inner/model", "assistant"]
            self.assertEqual([turn["title"] for turn in turns], titles)
            self.assertEqual((turns[3]["text"], turns[3]["result"], turns[6]["text"]), ('{"word": "owl"}', "OWL", "re: OWL"))

    def test_the_fold_of_the_server_has_the_reasoning_and_the_answer(self) -> None:
        answer = AIMessage([{"type": "reasoning", "reasoning": "A greeting."}, {"type": "text", "text": "Hello."}])
        self.recorded(one_node(lambda _: {"messages": [answer]})).invoke(question("hi"))
        with urlopen(f"{self.server.url}/v1/stream/__ds/preview/{self.last_run()[0]}?fold=ag-ui") as response:
            state = json.load(response)
        messages = [(message["role"], message["content"]) for message in state["messages"]]
        self.assertEqual((messages, state["open"]), ([("user", "hi"), ("reasoning", "A greeting."), ("assistant", "Hello.")], []))

    def test_tokens_are_stored_while_the_step_runs(self) -> None:
        seen, run_id = threading.Event(), uuid.uuid4()
        graph = self.recorded(one_node(lambda state: {"messages": [Model().invoke(state["messages"])][: seen.wait(PATIENCE_SECONDS)]}))
        result = in_background(lambda: graph.invoke(question("hi"), {**thread(), "run_id": run_id}))
        stream = self.client.stream(graph.stream_name("t", run_id))
        next(event for event in stream.follow() if event.data.get("delta") == "re: ")
        self.assertEqual(stream.attributes().data["status"], "running")
        seen.set()
        self.assertEqual(texts(result()), ["hi", "re: hi"])
        self.assertRaisesRegex(UrsulaError, "own run_id", graph.invoke, question("hi"), {**thread(), "run_id": run_id})

    def test_the_caller_gets_the_output_of_the_graph(self) -> None:
        graph = one_node(lambda _: {"messages": [{"role": "assistant", "content": "b", "id": "2"}]})
        outer = StateGraph(MessagesState).add_node("inner", graph).add_edge(START, "inner").compile()
        given: Any = {"messages": [{"role": "user", "content": "a", "id": "1"}]}
        choices: list[dict[str, Any]] = [{}, {"stream_mode": "values"}, {"stream_mode": ["updates", "values"]}]
        for options in choices:
            self.assertEqual([*self.recorded(outer).stream(given, **options)], [*outer.stream(given, **options)])
            self.assertEqual(
                [*self.recorded(graph).stream(given, subgraphs=True, **options)], [*graph.stream(given, subgraphs=True, **options)]
            )

    def test_parallel_steps_have_their_own_names(self) -> None:
        builder = StateGraph(MessagesState).add_node("work", lambda state: {"messages": [Model().invoke(state["messages"])]})
        self.recorded(builder.add_conditional_edges(START, lambda state: [Send("work", state)] * 2).compile()).invoke(question("hi"))
        self.assertEqual([event["stepName"] for event in self.last_run()[1] if event["type"] == "STEP_STARTED"], ["work", "work (2)"])

    def test_an_interrupt_stops_the_run_and_the_next_one_resumes(self) -> None:
        graph = self.recorded(nested(self.saver))
        (waiting,) = graph.invoke(question("look up a secret"), thread())["__interrupt__"]
        _, events, attributes = self.last_run()
        outcome = {"type": "interrupt", "interrupts": [{"id": waiting.id, "reason": "interrupt", "message": "may I?"}]}
        self.assertEqual((events[-1]["outcome"], attributes["status"]), (outcome, "stopped"))
        self.assertEqual(texts(graph.invoke(Command(resume="yes"), thread()))[-1], "re: yes")
        self.assertEqual(self.last_run()[2]["status"], "done")

    def test_an_error_fails_the_run(self) -> None:
        self.assertRaisesRegex(RuntimeError, "is down", self.recorded(agent()).invoke, question("fail"))
        _, events, attributes = self.last_run()
        self.assertEqual((events[-1]["message"], attributes["status"]), ("the model is down", "failed"))

    def test_a_caller_that_leaves_stops_the_run(self) -> None:
        async def cancel() -> None:
            began = asyncio.Event()

            async def wait(state: MessagesState) -> None:
                began.set()
                await asyncio.Event().wait()

            graph = self.recorded(StateGraph(MessagesState).add_node(wait).add_edge(START, "wait").compile())
            task = asyncio.create_task(graph.ainvoke(question("hi")))
            await began.wait()
            task.cancel()
            await asyncio.wait([task])

        def leave() -> None:
            chunks = self.recorded(agent()).stream(question("hi"), stream_mode="messages")
            next(chunks)
            chunks.close()

        for stop in (leave, lambda: asyncio.run(cancel())):
            stop()
            eventually(lambda: all(details.is_closed for details in self.client.streams(self.prefix, order="name")))
            _, events, attributes = self.last_run()
            self.assertEqual((events[-1]["outcome"], attributes["status"]), ({"type": "cancelled"}, "stopped"))

    def test_a_failure_to_store_reaches_the_caller(self) -> None:
        proxy = self.proxy()
        graph = self.recorded(one_node(lambda _: proxy.script({"method": "POST", **refusal(403, "forbidden"), "times": 100})), proxy.url)
        self.assertRaisesRegex(UrsulaError, "forbidden", graph.invoke, question("hi"))
        self.assertEqual([details.attributes["status"] for details in self.client.streams(self.prefix, order="name")], ["failed"])

    def test_plain_text_beside_an_encrypting_serializer_needs_consent(self) -> None:
        graph = agent(UrsulaSaver(self.server.url, prefix=f"{self.name()}/", serde=Opaque()))
        self.assertRaisesRegex(ValueError, "plain_text", RecordedGraph, graph, self.server.url)
        RecordedGraph(graph, self.server.url, prefix=self.prefix, plain_text=True).invoke(question("hi"), thread())
        self.assertEqual(self.last_run()[2]["title"], "hi")

    def test_the_guide_runs(self) -> None:
        self.run_guide("langgraph.md")
