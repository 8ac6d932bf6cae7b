"""Runs a worker and its handlers in the event loop of the program."""

from __future__ import annotations

import asyncio
import inspect
import math
from collections.abc import Callable

from ..transport.cancellation import shield_cleanup
from ..transport.errors import log
from .job import Outcome, Source
from .options import Options
from .worker import Worker


async def work(source: Source, options: Options) -> None:
    worker = Worker(source, options, TaskRunner())
    running = source.session.start(worker.run())
    assert running, "the client for asyncio has no event loop of its own"
    try:
        await asyncio.shield(running)
    except asyncio.CancelledError:
        worker.cancel()
        # After a second cancellation, the leases end in the background.
        with shield_cleanup(math.inf):
            await asyncio.wait({running})
        if worker.error is not None:
            log.error("the cancelled worker had failed: %r", worker.error, exc_info=worker.error)
        raise
    if worker.error is not None:
        raise worker.error


class TaskRunner:
    has_threads = False

    async def call(self, function: Callable[[], object]) -> Outcome:
        try:
            result = function()
            if inspect.isawaitable(result):
                result = await result
        except GeneratorExit:
            # The garbage collector closes the tasks of a closed event loop.
            raise
        except BaseException as error:
            return Outcome(error=error)
        return Outcome(result)
