"""Links a session to the traces of its runs: a trace has the attribute `session:DIGEST` for each of its sessions."""

from __future__ import annotations

import hashlib
import traceback

from agents import OpenAIResponsesCompactionSession

from ...aio import AsyncUrsula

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


def is_called_by_compaction() -> bool:
    """Whether the SDK clears a session only to replace its items. It calls the same method as a user, so only the stack tells."""
    for frame, _ in traceback.walk_stack(None):
        if frame.f_globals.get("__name__") == OpenAIResponsesCompactionSession.__module__:
            return frame.f_code.co_name != "clear_session"

    return False
