"""Finds and deletes the recorded runs of a thread, which have its messages, too.

A thread has the attribute `runs:PREFIX` with a bucket for each place of its runs, so a process without the recorder finds them.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from ...aio import AsyncUrsula
from ...read.descriptions import StreamDetails
from ...transport.errors import NotFoundError
from .. import runs

DEFAULT_PREFIX = "langgraph-runs/"
# The attribute of a run with the digest of the id that its checkpoints have.
CHECKPOINT_RUN = "checkpoint_run"


async def delete(client: AsyncUrsula, thread: str, segment: str, selects: Callable[[StreamDetails], bool]) -> None:
    """Deletes selected runs of the stream `thread`, whose id has this segment."""
    places = await runs.places_of(client, thread)
    found = []
    for prefix, bucket in {DEFAULT_PREFIX: client.bucket, **places}.items():
        in_bucket = runs.in_bucket(client, bucket)
        folder = f"{prefix}{segment}/"

        # A program that records no runs needs no permission for them.
        if prefix in places:
            await runs.check_readable(in_bucket, folder)
        found += [in_bucket.stream(run.name) for run in await runs_in(in_bucket, folder, thread) if selects(run)]

    for stream in found:
        with suppress(NotFoundError):
            await stream.delete()


async def runs_in(client: AsyncUrsula, folder: str, thread: str) -> list[StreamDetails]:
    """Savers with other prefixes can have a thread with the same id, so a run must name its parent."""
    try:
        return [run async for run in client.streams(folder, where={"/parent": thread})]
    except NotFoundError:
        return []
