from typing import Any
from uuid import uuid4

from app import client
from buttons import approve, ask, stop

chat = client.stream(f"chats/{uuid4()}")
events = chat.follow()


def show_until(kind: str) -> Any:
    for event in events:
        if event.data["type"] in ("question", "approved", "stop", "RUN_FINISHED"):
            print(*(event.data[key] for key in ("type", "content", "status") if key in event.data))
        if event.data["type"] == kind:
            return event.data
    raise EOFError("the chat was closed")


ask(chat, "Write to Ada")
draft = show_until("RUN_FINISHED")["turn"]

ask(chat, "Who is she?")
show_until("RUN_FINISHED")

approve(chat, draft)
show_until("RUN_FINISHED")

ask(chat, "Sing")
show_until("TEXT_MESSAGE_CHUNK")
stop(chat)
show_until("RUN_FINISHED")
