"""A client for Ursula, a server for append-only event streams.

`Ursula` is for threads, `AsyncUrsula` for asyncio. Both have the same methods.
"""

from .aio import AsyncState, AsyncStream, AsyncSubscription, AsyncUrsula, AsyncWriter
from .attributes import Attributes
from .deletion import DeletedStream, Erasure, SelectedStream
from .descriptions import BucketSettings, Folded, SnapshotInfo, StreamDetails, StreamInfo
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
from .filters import Filter
from .finding import Folder
from .settings import BucketOptions, StreamOptions
from .state import MISSING, Change
from .subscriptions import DeadLetters, LinkedStream, SubscriptionInfo, SubscriptionOptions
from .sync import State, Stream, Subscription, Ursula, Writer
from .timers import Timer, TimerOptions, Timers
from .work.event import AsyncWorkEvent, WorkEvent
from .work.options import Retry

__all__ = [
    "MISSING",
    "AsyncState",
    "AsyncStream",
    "AsyncSubscription",
    "AsyncUrsula",
    "AsyncWorkEvent",
    "AsyncWriter",
    "Attributes",
    "BucketOptions",
    "BucketSettings",
    "Change",
    "ClosedError",
    "ConflictError",
    "DeadLetters",
    "DeletedStream",
    "Erasure",
    "Event",
    "FencedError",
    "Filter",
    "Folded",
    "Folder",
    "HasForksError",
    "LinkedStream",
    "NotFoundError",
    "Position",
    "Retry",
    "SelectedStream",
    "SnapshotInfo",
    "State",
    "Stream",
    "StreamDetails",
    "StreamInfo",
    "StreamOptions",
    "Subscription",
    "SubscriptionInfo",
    "SubscriptionOptions",
    "Timer",
    "TimerOptions",
    "Timers",
    "TooLargeError",
    "TrimmedError",
    "UnavailableError",
    "UnsupportedError",
    "Ursula",
    "UrsulaError",
    "WorkEvent",
    "Writer",
]
