from typing import Any

from ursula_client import Stream


def start(run: Stream, prompt: str) -> None:
    question = {"type": "question", "role": "user", "content": prompt}
    run.create(messages=[question], attributes={"status": "running"})


def approve(run: Stream) -> None:
    run.set_timer("approval", after=0, **change("approved", "running"), while_={"status": "waiting"})


def stop(run: Stream) -> None:
    run.set_timer("stop", after=0, **change("RUN_FINISHED", "stopped"), close=True)


def change(kind: str, status: str, error: str | None = None) -> dict[str, Any]:
    return {"data": {"type": kind, "status": status}, "attributes": {"status": status, "error": error}}
