"""An agent on the real Claude Agent SDK. Arguments: the URL of the server, a session to resume or `new`, and prompts.

It prints `session ID` and `answer TEXT`. A prompt `wait` waits for a line of input, and `list` prints the SDK's list of sessions.
"""

from __future__ import annotations

import asyncio
import os
import sys

from claude_agent_sdk import ClaudeAgentOptions, ClaudeSDKClient, MirrorErrorMessage, ResultMessage, list_sessions_from_store

from ursula_client.claude import UrsulaSessionStore
from ursula_client.integrations import liveness


async def main(url: str, session: str, *prompts: str) -> None:
    async with UrsulaSessionStore(url) as store:
        options = ClaudeAgentOptions(
            session_store=store,
            session_store_flush="eager",
            resume=None if session == "new" else session,
            cwd=os.environ["PROJECT"],
            setting_sources=[],
            tools=["Agent", "Glob"],
            allowed_tools=["Agent", "Glob"],
        )
        async with ClaudeSDKClient(options) as client:
            for prompt in prompts:
                if prompt == "wait":
                    print("waiting")
                    await asyncio.to_thread(input)
                elif prompt == "list":
                    for info in await list_sessions_from_store(store, os.environ["PROJECT"]):
                        print("listed", info.session_id, info.first_prompt)
                else:
                    await turn(client, prompt)


async def turn(client: ClaudeSDKClient, prompt: str) -> None:
    await client.query(prompt)
    async for message in client.receive_response():
        if isinstance(message, MirrorErrorMessage):
            print("mirror error", message.error)
        elif isinstance(message, ResultMessage):
            print("session", message.session_id)
            print("answer", message.result)


if __name__ == "__main__":
    # A test kills the group: this process and the SDK's program.
    os.setpgid(0, 0)
    liveness.IDLE_SECONDS = float(os.environ.get("IDLE_SECONDS", liveness.IDLE_SECONDS))
    asyncio.run(main(*sys.argv[1:]))
