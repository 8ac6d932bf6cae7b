"""The events, the status and the output of recorded runs, and the code of the guide."""

from __future__ import annotations

import asyncio
import itertools
import json
import operator
import re
import threading
import uuid
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Annotated, Any, TypedDict
from urllib.request import urlopen

from harness import PATIENCE_SECONDS, FrameworkTest, data_of, eventually, in_background, refusal
from langchain_core.callbacks import CallbackManager
from langchain_core.messages import AIMessage, HumanMessage, ToolMessage
from langgraph.config import get_stream_writer
from langgraph.func import entrypoint, task
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.graph.state import CompiledStateGraph
from langgraph.types import Command, Send
from langgraph_agent import Graph, Model, agent, nested, question, texts, thread
from test_langgraph_saver import Opaque

from ursula_client import UrsulaError
from ursula_client.langgraph import RecordedGraph, UrsulaSaver

# The field that names what an event begins, continues or ends.
FAMILIES = {"STEP": "stepName", "TEXT_MESSAGE": "messageId", "REASONING_MESSAGE": "messageId", "TOOL_CALL": "toolCallId"}
HOLDS = """
import sys
from langgraph_agent import agent, question
from ursula_client.langgraph import RecordedGraph

chunks = RecordedGraph(agent(), sys.argv[1], prefix=sys.argv[2]).stream(question("hi"), stream_mode="values")
next(chunks)
"""


class Plain(TypedDict):
    """Gives its messages no ids."""

    messages: Annotated[list[Any], operator.add]


def anonymous(output: object) -> str:
    """Without the ids that differ in each run. LangChain adds a number to that of an answer that is not streamed."""
    return re.sub(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}(-0)?", "ID", repr(output))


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
            self.assertEqual(attributes.pop("run"), events[0]["runId"])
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

    def test_the_caller_gets_exactly_the_output_of_the_graph(self) -> None:
        def answer(state: Any) -> Any:
            get_stream_writer()("progress")
            return {"messages": [Model().invoke(state["messages"]), AIMessage("no id")]}

        inner = StateGraph(Plain).add_node(answer).add_edge(START, "answer").compile()
        outer = StateGraph(Plain).add_node("inner", inner).add_node(answer).add_edge(START, "inner").add_edge("inner", "answer").compile()
        given: Any = {"messages": [HumanMessage("hi", id="1")]}
        modes = [None, "values", "messages", "custom", "tasks", ["updates", "messages", "custom"], ("values", "updates")]

        async def listed(chunks: Any) -> list[Any]:
            return [chunk async for chunk in chunks]

        calls: dict[str, Callable[[Any], Any]] = {
            "invoke": lambda graph: graph.invoke(given),
            "invoke with a mode": lambda graph: graph.invoke(given, stream_mode="updates", subgraphs=True),
            "batch": lambda graph: graph.batch([given]),
            "abatch": lambda graph: asyncio.run(graph.abatch([given])),
            "with_config": lambda graph: [*graph.with_config(tags=["mine"]).stream(given, stream_mode="messages")],
            "pipe": lambda graph: (graph | texts).invoke(given),
            "astream": lambda graph: asyncio.run(listed(graph.astream(given, stream_mode=["messages", "updates"]))),
            "astream_events": lambda graph: sorted(map(anonymous, asyncio.run(listed(graph.astream_events(given))))),
        }
        for mode, subgraphs, version in itertools.product(modes, (False, True), ("v1", "v2")):
            options = {"stream_mode": mode, "subgraphs": subgraphs, "version": version}
            calls[str(options)] = partial(lambda options, graph: [*graph.stream(given, **options)], options)
        for number, (name, call) in enumerate(calls.items(), 1):
            with self.subTest(name):
                self.assertEqual(anonymous(call(self.recorded(outer))), anonymous(call(outer)))
                deltas = [event["delta"] for event in self.last_run()[1] if "delta" in event]
                self.assertEqual(deltas[:4], ["hi", "re: ", "hi", "no id"])
                self.assertEqual((deltas.count("re: "), len([*self.client.list(self.prefix)])), (2, number))

    def test_has_the_state_of_the_graph_and_can_be_a_subgraph(self) -> None:
        graph = self.recorded(agent())
        self.assertIsInstance(graph, CompiledStateGraph)
        outer = StateGraph(MessagesState).add_node("inner", graph).add_edge(START, "inner").compile(checkpointer=self.saver)
        outer.invoke(question("look up a secret"), thread("outer"))
        name, events, attributes = self.last_run()
        self.assertEqual((name.split("/")[-2], events[-1]["outcome"]["type"], attributes["status"]), ("outer", "interrupt", "stopped"))
        inner: Any = outer.get_state(thread("outer"), subgraphs=True).tasks[0].state
        self.assertEqual(inner.next, ("tools",))

        graph.checkpointer = self.saver
        graph.invoke(question("look up owl"), thread())
        (result,) = (event for event in self.last_run()[1] if event["type"] == "TOOL_CALL_RESULT")
        self.assertEqual(result["messageId"], graph.get_state(thread()).values["messages"][2].id)
        graph.update_state(thread(), question("more"))
        self.assertEqual(texts(graph.graph.get_state(thread()).values)[-1], "more")

    def test_nothing_of_one_thread_reaches_the_run_of_another(self) -> None:
        together, shared = threading.Barrier(4, timeout=PATIENCE_SECONDS), CallbackManager([])

        def answer(state: MessagesState) -> Any:
            together.wait()
            nested(self.saver).invoke(question("of another thread"), thread(str(uuid.uuid4())))
            return {"messages": [Model().invoke(state["messages"])]}

        def ask(graph: RecordedGraph, *ids: str) -> Any:
            return graph.batch([*map(question, ids)], [{**thread(id), "callbacks": shared} for id in ids])

        graph = one_node(answer)
        for result in [in_background(partial(ask, self.recorded(graph), *ids)) for ids in ("ab", "cd")]:
            result()
        for id in "abcd":
            (name,) = self.client.list(f"{self.prefix}{id}/")
            self.assertEqual([turn["text"] or turn["title"] for turn in self.conversation(name)], [id, "node", f"re: {id}"])
        self.assertEqual(shared.handlers, [])

    def test_a_message_and_a_result_can_exceed_an_append(self) -> None:
        text = "x" * (17 << 20)
        self.recorded(one_node(lambda _: {"messages": [ToolMessage(text, tool_call_id="call")]})).invoke(question(text))
        (name,) = self.client.list(self.prefix)
        events = data_of(self.client.stream(name).read())
        self.assertTrue("".join(event.get("delta", "") for event in events) == text)
        whole = json.loads("".join(event["value"]["text"] for event in events if event["type"] == "CUSTOM"))
        self.assertTrue((whole["type"], whole["content"]) == ("TOOL_CALL_RESULT", text))
        self.assertEqual([event["type"] for event in events[-3:]], ["TOOL_CALL_RESULT", "STEP_FINISHED", "RUN_FINISHED"])
        self.assertIn(f"have all {len(text)} characters", events[-3]["content"])

    def test_the_end_of_the_program_stops_a_run_that_a_variable_holds(self) -> None:
        file = Path(self.folder()) / "holds.py"
        file.write_text(HOLDS, encoding="utf-8")
        program = self.child(str(file), self.server.url, self.prefix)
        program.finish()
        _, events, attributes = self.last_run()
        self.assertEqual((events[-1]["outcome"], attributes["status"], program.errors()), ({"type": "cancelled"}, "stopped", ""))

    def test_parallel_steps_have_their_own_names(self) -> None:
        together = threading.Barrier(2, timeout=PATIENCE_SECONDS)

        def work(state: MessagesState) -> Any:
            together.wait()
            return {"messages": [Model().invoke(state["messages"])]}

        builder = StateGraph(MessagesState).add_node(work)
        self.recorded(builder.add_conditional_edges(START, lambda state: [Send("work", state)] * 2).compile()).invoke(question("hi"))
        self.assertEqual([event["stepName"] for event in self.last_run()[1] if event["type"] == "STEP_STARTED"], ["work", "work (2)"])

    def test_a_task_of_the_functional_api_is_a_step(self) -> None:
        @task
        def answer(state: Any) -> Any:
            return Model().invoke(state["messages"])

        @entrypoint()
        def flow(state: Any) -> Any:
            return answer(state).result()

        self.recorded(flow).invoke(question("hi"))
        self.assertEqual(
            [turn["text"] or turn["title"] for turn in self.conversation(self.last_run()[0])], ["hi", "flow", "answer", "re: hi"]
        )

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
