"""Group commit: the saver delays the writes of tasks, and appends them together with the checkpoint that ends their step."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager

from .history import History
from .values import Json

# LangGraph stores writes in the background, and the checkpoint right after the last of them.
LINGER_SECONDS = 0.002

Build = Callable[[History], Json]


class Group:
    """The records of one thread that wait. Each has a caller that waits too, which limits their number."""

    def __init__(self) -> None:
        self._waiting: deque[tuple[Build, Future[None]]] = deque()

    def join(self, build: Build) -> Future[None]:
        stored: Future[None] = Future()
        self._waiting.append((build, stored))
        return stored

    @contextmanager
    def take(self, *last: Build) -> Iterator[Callable[[History], Json | None]]:
        """Yields what builds one record of all that wait, and of `last`. Their callers learn how the block ends. Needs the lock."""
        taken = [self._waiting.popleft() for _ in range(len(self._waiting))]
        builds = [*(build for build, _ in taken), *last]
        try:
            yield lambda history: joined([build(history) for build in builds])
        except BaseException as error:
            for _, stored in taken:
                stored.set_exception(error)
            raise
        for _, stored in taken:
            stored.set_result(None)


def joined(records: list[Json]) -> Json | None:
    if len(records) < 2:
        return records[0] if records else None
    shown = records[-1].pop("messages", None)
    return {"type": "batch", "records": records, **({"messages": shown} if shown else {})}
