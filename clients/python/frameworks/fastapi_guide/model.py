# model.py
import asyncio
import time
from collections.abc import AsyncIterator, Iterator


async def generate(question: str) -> AsyncIterator[str]:
    for word in question.split():
        await asyncio.sleep(0.2)
        yield f"{word} "


def generate_blocking(question: str) -> Iterator[str]:
    for word in question.split():
        time.sleep(0.2)
        yield f"{word} "
