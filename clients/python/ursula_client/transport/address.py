"""What the address of a client means: its path is a bucket, or the prefix of a proxy. clients/testing/vectors/addresses.json tests it."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from dataclasses import replace
from urllib.parse import quote, unquote, urlsplit

from .errors import UrsulaError
from .http import Response
from .retries import Failure

# Begins a target in the bucket of the address, which may be unknown until the first request. Quoted names have no braces.
OWN_BUCKET = "/{bucket}"
PROTOCOL_PATH = "/v1/stream"
# Errors that a server returns for all paths, also for its `/health`.
UNSPECIFIC = ("https_required", "token_unavailable", "proxy_refused")
# With these names the server would not refuse a request, but apply it to a bucket, a snapshot or a fold.
OTHER_RESOURCE = re.compile(r"(^|/)\.{0,2}(/|$)|^__ds(/|$)|/snapshot(/[^/]*)?$|/bootstrap$")


class Address:
    """The path of the server, and the bucket."""

    def __init__(self, url: str, bucket: str | None) -> None:
        self._url, self._named = url, bucket
        self.root = urlsplit(url).path.rstrip("/")
        self.bucket = "default" if bucket is None else bucket
        self.has_chosen_bucket = bucket is not None
        """Whether the program has named a bucket, with the option or in the URL."""
        self.is_known = not self.root
        if self.root.endswith(PROTOCOL_PATH):
            if self.bucket != "default":
                raise ValueError(f"{url} is the address of the bucket default, not of {bucket}: leave out {PROTOCOL_PATH}")
            self.root, self.is_known = self.root.removesuffix(PROTOCOL_PATH), True
            self.has_chosen_bucket = True

    def in_server(self, target: str) -> str:
        """The target as the server sees it, without the prefix of a proxy."""
        if not target.startswith(OWN_BUCKET):
            return target

        return bucket_path(self.bucket) + target.removeprefix(OWN_BUCKET)

    async def resolve(self, get: Callable[[str], Awaitable[Response | Failure]]) -> Failure | None:
        """Asks the server what the path is. After a failure the address is still unknown."""
        path = self.root
        inside = is_inside(await get(f"{path}/health?offset=now"))
        if isinstance(inside, Failure):
            return inside
        if inside:
            root, _, last = path.rpartition("/")
            deeper = root != "" and is_inside(await get(f"{root}/health?offset=now"))
            if isinstance(deeper, Failure):
                return deeper
            if deeper:
                return invalid(f"{self._url} is the address of a stream: pass that of the server, or of a bucket")
            if self._named not in (None, unquote(last)):
                return invalid(f"{self._url} is the address of the bucket {unquote(last)}, not of {self._named}")
            self.root, self.bucket = root, unquote(last)
            self.has_chosen_bucket = True
        self.is_known = True
        return None


def is_inside(health: Response | Failure) -> bool | Failure:
    """Whether the server took a request for `/health` for the read of a stream."""
    if isinstance(health, Response):
        health.close()
        return "stream-next-offset" in health.headers
    if health.code == "foreign_response" or (health.code is None and health.status == 404):
        return False
    if health.code is not None and health.code not in UNSPECIFIC and health.retry == "no":
        return True
    # The request of the caller was not sent yet.
    return replace(health, retry="no" if health.retry == "no" else "later", may_be_applied=False)


def invalid(message: str) -> Failure:
    return Failure(message, "no", False, "invalid_address")


def bucket_path(name: str) -> str:
    return f"/{quote(name, safe='')}"


def stream_path(parent: str, name: str) -> str:
    """The path of a stream below another path."""
    if OTHER_RESOURCE.search(name):
        rule = "it has no empty, . or .. segment, does not begin with __ds, and does not end in /snapshot, /snapshot/X or /bootstrap"
        raise UrsulaError(f"{name!r} is not the name of a stream: {rule} (invalid_name)", code="invalid_name", status=400)
    return f"{parent}/{quote(name)}"
