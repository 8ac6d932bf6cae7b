"""A web service of FastAPI around an agent, whose exporter has default settings. It prints its URL.

Tests steer it through the routes below `/test`, which are not traced.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from typing import Literal

import service_script as script
import uvicorn
from fastapi import APIRouter, FastAPI
from fastapi.responses import StreamingResponse
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.instrumentation.fastapi import FastAPIInstrumentor
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

# Runs an agent, and yields a word for each of its steps.
Run = Callable[[script.Chat], AsyncIterator[str]]
Mode = Literal["plain", "burst", "without-root"]


class Processor(BatchSpanProcessor):
    """Remembers the spans that should reach the server.

    In a burst, spans are queued together, so that batches are as large on a busy machine as on a fast one.
    """

    def __init__(self) -> None:
        super().__init__(OTLPSpanExporter())
        self.mode: Mode = "plain"
        self.ended: list[ReadableSpan] = []

    def on_end(self, span: ReadableSpan) -> None:
        if self.mode == "without-root" and span.parent is None:
            return
        self.ended.append(span)
        if self.mode != "burst":
            super().on_end(span)

    def flush(self) -> dict[str, list[str]]:
        """Returns the ids of the spans of each trace."""
        ids: dict[str, list[str]] = {}
        for span in self.ended:
            assert span.context
            ids.setdefault(f"{span.context.trace_id:032x}", []).append(f"{span.context.span_id:016x}")
            if self.mode == "burst":
                super().on_end(span)
        self.force_flush()
        return ids


def application(run: Run) -> FastAPI:
    app = FastAPI()

    @app.post("/chat")
    async def answer(chat: script.Chat) -> list[str]:
        trace.get_current_span().set_attribute("user.id", chat.user)
        try:
            return [step async for step in run(chat)]
        except ConnectionError:
            return ["Sorry"]

    @app.post("/impatient")
    async def impatient(chat: script.Chat) -> list[str]:
        """Its time is up as soon as the agent waits."""
        answering = asyncio.create_task(answer(chat))
        await script.is_waiting.wait()
        script.is_waiting.clear()
        try:
            return await asyncio.wait_for(answering, timeout=0)
        except asyncio.TimeoutError:
            return ["Too late"]

    @app.post("/stream")
    async def stream(chat: script.Chat, fails_to_save: bool = False) -> StreamingResponse:
        async def body() -> AsyncIterator[str]:
            async for step in run(chat):
                yield f"data: {step}\n\n"
            if fails_to_save:
                raise OSError("the answer was not saved")

        return StreamingResponse(body(), media_type="text/event-stream")

    @app.get("/health")
    async def health() -> str:
        return "ok"

    return app


def controls(processor: Processor, server: uvicorn.Server) -> APIRouter:
    router = APIRouter(prefix="/test")

    @router.post("/begin")
    async def begin(mode: Mode = "plain") -> None:
        processor.mode = mode
        processor.ended.clear()
        script.has_forecast.clear()

    @router.post("/halfway")
    async def halfway() -> dict[str, list[str]]:
        await script.is_waiting.wait()
        script.is_waiting.clear()
        return processor.flush()

    @router.post("/approve")
    async def approve() -> None:
        script.is_approved.set()

    @router.post("/finish")
    async def finish() -> dict[str, list[str]]:
        # The span of a request ends after its client has the response.
        requests = server.server_state.tasks - {asyncio.current_task()}
        await asyncio.gather(*requests)
        return processor.flush()

    return router


def serve(run: Run, instrument_agents: Callable[[], object]) -> None:
    processor = Processor()
    provider = TracerProvider()
    provider.add_span_processor(processor)
    trace.set_tracer_provider(provider)
    instrument_agents()
    app = application(run)
    server = uvicorn.Server(uvicorn.Config(app, log_level="critical"))
    app.include_router(controls(processor, server))
    FastAPIInstrumentor.instrument_app(app, excluded_urls="/test/")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        print(f"listens on http://127.0.0.1:{listener.getsockname()[1]}")
        server.run([listener])
