"""The traced web service with an agent of Pydantic AI."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import AsyncIterator

import service_script as script
from pydantic_ai import Agent, AgentRunResult, ApprovalRequired, BinaryContent, DeferredToolRequests, RunContext
from pydantic_ai.messages import ModelMessage, ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel
from pydantic_ai.usage import RequestUsage
from service import serve


def agent_of(chat: script.Chat, name: str) -> Agent[object, str]:
    async def reply(messages: list[ModelMessage], _: AgentInfo) -> ModelResponse:
        turn = sum(isinstance(message, ModelResponse) for message in messages)
        calls = [ToolCallPart(call.tool, call.arguments, call.id) for call in chat.calls(turn)]
        answer = [TextPart(script.ANSWER)]
        usage = RequestUsage(input_tokens=script.INPUT_TOKENS, output_tokens=script.OUTPUT_TOKENS)
        return ModelResponse(calls or answer, usage=usage)

    async def stream(messages: list[ModelMessage], _: AgentInfo) -> AsyncIterator[str | DeltaToolCalls]:
        turn = sum(isinstance(message, ModelResponse) for message in messages)
        calls = [DeltaToolCall(call.tool, json.dumps(call.arguments)) for call in chat.calls(turn)]
        yield dict(enumerate(calls)) or script.ANSWER

    return Agent(
        FunctionModel(reply, stream_function=stream, model_name=script.MODEL),
        name=name,
        system_prompt=chat.context,
        tools=[script.weather, script.parcel, script.orders, script.approval, expert, refund],
    )


async def expert(context: RunContext[object], needs_approval: bool = False) -> str:
    """Asks a sub-agent, whose usage the framework adds to that of the caller."""
    chat = script.Chat(script.EXPERT_QUESTION, ["parcel"])
    result = await agent_of(chat, "specialist").run(chat.question, usage=context.usage)
    if needs_approval:
        await script.approval()
    return result.output


async def refund() -> str:
    """Ends the run, so that a person can decide."""
    raise ApprovalRequired


async def run(chat: script.Chat) -> AsyncIterator[str]:
    photos = [BinaryContent(b64decode(photo), media_type="image/jpeg") for photo in chat.photos_base64]
    prompt: list[str | BinaryContent] = [chat.question, *photos]
    agent = agent_of(chat, "support")
    if chat.method == "run":
        result: AgentRunResult[object] = await agent.run(prompt, output_type=[str, DeferredToolRequests])
        yield type(result.output).__name__
    elif chat.method == "run_stream":
        async with agent.run_stream(prompt) as response:
            async for text in response.stream_text(delta=True):
                yield text
    elif chat.method == "run_stream_events":
        async with agent.run_stream_events(prompt) as events:
            async for event in events:
                yield type(event).__name__
    else:
        async with agent.iter(prompt) as steps:
            async for step in steps:
                yield type(step).__name__


if __name__ == "__main__":
    serve(run, Agent.instrument_all)
