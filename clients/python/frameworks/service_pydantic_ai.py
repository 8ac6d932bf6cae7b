"""The traced web service with an agent of Pydantic AI."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import AsyncIterator

import service_script as script
from pydantic_ai import Agent, BinaryContent, RunContext
from pydantic_ai.messages import ModelMessage, ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import AgentInfo, FunctionModel
from pydantic_ai.usage import RequestUsage
from service import serve


def agent_of(chat: script.Chat, name: str) -> Agent[object, str]:
    async def reply(messages: list[ModelMessage], _: AgentInfo) -> ModelResponse:
        turn = sum(isinstance(message, ModelResponse) for message in messages)
        calls = [ToolCallPart(call.tool, call.arguments, call.id) for call in chat.calls(turn)]
        answer = [TextPart(script.ANSWER)]
        usage = RequestUsage(input_tokens=script.INPUT_TOKENS, output_tokens=script.OUTPUT_TOKENS)
        return ModelResponse(calls or answer, usage=usage)

    return Agent(
        FunctionModel(reply, model_name=script.MODEL),
        name=name,
        system_prompt=chat.context,
        tools=[script.weather, script.parcel, script.orders, script.approval, expert],
    )


async def expert(context: RunContext[object], needs_approval: bool = False) -> str:
    """Asks a sub-agent, whose usage the framework adds to that of the caller."""
    chat = script.Chat(script.EXPERT_QUESTION, ["parcel"])
    result = await agent_of(chat, "specialist").run(chat.question, usage=context.usage)
    if needs_approval:
        await script.approval()
    return result.output


async def run(chat: script.Chat) -> AsyncIterator[str]:
    photos = [BinaryContent(b64decode(photo), media_type="image/jpeg") for photo in chat.photos_base64]
    async with agent_of(chat, "support").iter([chat.question, *photos]) as steps:
        async for step in steps:
            yield type(step).__name__


if __name__ == "__main__":
    serve(run, Agent.instrument_all)
