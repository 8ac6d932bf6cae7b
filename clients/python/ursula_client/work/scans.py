"""Searches the part of a stream that follows an event. The server filters, so tokens never reach the worker."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import TYPE_CHECKING, Any

from ..read.events import Event
from ..read.filters import filter_query
from ..read.reader import Reader
from ..transport.encoding import Encoder
from .options import has_fields

if TYPE_CHECKING:
    from ..aio_stream import AsyncStream


def query_of(fields: Mapping[str, Any]) -> str:
    """The filter of the server for these fields. It also matches similar values, such as "1" for 1."""
    pointers = {"/" + name.replace("~", "~0").replace("/", "~1"): value for name, value in fields.items()}
    return filter_query({"where": pointers}, Encoder(None))


class Scan:
    """Each search continues where the last complete one has ended."""

    def __init__(self, stream: AsyncStream, position: str, fields: Mapping[str, Any]) -> None:
        self.position = position
        self._stream = stream
        self._fields = fields

    async def matches(self) -> AsyncGenerator[Event, None]:
        """The messages with the fields, up to the tail."""
        stream = self._stream
        reader = Reader(stream._session, stream._path, stream.name, self.position, False, query_of(self._fields))
        async with aclosing(reader.read(None, None)) as batches:
            async for batch in batches:
                for event in batch:
                    if has_fields(event.data, self._fields):
                        yield event

        self.position = reader.position
