from uuid import uuid4

from app import client, model

run = client.stream(f"scripts/{uuid4()}", attributes={"status": "running"})
with run.writer(abandon_after=30) as log:
    for token in model("Write to Ada"):
        log.append({"type": "TEXT_MESSAGE_CHUNK", "messageId": "draft", "delta": token})
    log.flush()
    run.update_attributes({"status": "done", "error": None})
    log.finish()
