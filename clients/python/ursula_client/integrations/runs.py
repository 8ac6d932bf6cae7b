"""What the modules for agent frameworks share: names, attributes, and the way to a client. It imports no framework.

clients/testing/vectors/run_*.json test the names, ids and attributes, which are the same in TypeScript.
"""

from __future__ import annotations

import asyncio
import contextvars
import copy
import functools
import hashlib
import re
import weakref
from collections.abc import Callable, Collection, Coroutine, Mapping
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, Literal, TypeVar

from ..aio import AsyncUrsula
from ..aio_stream import AsyncStream, Shared
from ..read.descriptions import StreamDetails
from ..sync import Ursula
from ..transport.cancellation import LAST_ATTEMPT_SECONDS, shield_cleanup, wait_for_future
from ..transport.errors import NotFoundError, UrsulaError
from ..transport.portal import portal
from ..transport.session import IS_IN_RUN
from ..write.appends import Appends

T = TypeVar("T")

Client = str | Ursula | AsyncUrsula
"""The URL of a server or of a bucket, or a client."""
Status = Literal["running", "done", "failed", "stopped"]

# Three segments and a prefix fit into the 1,024 bytes of a name.
SEGMENT_BYTES_MAX = 255
SHORTENED_BYTES = 128
TITLE_LENGTH_MAX = 80
# How often a change of attributes begins again because another program has changed them at the same moment.
LABEL_ATTEMPTS_MAX = 10
# A conversation has the attribute `runs:PREFIX`, with a bucket as its value, for each place of its recorded runs.
PLACE = "runs:"
RESERVED = frozenset((".", "..", "__ds", "bootstrap", "snapshot", "state"))
ESCAPED = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff/\\%~]")
BLANKS = re.compile(r"[\x00-\x20\x7f-\xa0\u2028\u2029]+")


def id_text(id: object) -> str:
    """The text that an id such as a number or a UUID stands for."""
    kind: Any = type(id)
    # All conversations without an id would share one stream, and so would objects that follow each other at one address.
    if id is None or (kind.__str__ is object.__str__ and kind.__repr__ is object.__repr__):
        raise TypeError(f"an id is a text, a number, a UUID or another object with a text of its own, not {id!r}")
    # A member of an enumeration of texts is its value, whatever its `str` is.
    return str.__str__(id) if isinstance(id, str) else str(id)


def segment(id: object) -> str:
    """One segment of a stream name for any id. Different texts have different segments, and a plain one is its own."""
    id = id_text(id)
    if id in RESERVED:
        return _escape(id[0]) + id[1:]
    escaped = ESCAPED.sub(lambda found: _escape(found[0]), id) or "~"
    encoded = escaped.encode()
    if len(encoded) <= SEGMENT_BYTES_MAX:
        return escaped
    return f"{encoded[:SHORTENED_BYTES].decode(errors='ignore')}~~{hashlib.sha256(encoded).hexdigest()}"


def id_of(name: str) -> str | None:
    """The id that has this segment. `None` if there is none, or if the segment is shortened: store such an id in the stream."""
    try:
        encoded = re.sub(rb"~([0-9A-F]{2})", lambda found: bytes([int(found[1], 16)]), name.encode())
        id = "" if name == "~" else encoded.decode(errors="surrogatepass")
    except UnicodeError:
        return None
    return id if segment(id) == name else None


def _escape(character: str) -> str:
    return "".join(f"~{byte:02X}" for byte in character.encode(errors="surrogatepass"))


def title(text: str) -> str:
    """The start of a text as one line."""
    line = BLANKS.sub(" ", text).strip(" ")
    if len(line) > TITLE_LENGTH_MAX:
        line = line[: TITLE_LENGTH_MAX - 1].rstrip(" ") + "…"
    return re.sub(r"[\ud800-\udfff]", "\ufffd", line)


def outcome(model: object, tokens: int, error: str | None) -> dict[str, Any]:
    """The attributes that say how a run went. `error` is `None` unless it has failed, which removes that of an earlier turn."""
    known = {"model": title(model) if isinstance(model, str) else "", "tokens": tokens}
    return {**{key: value for key, value in known.items() if value}, "error": None if error is None else title(error)}


def text_of(content: object) -> str:
    """The text in the content of a message, which is a text or a list of parts."""
    if isinstance(content, (list, tuple)):
        texts = (part.get("text") if isinstance(part, Mapping) else part for part in content)
        return " ".join(text for text in texts if isinstance(text, str))
    return content if isinstance(content, str) else ""


def attributes(framework: str, own: Mapping[str, Any] | None = None, *, text: str = "", status: Status | None = None) -> dict[str, Any]:
    """The attributes of a run, with a title from `text`. The user's `own` can replace the title, but not the framework or the status."""
    line = title(text)
    merged = {**({"title": line} if line else {}), **(own or {}), "framework": framework, **({"status": status} if status else {})}
    return {key: value for key, value in merged.items() if value is not None}


async def label(stream: AsyncStream, wanted: Mapping[str, Any], maintained: Collection[str] = (), provisional: str | None = None) -> None:
    """Writes `framework`, `status` and the `maintained` attributes where they differ, and the other wanted ones where they are missing.

    A title counts as missing while it is the `provisional` one that the module has written before.
    """
    fixed = {key: value for key, value in wanted.items() if key in ("framework", "status", *maintained)}
    for attempt in range(1, LABEL_ATTEMPTS_MAX + 1):
        try:
            present = await stream.attributes()
        except UrsulaError as error:
            if error.code != "forbidden":
                raise
            # A token that only writes cannot tell what is missing. The streams that it creates have their defaults.
            await stream.update_attributes(fixed if provisional is None else {**fixed, "title": wanted["title"]})
            return
        has = {key for key, value in present.data.items() if provisional is None or (key, value) != ("title", provisional)}
        defaults = {key: value for key, value in wanted.items() if key not in has and key not in fixed}
        patch = defaults | {key: value for key, value in fixed.items() if present.data.get(key) != value}
        if patch.keys() & {"status", "error"}:
            # The timer of the run may change both after the read.
            patch |= {key: fixed[key] for key in ("status", "error") if key in fixed}
        try:
            if patch:
                await stream.update_attributes(patch, if_match=present.etag if defaults else None)
            return
        except UrsulaError as error:
            if error.code not in ("attributes_mismatch", "outcome_unknown") or attempt == LABEL_ATTEMPTS_MAX:
                raise


async def check_readable(client: AsyncUrsula, prefix: str) -> None:
    """Raises `forbidden` unless the token covers a prefix. A list or a search would only leave out its streams."""
    with suppress(NotFoundError):
        await client.stream(prefix + segment("")).info()


async def delete_recorded(
    client: AsyncUrsula,
    conversation: str,
    usual_places: Mapping[str, str],
    where: Mapping[str, Any],
    folder: str = "",
    selects: Callable[[StreamDetails], bool] = lambda _: True,
) -> None:
    """Deletes recorded runs, which have the messages of their conversation, too. They lie in a `folder` below the prefix of a place.

    The stream `conversation` names its places, so a process without the recorder finds them. A deleted one names none.
    """
    places: dict[str, str] = {}
    with suppress(NotFoundError):
        stored = await client.stream(conversation).attributes()
        places = {key.removeprefix(PLACE): str(bucket) for key, bucket in stored.data.items() if key.startswith(PLACE)}

    found = []
    for prefix, bucket in {**usual_places, **places}.items():
        in_bucket = copy.copy(client)
        in_bucket.bucket = bucket
        # A program that records no runs needs no permission for them.
        if prefix in places:
            await check_readable(in_bucket, prefix + folder)
        with suppress(NotFoundError):
            found += [in_bucket.stream(run.name) async for run in in_bucket.streams(prefix + folder, where=where) if selects(run)]

    for stream in found:
        with suppress(NotFoundError):
            await stream.delete()


def missing(package: str, extra: str) -> ImportError:
    """The error of a module whose framework is not installed."""
    return ImportError(f"ursula_client.{extra} needs the package {package}: pip install {package}")


class Connection:
    """A client that any thread and any event loop can use.

    All coroutines run in the event loop of the library's thread. So they can share state and `asyncio` locks, and they outlive the
    event loop of their caller. They must not block, and must not use `call`.
    """

    def __init__(self, client: Client) -> None:
        if not isinstance(client, (str, Ursula, AsyncUrsula)):
            raise TypeError(f"expected a URL, an Ursula or an AsyncUrsula, not {type(client).__name__}")
        client = _client_of(client) if isinstance(client, str) else client
        self.client: AsyncUrsula = client._client if isinstance(client, Ursula) else _twin(client)
        """Only for the coroutines that are passed to the methods below."""

    def call(self, work: Coroutine[Any, Any, T]) -> T:
        """Blocks the thread until the result is there."""
        return _context_of_run().run(portal.call, work)

    async def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Waits for the result in any event loop. A cancellation reaches the coroutine."""
        return await wait_for_future(self.submit(work))

    async def run_with_last_attempt(self, work: Coroutine[Any, Any, T]) -> T:
        """Like `run`, but a cancellation reaches the coroutine only after the short time that a cancelled writer has."""
        running = asyncio.wrap_future(self.submit(work))
        try:
            with shield_cleanup():
                return await asyncio.shield(running)
        except asyncio.CancelledError:
            with shield_cleanup():
                await asyncio.wait([running], timeout=LAST_ATTEMPT_SECONDS)
            raise
        finally:
            running.cancel()

    def submit(self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Returns at once."""
        return _context_of_run().run(portal.submit, work)

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Returns at once. The coroutine reports its own errors."""
        _context_of_run().run(portal.start, work)


def _context_of_run() -> contextvars.Context:
    """The context for tasks whose requests outlast an outage."""
    context = contextvars.copy_context()
    context.run(IS_IN_RUN.set, True)
    return context


@functools.lru_cache(maxsize=16)
def _client_of(url: str) -> Ursula:
    """A program may make a store for each request. Those with the same URL share their connections."""
    return Ursula(url)


_twins: weakref.WeakKeyDictionary[AsyncUrsula, AsyncUrsula] = weakref.WeakKeyDictionary()


def _twin(client: AsyncUrsula) -> AsyncUrsula:
    """The same settings and tokens for the library's thread. Connections and appends belong to one event loop, so it has its own."""
    if (twin := _twins.get(client)) is None:
        twin = _twins[client] = copy.copy(client)
        twin._session = client._session.for_other_loop(portal.start)
        twin._shared = Shared(Appends(), client._shared.encoder)
    twin = copy.copy(twin)
    twin._other_bucket = client._other_bucket
    return twin
