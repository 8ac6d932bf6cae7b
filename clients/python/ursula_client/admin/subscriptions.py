"""Creates, changes and describes subscriptions. The package `work` has their workers."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any, Literal, TypedDict

from ..read.filters import texts
from ..transport.address import stream_path
from ..transport.errors import NotFoundError, UrsulaError, parsing
from ..transport.media import JSON_HEADERS
from ..transport.retries import Answer
from ..transport.session import Session
from ..transport.times import from_text, seconds_of

WAKE_STREAM = "wakes"
WAKE_STREAM_HEADERS = {**JSON_HEADERS, "stream-retention-max-age": "3600"}
ALREADY_EXISTS = "SUBSCRIPTION_ALREADY_EXISTS"
# The server words its advice for HTTP.
ADVICE = {
    ALREADY_EXISTS: "the subscription exists with other settings: pass update=True to change them, which keeps its pending work",
    "START_REQUIRED": 'the streams have events already: pass start="start" to handle them, or start="now" to skip them',
}
# The start of a program that has chosen none.
ASK = "ask"

Leases = Literal["subscription", "stream"]
Start = Literal["now", "start"]


class SubscriptionOptions(TypedDict, total=False):
    """The settings of a subscription that can be changed. None stands for the default."""

    leases: Leases | None
    """With `stream`, each stream has a lease of its own, so that workers share the streams."""
    lease_ttl: float | timedelta | None
    """For how many seconds a silent worker keeps a lease."""
    dead_letter: str | None
    """The stream that takes an event after `max_attempts`. Without one, the event is tried for ever."""
    max_attempts: int | None
    description: str | None
    webhook: str | None
    """The URL that the server calls instead of waking workers."""
    authorization: str | None
    """The header `Authorization` for the webhook, such as `Bearer TOKEN`. The server never shows it."""
    pending_only: bool | None
    """Requests to the webhook list only the streams with work."""


@dataclass(slots=True)
class LinkedStream:
    """How far a subscription has processed a stream."""

    name: str
    acked_offset: str
    holder: str | None
    attempts: int
    """How often its next event has failed."""
    retry_at: datetime | None
    reason: str | None = None
    """Why the last attempt has failed."""


@dataclass(slots=True)
class DeadLetters:
    """The dead letters of a subscription that were not replayed."""

    count: int
    is_partial: bool
    """Whether there may be more than were counted."""
    last_stream: str | None
    """The stream of the newest one."""
    last_reason: str | None


@dataclass(slots=True)
class Backlog:
    """The streams of a subscription that have unhandled events, whether they wait, are leased or pause after a failure."""

    streams: int
    age: float
    """The age of the oldest unhandled event, in seconds."""
    is_estimate: bool
    """Whether only a sample of the streams was counted."""


@dataclass(slots=True)
class SubscriptionInfo:
    """What the server knows about a subscription. The settings are those of `create`."""

    name: str
    pattern: str | None
    wake_stream: str | None
    start: Start
    leases: Leases
    lease_ttl: float
    dead_letter: str | None
    max_attempts: int | None
    description: str | None
    webhook: str | None
    pending_only: bool
    created_at: datetime | None
    status: str
    failure: str | None
    holder: str | None
    streams: list[LinkedStream]
    has_backlog: bool
    """Whether more streams may have work than `streams` lists."""
    omits_idle: bool
    leased_streams: int
    retrying_streams: int
    replaying: int
    retry_reason: str | None = None
    """The reason of the stream with the most attempts."""
    dead_letters: DeadLetters | None = None
    """None if the gateway has not counted them."""
    missed: int = 0
    """How often work has expired or was trimmed before it was handled."""
    backlog: Backlog | None = None


def fields_of(settings: Mapping[str, Any]) -> dict[str, Any]:
    """The settings as a merge patch. The server checks their ranges."""
    known = SubscriptionOptions.__annotations__
    for name in settings.keys() - known.keys():
        raise TypeError(f"{name!r} is not a setting of a subscription that can be changed: those are {', '.join(known)}")
    fields = {name: settings[name] for name in ("leases", "description", "pending_only") if name in settings}
    if "lease_ttl" in settings:
        ttl = settings["lease_ttl"]
        fields["lease_ttl_ms"] = None if ttl is None else round(seconds_of("lease_ttl", ttl) * 1000)
    if "webhook" in settings:
        fields["webhook"] = {"url": settings["webhook"]}
    if "authorization" in settings:
        fields.setdefault("webhook", {})["authorization"] = settings["authorization"]
    if "max_attempts" in settings:
        fields["dead_letter"] = {"max_attempts": settings["max_attempts"]}
    if settings.get("dead_letter") is not None:
        fields.setdefault("dead_letter", {})["stream"] = settings["dead_letter"]
    elif "dead_letter" in settings:
        if settings.get("max_attempts") is not None:
            raise ValueError("max_attempts needs a dead_letter stream, which takes the event after its last attempt")
        fields["dead_letter"] = None
    return fields


def definition_of(
    pattern: str | None, streams: object, wake_stream: str, start: Start | None, settings: Mapping[str, Any]
) -> dict[str, Any]:
    """The body that creates a subscription."""
    names = texts("streams", streams)
    if pattern is None and not names:
        raise ValueError("a subscription needs a pattern or streams")
    if start not in (None, "now", "start"):
        raise ValueError(f'a subscription begins "now" or at the "start", not at {start!r}')
    fields = without_none(fields_of({"dead_letter": None, **settings}))
    if fields.get("webhook"):
        if "url" not in fields["webhook"]:
            raise ValueError("authorization needs a webhook")
        if wake_stream != WAKE_STREAM:
            raise ValueError("a subscription has a webhook or a wake_stream, not both")
        fields["type"] = "webhook"
    else:
        if fields.get("pending_only"):
            raise ValueError("pending_only needs a webhook: workers always ask for the streams with work")
        fields.pop("webhook", None)
        fields["type"] = "pull-wake"
        fields["wake_stream"] = wake_stream
    if pattern is not None:
        fields["pattern"] = pattern
    if names:
        fields["streams"] = names
    fields["from"] = start or ASK
    # Programs create their subscription at each start, which must not use up the attempts of failing events.
    fields["keep_pauses"] = True
    return fields


def without_none(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {name: without_none(value) if isinstance(value, dict) else value for name, value in fields.items() if value is not None}


def changes_of(definition: Mapping[str, Any], settings: Mapping[str, Any]) -> dict[str, Any]:
    """The merge patch that gives an existing subscription the named settings. The server compares those that cannot change."""
    changes = fields_of(settings)
    if "webhook" not in definition:
        changes.pop("webhook", None)
    if "dead_letter" not in settings:
        changes.pop("dead_letter", None)

    fixed = {name: definition.get(name) for name in ("type", "pattern", "streams", "wake_stream")}
    if definition["from"] != ASK:
        fixed["from"] = definition["from"]
    return {**changes, **fixed}


async def create(session: Session, bucket: str, path: str, fields: Mapping[str, Any], changes: Mapping[str, Any] | None) -> bool:
    """Applies `changes` if the subscription exists with other settings. Without them, that is an error."""
    await create_streams(session, bucket, fields)

    try:
        answer = await session.ask("PUT", path, JSON_HEADERS, json.dumps(fields).encode(), expected=[ALREADY_EXISTS] if changes else [])
    except UrsulaError as error:
        if error.code not in ADVICE:
            raise
        raise error.again(f"{ADVICE[error.code]} ({error.code})") from None

    is_new = answer.status == 201
    # A repeated PUT neither compares nor changes `pending_only`.
    if changes and not is_new and (answer.status == 409 or "pending_only" in changes):
        answer = await patch(session, path, changes)

    is_pending_only = description_of(answer).get("pending_only", False)
    if fields.get("pending_only") not in (None, is_pending_only):
        raise UrsulaError(f"{ADVICE[ALREADY_EXISTS]} ({ALREADY_EXISTS})", code=ALREADY_EXISTS)
    return is_new


async def update(session: Session, bucket: str, path: str, fields: Mapping[str, Any], clear_missed: bool) -> None:
    if clear_missed:
        fields = {**fields, "missed": None}
    if fields.get("dead_letter"):
        # No stream is created for a change that cannot be made.
        await patch(session, path, {})
        await create_streams(session, bucket, fields)
    description_of(await patch(session, path, fields))


async def patch(session: Session, path: str, fields: Mapping[str, Any]) -> Answer:
    return await session.ask("PATCH", path, JSON_HEADERS, json.dumps(fields).encode())


async def create_streams(session: Session, bucket: str, fields: Mapping[str, Any]) -> None:
    dead_letter = fields.get("dead_letter") or {}
    if "stream" in dead_letter:
        await create_missing(session, bucket, dead_letter["stream"], JSON_HEADERS)
    if "wake_stream" in fields:
        await create_missing(session, bucket, fields["wake_stream"], WAKE_STREAM_HEADERS)


async def create_missing(session: Session, bucket: str, name: str, headers: Mapping[str, str]) -> None:
    path = stream_path(bucket, name)
    # The default lifetime of the bucket must not apply.
    headers = {**headers, "stream-ttl": "none"}
    try:
        await session.ask("PUT", path, headers, expected=["stream_exists"])
    except UrsulaError as error:
        if error.code != "forbidden":
            raise
        # For a stream that exists, the token needs only `append`.
        try:
            await session.ask("HEAD", path, expected=["forbidden"])
        except NotFoundError:
            raise error from None


def description_of(answer: Answer) -> Mapping[str, Any]:
    """The subscription in the response to a change. A login page can be JSON, too."""
    described: Mapping[str, Any] = answer.json()
    with parsing("subscription"):
        if "id" not in described:
            raise ValueError("it has no id")
    return described


def info_of(answer: Answer) -> SubscriptionInfo:
    described = answer.json()
    with parsing("subscription"):
        dead_letter = described.get("dead_letter", {})
        return SubscriptionInfo(
            name=described["id"],
            pattern=described.get("pattern"),
            wake_stream=described.get("wake_stream"),
            start=described.get("from", "now"),
            leases=described.get("leases", "subscription"),
            lease_ttl=described["lease_ttl_ms"] / 1000,
            dead_letter=dead_letter.get("stream"),
            max_attempts=dead_letter.get("max_attempts"),
            description=described.get("description"),
            webhook=described.get("webhook", {}).get("url"),
            pending_only=described.get("pending_only", False),
            created_at=from_text(described.get("created_at")),
            status=described["status"],
            failure=described.get("failure"),
            holder=described.get("holder"),
            streams=[linked_stream(link) for link in described.get("streams", ())],
            has_backlog=described.get("has_backlog", False),
            omits_idle=described.get("omits_idle", False),
            leased_streams=described.get("leased_streams", 0),
            retrying_streams=described.get("retrying_streams", 0),
            replaying=described.get("replaying", 0),
            retry_reason=described.get("retry_reason"),
            dead_letters=dead_letters_of(described["dead_letters"]) if "dead_letters" in described else None,
            missed=described.get("missed", {}).get("count", 0),
            backlog=backlog_of(described["backlog"]) if "backlog" in described else None,
        )


def backlog_of(described: Mapping[str, Any]) -> Backlog:
    return Backlog(described["streams"], described["age_seconds"], described.get("is_estimate", False))


def dead_letters_of(counted: Mapping[str, Any]) -> DeadLetters:
    last = counted.get("last", {})
    return DeadLetters(counted["count"], counted.get("is_partial", False), last.get("stream"), last.get("reason"))


def linked_stream(link: Mapping[str, Any]) -> LinkedStream:
    retry_at = datetime.fromtimestamp(link["retry_at"] / 1000, timezone.utc) if "retry_at" in link else None
    return LinkedStream(link["path"], link["acked_offset"], link.get("holder"), link.get("attempts", 0), retry_at, link.get("reason"))
