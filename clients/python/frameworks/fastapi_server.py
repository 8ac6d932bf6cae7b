"""Serves an application of the guide to FastAPI with uvicorn. Arguments: its module, and the seconds of a graceful shutdown.

It prints `listens on URL`. The model yields a word only after `POST /test/words` has allowed it, and `GET /test/busy` counts what runs.
"""

from __future__ import annotations

import asyncio
import gc
import importlib
import os
import socket
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import anyio.to_thread
import uvicorn

from ursula_client.transport.portal import portal

GUIDE = Path(__file__).with_name("fastapi_guide")
allowed = threading.Semaphore(0)


def hold_back(model: Any) -> None:
    generate, generate_blocking = model.generate, model.generate_blocking

    async def held(question: str) -> AsyncIterator[str]:
        async for word in generate(question):
            while not allowed.acquire(blocking=False):  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            yield word

    def held_blocking(question: str) -> Iterator[str]:
        for word in generate_blocking(question):
            allowed.acquire()
            yield word

    model.generate, model.generate_blocking = held, held_blocking


async def allow_words(count: int) -> None:
    allowed.release(count)


async def count_busy() -> dict[str, float]:
    async def count_tasks() -> int:
        return len(asyncio.all_tasks())

    return {
        "tasks": await count_tasks(),
        "tasks of the library": await asyncio.wrap_future(portal.submit(count_tasks())),
        "threads": anyio.to_thread.current_default_thread_limiter().borrowed_tokens,
    }


def main(module: str, shutdown_seconds: str) -> None:
    os.chdir(GUIDE)
    sys.path.insert(0, str(GUIDE))
    hold_back(importlib.import_module("model"))
    app = importlib.import_module(module).app
    app.post("/test/words")(allow_words)
    app.get("/test/busy")(count_busy)

    # What only the collection of a cycle would end can stay for long in a quiet server.
    gc.disable()
    listener = socket.create_server(("127.0.0.1", 0))
    print(f"listens on http://127.0.0.1:{listener.getsockname()[1]}")
    config = uvicorn.Config(app, log_level="warning", timeout_graceful_shutdown=int(shutdown_seconds))
    uvicorn.Server(config).run([listener])


if __name__ == "__main__":
    main(*sys.argv[1:])
