"""The SDK's summary of a session, cached in an attribute together with the offset up to which it holds.

The offset makes a stale summary harmless: a list folds the entries after it. The SDKs of the two languages fold different fields, so each
has an attribute of its own. The value is a text, because a merge patch would mix two objects.
"""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any

from claude_agent_sdk import SessionKey, SessionSummaryEntry

from ...aio import AsyncStream
from ...read.descriptions import StreamDetails
from ...transport.errors import UrsulaError
from .digest import Digest

ATTRIBUTE = "summary_python"
# The summaries of both languages leave a quarter of the 4 KiB to other attributes.
BYTES_MAX = 1500


def patch_of(digest: Digest) -> dict[str, str]:
    """Empty if there is no summary, if it is too large, or if a read from its offset would miss the first parts of an entry."""
    if digest.summary is None or digest.joiner.texts:
        return {}
    text = json.dumps([digest.tail, digest.summary["data"]], ensure_ascii=False, separators=(",", ":"))
    encoded = text.encode(errors="backslashreplace")
    return {ATTRIBUTE: encoded.decode()} if len(encoded) + text.count('"') + text.count("\\") <= BYTES_MAX else {}


async def summary_of(stream: AsyncStream[Any], key: SessionKey, details: StreamDetails) -> dict[str, Any] | None:
    """`None` if the stream is gone. Sends no request if the cached summary is current."""
    digest = Digest(stream, key)
    with suppress(TypeError, ValueError):
        tail, data = json.loads(details.attributes.get(ATTRIBUTE, ""))
        if isinstance(tail, str) and isinstance(data, dict):
            digest.tail = tail
            digest.summary = SessionSummaryEntry(session_id=key["session_id"], mtime=0, data=data)

    if digest.tail != details.tail:
        if not await digest.catch_up():
            return None
        if patch := patch_of(digest):
            # A program that may only read lists without the cache.
            with suppress(UrsulaError):
                await stream.update_attributes(patch)

    return digest.summary["data"] if digest.summary else {}
