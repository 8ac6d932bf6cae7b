"""The graphs of the LangGraph tests, with a scripted model. As a program, it takes a URL, a thread and questions, and asks them."""

from __future__ import annotations

import hashlib
import json
import os
import sys
from collections.abc import Iterator
from typing import Any

from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage, AIMessageChunk, BaseMessage, ToolMessage
from langchain_core.outputs import ChatGeneration, ChatGenerationChunk, ChatResult
from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import BaseCheckpointSaver
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from langgraph.pregel import Pregel
from langgraph.types import interrupt

from ursula_client.langgraph import RecordedGraph, UrsulaSaver

Graph = Pregel[Any, Any, Any, Any]


class Model(BaseChatModel):
    """Repeats the last message. For `look up X`, it calls the tool first."""

    @property
    def _llm_type(self) -> str:
        return "scripted"

    def _generate(self, messages: list[BaseMessage], *_: Any, **__: Any) -> ChatResult:
        first, *rest = (chunk.message for chunk in self._stream(messages))
        whole: Any = sum(rest, first)
        return ChatResult(generations=[ChatGeneration(message=AIMessage(whole.content, tool_calls=whole.tool_calls))])

    def _stream(self, messages: list[BaseMessage], *_: Any, **__: Any) -> Iterator[ChatGenerationChunk]:
        text = str(messages[-1].content)
        chunks = [AIMessageChunk(content="re: "), AIMessageChunk(content=text)]
        if text.startswith("look up ") and not isinstance(messages[-1], ToolMessage):
            arguments = json.dumps({"word": text.removeprefix("look up ")})
            pieces = [(f"call-{len(messages)}", "look_up", arguments[:5]), (None, None, arguments[5:])]
            chunks = [AIMessageChunk(content="", tool_call_chunks=[{"index": 0, "id": i, "name": n, "args": a}]) for i, n, a in pieces]
        return (ChatGenerationChunk(message=chunk) for chunk in chunks)


def look_up(word: str) -> str:
    """Finds a word."""
    if word == "a secret":
        return str(interrupt("may I?"))
    if word == os.environ.get("STUCK_AT"):
        print("stuck")
        input()
    return word.upper()


def agent(saver: BaseCheckpointSaver[Any] | None = None, state: Any = MessagesState) -> Graph:
    def model(state: Any) -> dict[str, Any]:
        if state["messages"][-1].content == "fail":
            raise RuntimeError("the model is down")
        return {"messages": [Model().invoke(state["messages"])]}

    builder = StateGraph(state).add_node("model", model, input_schema=state).add_node("tools", ToolNode([look_up]))
    builder.add_edge(START, "model").add_conditional_edges("model", tools_condition).add_edge("tools", "model")
    return builder.compile(checkpointer=saver)


def nested(saver: BaseCheckpointSaver[Any] | None = None) -> Graph:
    """The agent as a subgraph."""
    return StateGraph(MessagesState).add_node("inner", agent()).add_edge(START, "inner").compile(checkpointer=saver)


def thread(id: str = "t") -> RunnableConfig:
    return {"configurable": {"thread_id": id}}


def question(text: str) -> Any:
    return {"messages": [{"role": "user", "content": text}]}


def texts(state: Any) -> list[str]:
    return [message.content for message in state.get("messages", [])]


def filler(number: int) -> str:
    """A long text that has nothing in common with others."""
    return hashlib.shake_128(str(number).encode()).hexdigest(300)


if __name__ == "__main__":
    url, thread_id, *questions = sys.argv[1:]
    graph = RecordedGraph(agent(UrsulaSaver(url)), url)
    print("ready")
    input()
    for asked in questions:
        print(json.dumps(texts(graph.invoke(question(asked) if asked else None, thread(thread_id), durability="sync"))))
