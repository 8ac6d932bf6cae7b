"""The settings of streams as options, and as the headers of a request. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any, Literal, TypedDict

from ..transport.encoding import Encoder
from ..transport.times import to_text


class StreamOptions(TypedDict, total=False):
    """The settings with which a stream is created. Times are in seconds. None leaves a setting out."""

    ttl: int | Literal["none"] | None
    """The stream is deleted after this time without a read or an append. "none" overrides the bucket's default."""
    expires_at: datetime | None
    """The stream is deleted at this time."""
    max_age: int | None
    """Older records are trimmed."""
    max_bytes: int | None
    """The oldest records beyond this size are trimmed."""
    max_snapshots: int | None
    """How many snapshots are kept, 1 by default."""
    trims_at_snapshot: bool
    """What is older than the oldest snapshot is trimmed."""
    fold: str | None
    """The fold of the bucket with which the server computes the state of the stream."""
    attributes: Mapping[str, Any] | None
    """The first attributes. A stream that exists keeps its own."""


STREAM_HEADERS = {
    "ttl": "stream-ttl",
    "expires_at": "stream-expires-at",
    "max_age": "stream-retention-max-age",
    "max_bytes": "stream-retention-max-bytes",
    "max_snapshots": "stream-retention-max-snapshots",
    "trims_at_snapshot": "stream-retention-snapshot",
    "fold": "stream-fold",
    "attributes": "stream-attributes",
}
# A stream has one of these, or none.
LIFETIMES = {"stream-ttl", "stream-expires-at"}


def stream_headers(options: Mapping[str, Any], encoder: Encoder) -> dict[str, str]:
    headers: dict[str, str] = {}
    for name, value in options.items():
        header = STREAM_HEADERS.get(name)
        if header is None:
            raise TypeError(f"a stream has no setting {name!r}: it has {', '.join(STREAM_HEADERS)}")
        if header == "stream-retention-snapshot":
            value = True if value else None
        if value is None:
            continue
        headers[header] = encoder.encode_attributes(value) if name == "attributes" else header_text(name, value)
    return headers


def override(earlier: Mapping[str, str], later: Mapping[str, str]) -> dict[str, str]:
    """The headers of both. A later lifetime also replaces one of the other kind."""
    replaced = LIFETIMES if LIFETIMES & later.keys() else set()
    return {**{name: value for name, value in earlier.items() if name not in replaced}, **later}


def header_text(name: str, value: object) -> str:
    """The value of an option in a header. The server checks its range."""
    text = to_text(value) if isinstance(value, datetime) else str(value).lower() if isinstance(value, bool) else str(value)
    if not (text.isascii() and text.isprintable()):
        raise ValueError(f"{name} cannot be {value!r}: it has characters that are not printable ASCII")
    return text
