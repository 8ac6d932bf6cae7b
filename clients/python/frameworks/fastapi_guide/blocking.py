# blocking.py
import os
from collections.abc import Generator, Iterator
from contextlib import closing
from typing import Annotated
from uuid import UUID, uuid4

import model
from fastapi import BackgroundTasks, Depends, FastAPI, Header
from fastapi.responses import FileResponse, StreamingResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent

from ursula_client import Ursula

client = Ursula(os.environ.get("URSULA_URL", "http://127.0.0.1:4437"))
app = FastAPI()


def answer(id: UUID, question: str) -> Generator[str, None, None]:
    with client.stream(f"answers/{id}").writer(abandon_after=30) as writer:
        end = "stopped"
        try:
            for word in model.generate_blocking(question):
                writer.append({"type": "text", "text": word})
                yield word
            end = "done"
        finally:
            writer.finish({"type": end})


def answer_alone(id: UUID, question: str) -> None:
    for _ in answer(id, question):
        pass


@app.post("/answers")
def ask(question: str, tasks: BackgroundTasks) -> UUID:
    id = uuid4()
    tasks.add_task(answer_alone, id, question)
    return id


@app.get("/answers/{id}", response_class=EventSourceResponse)
def follow(id: UUID, last_event_id: Annotated[str, Header()] = "start") -> Iterator[ServerSentEvent]:
    for event in client.stream(f"answers/{id}").follow(last_event_id):
        yield ServerSentEvent(data=event.data, id=event.next)


def words_of(id: UUID, question: str) -> Iterator[Iterator[str]]:
    with closing(answer(id, question)) as words:
        yield words


@app.put("/answers/{id}")
def draft(words: Annotated[Iterator[str], Depends(words_of)]) -> StreamingResponse:
    return StreamingResponse(words)


@app.get("/")
def page() -> FileResponse:
    return FileResponse("page.html")
