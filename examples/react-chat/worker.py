import os
import time
from collections.abc import Iterator
from typing import Any

from ursula_client import Ursula, WorkEvent


def model(messages: list[Any]) -> Iterator[str]:
    for word in f"This answer comes from Python, which has read {len(messages)} messages.".split():
        time.sleep(0.1)
        yield f"{word} "


def answer(job: WorkEvent) -> None:
    writer = job.writer(job.stream)
    # Pages drop what an earlier attempt has written.
    writer.append({"type": "reset-step"})

    writer.append({"type": "text-start", "id": "text"})
    for delta in model(job.data["messages"]):
        writer.append({"type": "text-delta", "id": "text", "delta": delta})
    writer.append({"type": "text-end", "id": "text"})
    writer.append({"type": "finish"})


client = Ursula(os.environ.get("URSULA_URL") or "http://127.0.0.1:4437", token=os.environ.get("URSULA_TOKEN"))
jobs = client.subscription("react-chat")
jobs.create(pattern="react-chat/jobs/*", wake_stream="react-chat/wakes", leases="stream", lease_ttl=5, start="start")
jobs.work(answer, where={"type": "question"}, concurrency=16, retry=True)
