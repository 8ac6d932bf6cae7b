"""Links a session to the traces of its runs, which have its messages, too, and deletes them.

A trace has the attribute `session:DIGEST` for each of its sessions. A session names the places of its traces, as `runs.places_of` reads
them, so a process without the processor finds them.
"""

from __future__ import annotations

import hashlib
import traceback
from collections.abc import Mapping
from contextlib import suppress

from agents import OpenAIResponsesCompactionSession

from ...aio import AsyncUrsula
from ...transport.errors import NotFoundError
from .. import runs

DEFAULT_PREFIX = "openai/traces/"
LINK = "session:"
# The links take 32 bytes each of the 4,096 that the attributes of a trace can have.
LINKS_MAX = 64


def link_of(client: AsyncUrsula, session: str) -> str:
    """The attribute of the traces of the stream `session`. Its size does not depend on the name."""
    digest = hashlib.sha256(f"{client.bucket}/{session}".encode()).hexdigest()
    return LINK + digest[:16]


def is_link(key: str) -> bool:
    return key.startswith(LINK)


async def delete_traces(client: AsyncUrsula, session: str, local_places: Mapping[str, str]) -> None:
    """A session that was deleted or erased names no places, so the default one and those of this process count, too."""
    where = {f"/{link_of(client, session)}": True}
    places = await runs.places_of(client, session)
    traces = []
    for prefix, bucket in {DEFAULT_PREFIX: client.bucket, **local_places, **places}.items():
        in_bucket = runs.in_bucket(client, bucket)
        # A program that records no traces needs no permission for them.
        if prefix in places:
            await runs.check_readable(in_bucket, prefix)

        with suppress(NotFoundError):
            traces += [in_bucket.stream(trace.name) async for trace in in_bucket.streams(prefix, where=where)]

    for stream in traces:
        with suppress(NotFoundError):
            await stream.delete()


def is_called_by_compaction() -> bool:
    """Whether the SDK clears a session only to replace its items. It calls the same method as a user, so only the stack tells."""
    for frame, _ in traceback.walk_stack(None):
        if frame.f_globals.get("__name__") == OpenAIResponsesCompactionSession.__module__:
            return frame.f_code.co_name != "clear_session"

    return False
