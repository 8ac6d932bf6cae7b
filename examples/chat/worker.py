import signal
import threading
from uuid import uuid4

from app import APPROVAL_SECONDS, ATTEMPTS, LEASE_SECONDS, client, model, send_mail
from ursula_client import Event, WorkEvent


def handle(event: WorkEvent) -> None:
    if event.attempt > ATTEMPTS:
        end(event, "failed")
    elif event.data["type"] == "approved":
        event.step("send", lambda: send(event))
        end(event, "done")
    else:
        reply = event.step("answer", lambda: answer(event))
        if reply["text"].startswith("Dear"):
            await_approval(event)
        else:
            end(event, "done")


def answer(event: WorkEvent) -> dict[str, str]:
    turn, question = event.data["turn"], event.data["content"]
    records = client.stream(event.stream).last(10, where="/result/question")
    history = [record.data["result"] for record in records]

    chunk = {"type": "TEXT_MESSAGE_CHUNK", "turn": turn, "messageId": str(uuid4())}
    text = ""
    for token in model(history, question):
        event.writer(event.stream).append({**chunk, "delta": token})
        text += token
    return {"turn": turn, "question": question, "text": text}


def send(event: WorkEvent) -> str:
    [draft] = client.stream(event.stream).last(1, where={"/result/turn": event.data["draft"]})
    return send_mail(draft.data["result"]["text"], event.data["draft"])


def await_approval(event: WorkEvent) -> None:
    waiting = {"waiting": event.data["turn"]}
    expired = {"type": "expired", "draft": event.data["turn"]}
    event.set_timer("ask", after=0, attributes=waiting)
    event.set_timer("approval", after=APPROVAL_SECONDS, data=expired, attributes={"waiting": None}, while_=waiting)
    end(event, "waiting")


def end(event: WorkEvent, status: str) -> None:
    event.set_timer("end", after=0, data={"type": "RUN_FINISHED", "turn": event.data["turn"], "status": status})


def is_turn(event: Event) -> bool:
    return isinstance(event.data, dict) and event.data.get("type") in ("question", "approved")


deploy = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: deploy.set())
chats = client.subscription("chats")
chats.create(pattern="chats/*/**", leases="stream", lease_ttl=LEASE_SECONDS, start="start", update=True)
chats.work(
    handle,
    where=is_turn,
    interrupt={"type": "stop"},
    on_interrupt=lambda event: end(event, "stopped"),
    concurrency=16,
    retry=True,
    stop=deploy,
)
