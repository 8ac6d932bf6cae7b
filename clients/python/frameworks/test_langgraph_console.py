"""What the console shows of a graph, and forks from it: in a browser, with the real LangGraph."""

from __future__ import annotations

from typing import Any

from harness import FrameworkTest, data_of
from langchain_core.language_models import GenericFakeChatModel
from langchain_core.messages import AIMessage, BaseMessage, ToolMessage
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Send
from langgraph_agent import Graph, agent, filler, question, texts, thread

from ursula_client.langgraph import RecordedGraph, UrsulaSaver


class State(MessagesState):
    turns: int


class Console(FrameworkTest):
    def graph(self, received: list[list[str]], sends: bool) -> Graph:
        """With `sends`, the model gets a copy of the state from another channel."""

        def model(state: State) -> dict[str, Any]:
            received.append(texts(state))
            return {"messages": [AIMessage(f"answer {len(received)}")], "turns": state.get("turns", 0) + 1}

        builder = StateGraph(State).add_node(model)
        builder.add_conditional_edges(START, lambda state: Send("model", state) if sends else "model")
        return builder.compile(checkpointer=UrsulaSaver(self.server.url))

    def test_the_model_receives_the_message_that_was_edited_in_a_fork(self) -> None:
        for sends in (False, True):
            with self.subTest(sends=sends):
                id, received = self.name().replace("/", "-"), list[list[str]]()
                graph = self.graph(received, sends)
                # The long question makes later values deltas.
                for text in (filler(1), "I live in Australia", "Where do I live?"):
                    graph.invoke(question(text), thread(id))
                shown = self.fork_in_console(f"langgraph/{id}", "I live in Australia", "I live in Austria")
                self.assertEqual(shown["messages"], [filler(1), "answer 1", "I live in Austria"])
                self.assertEqual(([one["content"] for one in shown["state"]["messages"]], shown["state"]["turns"]), (shown["messages"], 1))
                state = eval(shown["line"], {"graph": graph})
                self.assertEqual((received[-1], texts(state)), (shown["messages"], [*shown["messages"], "answer 4"]))
                self.assertEqual(texts(graph.get_state(thread(id)).values)[2], "I live in Australia")

    def test_a_message_that_is_left_out_does_not_come_back(self) -> None:
        for left_out, expected in (("Rome", ["Paris", "answer 1"]), ("answer 2", ["Paris", "answer 1", "Rome", "answer 3"])):
            id, graph = self.name().replace("/", "-"), self.graph([], sends=False)
            for text in ("Paris", "Rome"):
                graph.invoke(question(text), thread(id), durability="sync")
            self.assertEqual(texts(eval(self.fork_in_console(f"langgraph/{id}", left_out, "")["line"], {"graph": graph})), expected)

    def test_a_run_records_its_model_its_tokens_and_the_cause_of_its_failure(self) -> None:
        usage: Any = {"input_tokens": 30, "output_tokens": 12, "total_tokens": 42}
        answer = AIMessage("Hm.", usage_metadata=usage, response_metadata={"model_name": "small"})
        model = GenericFakeChatModel(messages=iter([answer]), disable_streaming=True)

        def think(state: MessagesState) -> dict[str, list[BaseMessage]]:
            return {"messages": [model.invoke(state["messages"]), ToolMessage("No seat", tool_call_id="a", status="error")]}

        builder = StateGraph(MessagesState).add_node(think).add_node("inner", agent()).add_node("ask", lambda _: question("fail"))
        builder.add_edge(START, "think").add_edge("think", "ask").add_edge("ask", "inner")
        id = self.name().replace("/", "-")
        graph = RecordedGraph(builder.compile(checkpointer=UrsulaSaver(self.server.url)), self.server.url)
        self.assertRaises(RuntimeError, graph.invoke, question("Hello"), thread(id), durability="sync")
        (run,) = self.client.streams(f"langgraph-runs/{id}/", order="name")
        expected = {"model": "small", "tokens": 42, "error": "RuntimeError: the model is down", "parent": f"langgraph/{id}"}
        self.assertEqual({key: run.attributes.get(key) for key in expected}, expected)
        end = data_of(self.client.stream(run.name).read())[-1]
        self.assertEqual(end["usage"], [{"model": "small", "inputTokens": 30, "outputTokens": 12}])
        self.assertIn('raise RuntimeError("the model is down")', end["metadata"]["traceback"])
        for name in (run.name, expected["parent"]):
            failures = [turn.get("result") or turn["text"] for turn in self.conversation(str(name)) if turn["isFailed"]]
            self.assertEqual((failures[0], ["the model is down" in text for text in failures[1:]]), ("No seat", [True]))
