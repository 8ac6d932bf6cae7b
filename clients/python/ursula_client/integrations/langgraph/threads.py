"""Finds the threads below a prefix, keeps the recently used ones in memory within a limit, and runs blocking calls for asyncio."""

from __future__ import annotations

import asyncio
import contextvars
import functools
import re
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from typing import Any, TypeVar

from ...transport import generation
from ...transport.cancellation import shield_cleanup
from .. import runs
from .thread import Thread
from .values import Codec

T = TypeVar("T")

THREADS_MAX = 1000
# Calls that wait for the server at the same time. They have their own workers, so that an outage does not occupy those of the program.
WORKERS_MAX = 64


class Threads:
    def __init__(self, connection: runs.Connection, prefix: str, cache_bytes: int) -> None:
        self._connection, self._prefix, self._cache_bytes = connection, prefix, cache_bytes
        self._reset()

    def _reset(self) -> None:
        self._generation = generation.current
        self._lock = threading.Lock()
        self._cached: dict[str, tuple[Thread, int]] = {}
        """Each with its size, the least recently used first."""
        self.cached_bytes = 0

    def name_of(self, thread_id: object) -> str:
        return self._prefix + runs.segment(text_of(thread_id))

    def use(self, name: str, codec: Codec, thread_id: object = None) -> AbstractContextManager[Thread]:
        return self.lock(self.get(name, thread_id), codec)

    def get(self, name: str, thread_id: object = None) -> Thread:
        """A thread that is evicted while it is in use does no harm: it acts like that of another process."""
        # In a forked process, no thread would release the locks of the parent.
        if self._generation != generation.current:
            self._reset()
        with self._lock:
            if name not in self._cached:
                self._cached[name] = Thread(self._connection, name, runs.id_of(name.removeprefix(self._prefix))), 0
            thread, _ = self._cached[name]
        if thread_id is not None:
            thread.records.thread_id = str(thread_id)
        return thread

    @contextmanager
    def lock(self, thread: Thread, codec: Codec) -> Iterator[Thread]:
        """Locks a thread for a block, and then enforces the limit of the cache."""
        with thread.lock:
            try:
                yield thread
                if thread.cached_bytes > self._cache_bytes:
                    thread.shrink(codec)
            finally:
                self._account(thread)

    def _account(self, thread: Thread) -> None:
        with self._lock:
            _, before = self._cached.pop(thread.name, (thread, 0))
            self._cached[thread.name] = thread, thread.cached_bytes
            self.cached_bytes += thread.cached_bytes - before
            # The last one stays, or else each step of a large thread would read it again.
            while len(self._cached) > THREADS_MAX or (self.cached_bytes > self._cache_bytes and len(self._cached) > 1):
                self.cached_bytes -= self._cached.pop(next(iter(self._cached)))[1]

    def names(self) -> list[str]:
        """The streams of all threads."""

        async def fetch() -> list[str]:
            return [name async for name in self._connection.client.list(self._prefix) if self._is_thread(name)]

        return self._find(fetch())

    def containing(self, texts: Iterable[str]) -> list[str]:
        """The streams of the threads that have a record with one of these texts. The server searches them."""

        async def fetch() -> list[str]:
            search = self._connection.client.search
            names = {event.stream for text in texts async for event in search(self._prefix, contains=text, last=1)}
            return sorted(filter(self._is_thread, names))

        return self._find(fetch())

    def _find(self, fetching: Coroutine[Any, Any, list[str]]) -> list[str]:
        names = self._connection.call(fetching)
        if not names:
            self._connection.call(runs.check_readable(self._connection.client, self._prefix))
        return names

    def _is_thread(self, name: str) -> bool:
        """A stream further below belongs to a saver with a longer prefix."""
        return "/" not in name.removeprefix(self._prefix)


def text_of(id: object) -> str:
    """LangGraph applies `str` to every id, also to a member of an enumeration of texts, and before the saver sees an `object()`."""
    if isinstance(id, str) and re.fullmatch(r"<[\w.<>]+ object at 0x[0-9a-fA-F]+>", id):
        raise TypeError(f"an id needs a text of its own, because the next object can have the same address: {id}")
    return str(id) if isinstance(id, str) else runs.id_text(id)


@functools.lru_cache(maxsize=1)
def workers(process: int) -> ThreadPoolExecutor:
    """The workers of a generation, because a forked process has none of its parent."""
    return ThreadPoolExecutor(WORKERS_MAX, "ursula_client.langgraph")


async def in_worker(call: Callable[[], T]) -> T:
    """A cancellation ends the wait, but not the call."""
    with shield_cleanup():
        return await asyncio.get_running_loop().run_in_executor(workers(generation.current), contextvars.copy_context().run, call)
