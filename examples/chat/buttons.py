from uuid import uuid4

from ursula_client import Stream


def ask(chat: Stream, text: str) -> None:
    chat.append({"type": "question", "turn": str(uuid4()), "role": "user", "content": text})


def stop(chat: Stream) -> None:
    chat.append({"type": "stop"})


def approve(chat: Stream, draft: str) -> None:
    approved = {"type": "approved", "turn": str(uuid4()), "draft": draft}
    chat.set_timer("approval", after=0, data=approved, attributes={"waiting": None}, while_={"waiting": draft})


def deny(chat: Stream, draft: str) -> None:
    denied = {"type": "denied", "draft": draft}
    chat.set_timer("approval", after=0, data=denied, attributes={"waiting": None}, while_={"waiting": draft})
