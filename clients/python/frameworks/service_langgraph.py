"""The traced web service with an agent of LangGraph, which OpenInference instruments."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import service_script as script
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage, BaseMessage, HumanMessage, SystemMessage
from langchain_core.outputs import ChatGeneration, ChatResult
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.graph.state import CompiledStateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from langgraph.prebuilt.tool_node import ToolCallRequest
from openinference.instrumentation.langchain import LangChainInstrumentor
from service import serve


class Model(BaseChatModel):
    chat: script.Chat
    model_name: str = script.MODEL

    @property
    def _llm_type(self) -> str:
        return "scripted"

    def _generate(self, messages: list[BaseMessage], *_: Any, **__: Any) -> ChatResult:
        turn = sum(isinstance(message, AIMessage) for message in messages)
        calls = [{"id": call.id, "name": call.tool, "args": call.arguments} for call in self.chat.calls(turn)]
        usage = {"input_tokens": script.INPUT_TOKENS, "output_tokens": script.OUTPUT_TOKENS}
        usage["total_tokens"] = sum(usage.values())
        reply = AIMessage("" if calls else script.ANSWER, tool_calls=calls, usage_metadata=usage)
        return ChatResult(generations=[ChatGeneration(message=reply)])


async def start_in_reverse(request: ToolCallRequest, execute: Callable[[ToolCallRequest], Awaitable[Any]]) -> Any:
    """Threads start parallel tools in any order. This makes it always differ from the order of the calls."""
    if city := request.tool_call["args"].get("city"):
        await script.wait_for_later_cities(city)
    return await execute(request)


def agent_of(chat: script.Chat, name: str) -> CompiledStateGraph[MessagesState, None, MessagesState, MessagesState]:
    async def think(state: MessagesState) -> MessagesState:
        return {"messages": [await Model(chat=chat).ainvoke(state["messages"])]}

    tools: list[Callable[..., object]] = [script.weather, script.parcel, script.orders, script.approval, expert]
    graph = StateGraph(MessagesState)
    graph.add_node("agent", think)
    graph.add_node("tools", ToolNode(tools, awrap_tool_call=start_in_reverse))
    graph.add_edge(START, "agent")
    graph.add_conditional_edges("agent", tools_condition)
    graph.add_edge("tools", "agent")
    return graph.compile(name=name)


def input_of(chat: script.Chat) -> MessagesState:
    urls = [f"data:image/jpeg;base64,{photo}" for photo in chat.photos_base64]
    photos = [{"type": "image_url", "image_url": {"url": url}} for url in urls]
    question = HumanMessage([{"type": "text", "text": chat.question}, *photos] if photos else chat.question)
    return {"messages": [SystemMessage(chat.context), question]}


async def expert(needs_approval: bool = False) -> str:
    """Asks a sub-agent."""
    chat = script.Chat(script.EXPERT_QUESTION, ["parcel"])
    state = await agent_of(chat, "specialist").ainvoke(input_of(chat))
    if needs_approval:
        await script.approval()
    return str(state["messages"][-1].content)


async def run(chat: script.Chat) -> AsyncIterator[str]:
    async for state in agent_of(chat, "support").astream(input_of(chat), stream_mode="values"):
        yield state["messages"][-1].type


if __name__ == "__main__":
    serve(run, LangChainInstrumentor().instrument)
