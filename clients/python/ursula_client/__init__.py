"""A client for Ursula, a server for append-only event streams.

`Ursula` is for threads, `AsyncUrsula` for asyncio. Both have the same methods.
"""

from .admin.buckets import BucketOptions, BucketSettings, BucketUsage
from .admin.claims import Claims, Grant, TokenLimits
from .admin.deletion import DeletedStream, Erasure, SelectedStream
from .admin.retention import ChangedStream, RetentionChange
from .admin.subscriptions import Backlog, DeadLetters, LinkedStream, SubscriptionInfo, SubscriptionOptions
from .aio import AsyncState, AsyncStream, AsyncSubscription, AsyncUrsula, AsyncWriter
from .read.descriptions import Folded, SnapshotInfo, StreamDetails, StreamInfo
from .read.events import Event, Position
from .read.filters import Filter
from .read.finding import Folder
from .read.state import Change
from .sync import State, Stream, Subscription, Ursula, Writer
from .transport.encoding import MISSING
from .transport.errors import (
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
from .work.options import Retry
from .work_event import AsyncWorkEvent, WorkEvent
from .write.attributes import Attributes
from .write.settings import StreamOptions
from .write.timers import Timer, TimerOptions, Timers

__all__ = [
    "MISSING",
    "AsyncState",
    "AsyncStream",
    "AsyncSubscription",
    "AsyncUrsula",
    "AsyncWorkEvent",
    "AsyncWriter",
    "Attributes",
    "Backlog",
    "BucketOptions",
    "BucketSettings",
    "BucketUsage",
    "Change",
    "ChangedStream",
    "Claims",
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
    "Grant",
    "HasForksError",
    "LinkedStream",
    "NotFoundError",
    "Position",
    "RetentionChange",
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
    "TokenLimits",
    "TooLargeError",
    "TrimmedError",
    "UnavailableError",
    "UnsupportedError",
    "Ursula",
    "UrsulaError",
    "WorkEvent",
    "Writer",
]
