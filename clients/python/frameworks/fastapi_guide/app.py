# app.py
import os
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager
from typing import Annotated
from uuid import UUID, uuid4

import model
from fastapi import BackgroundTasks, Depends, FastAPI, Header
from fastapi.responses import FileResponse, StreamingResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent

from ursula_client import AsyncUrsula

client = AsyncUrsula(os.environ.get("URSULA_URL", "http://127.0.0.1:4437"))


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with client:
        yield


app = FastAPI(lifespan=lifespan)


async def answer(id: UUID, question: str) -> AsyncGenerator[str, None]:
    async with client.stream(f"answers/{id}").writer(abandon_after=30) as writer:
        end = "stopped"
        try:
            async for word in model.generate(question):
                await writer.append({"type": "text", "text": word})
                yield word
            end = "done"
        finally:
            await writer.finish({"type": end})


async def answer_alone(id: UUID, question: str) -> None:
    async for _ in answer(id, question):
        pass


@app.post("/answers")
async def ask(question: str, tasks: BackgroundTasks) -> UUID:
    id = uuid4()
    tasks.add_task(answer_alone, id, question)
    return id


@app.get("/answers/{id}", response_class=EventSourceResponse)
async def follow(id: UUID, last_event_id: Annotated[str, Header()] = "start") -> AsyncIterator[ServerSentEvent]:
    async for event in client.stream(f"answers/{id}").follow(last_event_id):
        yield ServerSentEvent(data=event.data, id=event.next)


async def words_of(id: UUID, question: str) -> AsyncIterator[AsyncIterator[str]]:
    async with aclosing(answer(id, question)) as words:
        yield words


@app.put("/answers/{id}")
async def draft(words: Annotated[AsyncIterator[str], Depends(words_of)]) -> StreamingResponse:
    return StreamingResponse(words)


@app.get("/")
async def page() -> FileResponse:
    return FileResponse("page.html")
