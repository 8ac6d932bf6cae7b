"""Tells a live reader that waits for `demo/hello` in the default bucket that the bucket `demo` has a stream `hello`.

It only warns: a name keeps its meaning, and the reader keeps waiting.
"""

from __future__ import annotations

import asyncio
import json
import re
from urllib.parse import quote

from ..transport.address import OWN_BUCKET, bucket_path
from ..transport.errors import log
from ..transport.session import Session

# A stream that a writer is about to create appears sooner, so most readers send no further request.
HINT_AFTER_SECONDS = 3.0
# `/v1/stream/NAME` is a stream of the default bucket.
BUCKET_NAME = re.compile(r"(?!v1$)[a-z0-9_-]+")


class BucketHint:
    """The wait of one reader for its stream. It sends at most one request."""

    def __init__(self, session: Session, path: str, name: str) -> None:
        self._session = session
        self._name = name
        self._bucket, _, self._rest = name.partition("/")
        self._is_possible = path.startswith(OWN_BUCKET) and self._rest != "" and BUCKET_NAME.fullmatch(self._bucket) is not None
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """The server has answered, but has not shown the stream yet. Only the first call counts."""
        if not self._is_possible or self._session.address.has_chosen_bucket:
            return

        self._is_possible = False
        self._task = asyncio.create_task(self._warn_later())

    def close(self) -> None:
        """The stream exists, or the reader has ended."""
        self._is_possible = False
        if self._task:
            self._task.cancel()
            self._task = None

    async def _warn_later(self) -> None:
        await asyncio.sleep(HINT_AFTER_SECONDS)

        if not await self._session.has_stream(f"{bucket_path(self._bucket)}/{quote(self._rest)}"):
            return

        name, bucket, rest = (json.dumps(text, ensure_ascii=False) for text in (self._name, self._bucket, self._rest))
        log.warning(
            "still waiting for the stream %s in the bucket default. The bucket %s has a stream %s: "
            "to read that one, pass bucket=%s to the client, and call stream(%s)",
            name,
            bucket,
            rest,
            bucket,
            rest,
        )
