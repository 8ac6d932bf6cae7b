"""Requests that change the lifetime and the retention of existing streams. `bucket` is the path of a bucket."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal, TypedDict

from ..read.finding import listed
from ..transport.errors import UrsulaError, malformed, parsing
from ..transport.session import Session
from ..write.settings import header_text
from .deletion import query


class RetentionChange(TypedDict, total=False):
    """Some streams, and their new limits. Times are in seconds. None removes a limit, and those that are left out stay."""

    prefix: str
    all: bool
    open_ended: bool
    """Permits a prefix that does not end with `/`: `user/1` then also changes `user/10`."""
    ttl: int | Literal["none"] | None
    expires_at: datetime | None
    max_age: int | None
    max_bytes: int | None
    confirm: bool
    """Permits limits that are stricter than those of a stream, and so can remove data at once."""
    lose_state: bool
    """Goes on if the state of a stream's fold cannot be saved, and so becomes incomplete."""


@dataclass(slots=True)
class ChangedStream:
    """A stream that a change would alter."""

    name: str
    stricter: bool
    """Whether anything of it can go sooner than before, so that the change needs `confirm`."""
    expires: bool
    """Whether it would expire within a minute."""
    removed_bytes: int


def target_of(bucket: str, stream: str | None, change: Mapping[str, Any]) -> str:
    """The server refuses every selection that is unclear."""
    parameters = {"stream": stream}

    for name, value in change.items():
        if name not in RetentionChange.__annotations__:
            raise TypeError(f"a change of the retention has no option {name!r}: it has {', '.join(RetentionChange.__annotations__)}")
        if name == "prefix":
            parameters[name] = value
        else:
            parameters[name.replace("_", "-")] = "none" if value is None else header_text(name, value)

    return f"{bucket}/__ds/retention?{query(**parameters)}"


async def change_all(session: Session, target: str) -> int:
    changed, after = 0, None

    while True:
        try:
            count, after = await change_page(session, target, after)
        except UrsulaError as error:
            error.may_be_applied |= changed > 0
            raise

        changed += count
        if after is None:
            return changed


async def change_page(session: Session, target: str, after: str | None) -> tuple[int, str | None]:
    answer = await session.ask("POST", f"{target}&{query(after=after)}")

    with parsing("change of the retention"):
        page = answer.json()
        if after is not None and page.get("next") == after:
            raise malformed("the change of the retention does not advance")
        return int(page["streams"]), page.get("next")


def preview(session: Session, target: str) -> AsyncGenerator[list[ChangedStream], None]:
    def stream_of(found: Mapping[str, Any]) -> ChangedStream:
        return ChangedStream(found["name"], found["stricter"], found["expires"], found["removed_bytes"])

    return listed(session, target, "preview", stream_of)
