"""The claims of an access token, as types. A backend signs them with a library for JSON Web Tokens."""

from __future__ import annotations

from typing import Literal, TypedDict

Permission = Literal["read", "append", "create", "delete", "erase", "snapshot", "fold", "subscribe", "manage"]


class _RequiredOfGrant(TypedDict):
    bucket: str
    permissions: list[Permission]


class Grant(_RequiredOfGrant, total=False):
    """What a token permits on one `stream`, or on all that begin with `prefix`."""

    stream: str
    prefix: str


class TokenLimits(TypedDict, total=False):
    """The quotas of an access token."""

    requests_per_second: int
    bytes_per_second: int
    readers: int


class _RequiredOfClaims(Grant):
    aud: str
    exp: float


class Claims(_RequiredOfClaims, total=False):
    """What an access token says. Times are seconds since 1970."""

    sub: str
    nbf: float
    iat: float
    grants: list[Grant]
    whole_buckets: list[str]
    open_ended: bool
    limits: TokenLimits
