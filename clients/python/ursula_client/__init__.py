"""A client for Ursula, a server for append-only event streams.

`Ursula` is for threads, `AsyncUrsula` for asyncio. Both have the same methods.
"""

from .aio import AsyncState, AsyncStream, AsyncSubscription, AsyncUrsula, AsyncWriter
from .deletion import DeletedStream, Erasure
from .descriptions import BucketSettings, Folded, SnapshotInfo, StreamInfo
from .errors import (
    ClosedError,
    ConflictError,
    FencedError,
    HasForksError,
    NotFoundError,
    TooLargeError,
    TrimmedError,
    UnavailableError,
    UnsupportedError,
    UrsulaError,
)
from .events import Event, Position
from .settings import BucketOptions, StreamOptions
from .state import MISSING, Change
from .sync import State, Stream, Subscription, Ursula, Writer

__all__ = [
    "MISSING",
    "AsyncState",
    "AsyncStream",
    "AsyncSubscription",
    "AsyncUrsula",
    "AsyncWriter",
    "BucketOptions",
    "BucketSettings",
    "Change",
    "ClosedError",
    "ConflictError",
    "DeletedStream",
    "Erasure",
    "Event",
    "FencedError",
    "Folded",
    "HasForksError",
    "NotFoundError",
    "Position",
    "SnapshotInfo",
    "State",
    "Stream",
    "StreamInfo",
    "StreamOptions",
    "Subscription",
    "TooLargeError",
    "TrimmedError",
    "UnavailableError",
    "UnsupportedError",
    "Ursula",
    "UrsulaError",
    "Writer",
]
