"""An agent with the SDK's own models for OpenAI, whose requests a script answers inside the process. As a program, it takes commands."""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Sequence
from typing import Any

import httpx2
from agents import Agent, OpenAIChatCompletionsModel, OpenAIResponsesModel, Runner, TResponseInputItem, function_tool, set_trace_processors
from openai import AsyncOpenAI

from ursula_client.openai_agents import UrsulaSession, UrsulaTracingProcessor

# The SDK would send traces to OpenAI.
set_trace_processors([])


def user(text: str) -> TResponseInputItem:
    return {"role": "user", "content": text}


def texts(items: Sequence[Any]) -> list[str]:
    """A short form of each item."""
    contents = (item.get("content") or item.get("output") or item["name"] for item in items)
    return [content if isinstance(content, str) else content[0]["text"] for content in contents]


def answer(request: httpx2.Request) -> httpx2.Response:
    """`use TOOL` calls a tool, and `fail` is refused. Every other answer says how many messages of the user the model has got."""
    body = json.loads(request.content)
    given = body.get("input") or body["messages"]
    said = given[-1].get("content") if given[-1].get("role") == "user" else ""
    if said == "fail":
        return httpx2.Response(400, json={"error": {"message": "scripted"}})
    text, call_id = f"seen {sum(item.get('role') == 'user' for item in given)}", f"call-{len(given)}"
    call = {"name": said.removeprefix("use "), "arguments": "{}"} if said.startswith("use ") else None
    if "messages" in body:
        calls = [{"index": 0, "id": call_id, "type": "function", "function": call}]
        message = {"role": "assistant", **({"tool_calls": calls} if call else {"content": text})}
        choice = {"index": 0, "finish_reason": "stop", "delta" if body.get("stream") else "message": message}
        whole = event = {"id": "c", "object": "chat.completion", "created": 0, "model": "m", "choices": [choice]}
        whole["usage"] = {"prompt_tokens": 3, "completion_tokens": 2, "total_tokens": 5}
    else:
        content = [{"type": "output_text", "text": text, "annotations": []}]
        item = (
            {"type": "function_call", "call_id": call_id, **call} if call else {"type": "message", "role": "assistant", "content": content}
        )
        output = [{"id": f"item-{len(given)}", "status": "completed", **item}]
        whole = {"id": "r", "object": "response", "created_at": 0, "model": "m", "status": "completed", "output": output}
        details = {"input_tokens_details": {"cached_tokens": 0, "cache_write_tokens": 0}, "output_tokens_details": {"reasoning_tokens": 0}}
        whole["usage"] = {"input_tokens": 3, "output_tokens": 2, "total_tokens": 5, **details}
        event = {"type": "response.completed", "sequence_number": 0, "response": whole}
    if body.get("stream"):
        return httpx2.Response(200, text=f"data: {json.dumps(event)}\n\n", headers={"content-type": "text/event-stream"})
    return httpx2.Response(200, json=whole)


@function_tool
def weather() -> str:
    return "sunny"


@function_tool
async def hang() -> str:
    print("hanging", flush=True)
    await asyncio.Event().wait()
    return ""


def agent(name: str = "Assistant", *, chat: bool = False, **options: Any) -> Agent:
    http = httpx2.AsyncClient(transport=httpx2.MockTransport(answer))
    client = AsyncOpenAI(api_key="none", base_url="http://127.0.0.1/v1", http_client=http, max_retries=0)
    model = OpenAIChatCompletionsModel("m", client) if chat else OpenAIResponsesModel("m", client)
    return Agent(name, model=model, **{"tools": [weather, hang], **options})


async def obey(url: str, prefix: str) -> None:
    """Each line is `drain`, `add NAME`, or a message for the agent. The program never flushes its traces."""
    session = UrsulaSession(url, "chat", prefix=prefix)
    set_trace_processors([UrsulaTracingProcessor(url, prefix=f"{prefix}traces/")])
    print("ready")
    for line in map(str.strip, sys.stdin):
        if line == "drain":
            print(json.dumps(texts([item async for item in drain(session)])))
        elif line.startswith("add "):
            for number in range(20):
                await session.add_items([user(f"{line[4:]} {number} {half}") for half in "ab"])
            print("added")
        else:
            print((await Runner.run(agent(), line, session=session)).final_output)


async def drain(session: UrsulaSession) -> Any:
    while (item := await session.pop_item()) is not None:
        yield item


if __name__ == "__main__":
    asyncio.run(obey(*sys.argv[1:]))
