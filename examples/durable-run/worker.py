import signal
import threading
from collections.abc import Callable
from uuid import uuid4

from app import APPROVAL_SECONDS, ATTEMPTS, LEASE_SECONDS, SLEEP_SECONDS, client, model, send_mail
from buttons import change
from ursula_client import Event, WorkEvent


def handle(event: WorkEvent) -> None:
    status = client.stream(event.stream).attributes().data.get("status", "running")  # a fork has none
    match status, event.data.get("stepName", event.data.get("type")):
        case "running", "question":
            step(event, "draft", draft)
        case "running", "draft":
            event.set_timer("ask", after=0, **change("asked", "waiting"))
        case "waiting", "asked":
            expired = change("RUN_FINISHED", "expired")
            event.set_timer("approval", after=APPROVAL_SECONDS, **expired, close=True, while_={"status": "waiting"})
        case "running", "approved":
            event.set_timer("sleep", after=SLEEP_SECONDS, data={"type": "woke"})
        case "running", "woke":
            step(event, "send", send)
        case "running", "send":
            event.set_timer("end", after=0, **change("RUN_FINISHED", "done"), close=True)


def step(event: WorkEvent, name: str, action: Callable[[WorkEvent], str]) -> None:
    if event.attempt > ATTEMPTS:
        event.set_timer("end", after=0, **change("RUN_FINISHED", "failed", f"step {name} failed"), close=True)
    else:
        event.step(name, lambda: action(event))


def send(event: WorkEvent) -> str:
    [record] = client.stream(event.stream).last(1, where={"/type": "STEP_FINISHED", "/stepName": "draft"})
    return send_mail(record.data["result"], event.stream)


def draft(event: WorkEvent) -> str:
    chunk = {"type": "TEXT_MESSAGE_CHUNK", "messageId": str(uuid4())}
    text = ""
    for token in model(event.data["content"]):
        event.writer(event.stream).append({**chunk, "delta": token})
        text += token
    return text


def is_work(event: Event) -> bool:
    return isinstance(event.data, dict) and event.data.get("type") not in ("STEP_STARTED", "STEP_FAILED", "TEXT_MESSAGE_CHUNK")


deploy = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: deploy.set())
runs = client.subscription("runs")
runs.create(pattern="runs/*", leases="stream", lease_ttl=LEASE_SECONDS, start="start", update=True)
runs.work(handle, where=is_work, concurrency=16, retry=True, stop=deploy)
