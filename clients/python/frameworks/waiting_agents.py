"""A run of each framework whose tool blocks the event loop. As a program it takes a name, a URL and a prefix."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable
from typing import Any

from ursula_client.integrations import liveness

Tool = Callable[[], object]

# Each function imports its framework, because that takes seconds.


async def langgraph(url: str, prefix: str, tool: Tool) -> None:
    from langgraph.graph import START, MessagesState, StateGraph

    from ursula_client.langgraph import RecordedGraph

    async def wait(state: MessagesState) -> None:
        tool()

    graph = StateGraph(MessagesState).add_node(wait).add_edge(START, "wait").compile()
    await RecordedGraph(graph, url, prefix=prefix).ainvoke({"messages": ["Hello"]})


async def openai(url: str, prefix: str, tool: Tool) -> None:
    from agents import Runner, function_tool, set_trace_processors
    from openai_support import agent

    from ursula_client.openai_agents import UrsulaTracingProcessor

    @function_tool(failure_error_function=None)
    async def wait() -> None:
        tool()

    processor = UrsulaTracingProcessor(url, prefix=prefix)
    set_trace_processors([processor])
    try:
        await Runner.run(agent(tools=[wait]), "use wait")
    finally:
        set_trace_processors([])
    await processor.flush()


KEY: Any = {"project_key": "p", "session_id": "s"}
PROMPT: Any = {"type": "user", "uuid": "1", "message": {"content": "Hello"}}
CALL: Any = {"type": "assistant", "message": {"content": [{"type": "tool_use"}]}}
ANSWER: Any = {"type": "assistant", "message": {"content": "Fine.", "stop_reason": "end_turn"}}


async def claude(url: str, prefix: str, tool: Tool) -> None:
    """The calls of the SDK. `test_claude_sdk.py` kills its real program."""
    from ursula_client.claude import UrsulaSessionStore

    async with UrsulaSessionStore(url, prefix=prefix) as store:
        await store.append(KEY, [PROMPT])
        await store.append(KEY, [CALL])
        tool()
        await store.append(KEY, [ANSWER])


AGENTS = {"langgraph": langgraph, "openai": openai, "claude": claude}

if __name__ == "__main__":
    liveness.IDLE_SECONDS = 1
    name, url, prefix = sys.argv[1:]
    asyncio.run(AGENTS[name](url, prefix, lambda: input("waiting\n")))
