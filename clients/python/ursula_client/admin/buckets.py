"""The settings of buckets, as options, as headers and as the server describes them, and their usage. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal, TypedDict

from ..read.descriptions import number
from ..transport.errors import parsing
from ..transport.retries import Answer
from ..transport.times import from_text
from ..write.settings import header_text

Ack = Literal["quorum", "offloaded"]


class BucketOptions(TypedDict, total=False):
    """The settings of a bucket that can be changed. None removes a quota."""

    public: bool
    keep_deleted: int | None
    """For how many seconds deleted streams can be undeleted. None keeps none, and ends those that are kept."""
    default_ttl: int | None
    """The `ttl` of new streams that name no lifetime, except forks. None removes it."""
    max_streams: int | None
    max_bytes: int | None
    max_requests_per_second: int | None
    max_bytes_per_second: int | None
    max_readers: int | None


@dataclass(slots=True)
class BucketSettings:
    """The settings of a bucket. None stands for no quota."""

    name: str
    ack: str
    public: bool
    max_streams: int | None
    max_bytes: int | None
    max_requests_per_second: int | None
    max_bytes_per_second: int | None
    max_readers: int | None
    keep_deleted: int | None = None
    """For how many seconds deleted streams can be undeleted."""
    default_ttl: int | None = None
    """The `ttl` of new streams that name no lifetime, except forks."""


@dataclass(slots=True)
class BucketUsage:
    """What a bucket uses. Streams and bytes are exact, and count as for its quotas. The traffic is some seconds behind."""

    streams: int
    bytes: int
    requests: int
    received_bytes: int
    sent_bytes: int
    traffic_since: datetime | None
    """When those three totals began; None before the first request."""


def bucket_headers(options: Mapping[str, Any]) -> dict[str, str]:
    for name in options.keys() - BucketOptions.__annotations__.keys():
        raise TypeError(f"{name!r} is not a setting of a bucket that can be changed: those are {', '.join(BucketOptions.__annotations__)}")
    return {f"bucket-{name.replace('_', '-')}": "none" if value is None else header_text(name, value) for name, value in options.items()}


def bucket_settings(answer: Answer) -> BucketSettings:
    headers = answer.headers
    with parsing("description of the bucket"):
        return BucketSettings(
            answer.json()["bucket"],
            answer.header("bucket-ack"),
            headers.get("bucket-public") == "true",
            number(headers, "bucket-max-streams"),
            number(headers, "bucket-max-bytes"),
            number(headers, "bucket-max-requests-per-second"),
            number(headers, "bucket-max-bytes-per-second"),
            number(headers, "bucket-max-readers"),
            number(headers, "bucket-keep-deleted"),
            number(headers, "bucket-default-ttl"),
        )


def bucket_usage(answer: Answer) -> BucketUsage:
    with parsing("usage of the bucket"):
        usage = answer.json()["usage"]
        traffic = usage["requests"], usage["received_bytes"], usage["sent_bytes"]
        return BucketUsage(usage["streams"], usage["bytes"], *traffic, from_text(usage.get("traffic_since")))
