"""Requests about the attributes of a stream."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from ..transport.address import stream_path
from ..transport.errors import ConflictError, UnavailableError, malformed
from ..transport.retries import Answer
from .target import Target

MERGE_PATCH = "application/merge-patch+json"


@dataclass(slots=True)
class Attributes:
    """The attributes of a stream."""

    data: dict[str, Any]
    etag: str
    """Their value for `if_match`."""


async def read(target: Target) -> Attributes:
    return of_answer(await ask(target, "GET", {}, b""))


def of_answer(answer: Answer) -> Attributes:
    if not isinstance(data := answer.json(), dict):
        raise malformed("the attributes are no object")
    return Attributes(data, answer.header("etag"))


async def update(target: Target, patch: str, condition: Mapping[str, str]) -> str:
    headers = {"content-type": MERGE_PATCH, **condition}
    try:
        return (await ask(target, "PATCH", headers, patch.encode())).header("etag")
    except ConflictError as error:
        if not error.may_be_applied:
            raise
        # A program that repeats its change after a conflict would apply it twice.
        message = "the attributes have changed, possibly by an attempt whose response was lost: check before you repeat it"
        raise UnavailableError(f"{message} (outcome_unknown)", code="outcome_unknown", may_be_applied=True) from error


def path_of(target: Target) -> str:
    return stream_path(f"{target.bucket}/__ds/attributes", target.name)


async def ask(target: Target, method: str, headers: Mapping[str, str], body: bytes) -> Answer:
    return await target.session.ask(method, path_of(target), headers, body)
