"""Numbers appends, so that the server stores each once, however often it is sent. Creates the stream if it is missing."""

from __future__ import annotations

import random
import re
import secrets
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from json.encoder import encode_basestring_ascii as quoted
from urllib.parse import quote

from .errors import FencedError, NotFoundError, UnsupportedError, UrsulaError
from .events import is_json
from .retries import Failure
from .sender import LINE_BYTES, Next
from .session import Answer, Attempts, Session

NAME_MAX = 256
NUMBER_MAX = (1 << 53) - 1
# A run draws its epoch from this many after the current one, so that runs that start together have different ones.
EPOCHS = 1 << 24
# The same after an epoch that is a time in milliseconds: some writers use the clock, and can take over again after a minute.
EPOCHS_OF_CLOCK = 60_000
CLOCK = 1 << 40
# How often one append draws another epoch because another run has fenced it, or the stream was replaced.
CLAIMS_MAX = 10
# How often one append creates a stream that disappears again at once.
CREATIONS_MAX = 5
# The answers to a producer whose stream was deleted, or deleted and created again.
REPLACED = ("stream_not_found", "producer_gap")
# With these names the server would not refuse a request, but apply it to a bucket, a snapshot or a fold.
OTHER_RESOURCE = re.compile(r"(^|/)\.{0,2}(/|$)|^__ds(/|$)|/snapshot(/[^/]*)?$|/bootstrap$")


@dataclass(slots=True, frozen=True)
class Target:
    """A stream to append to."""

    session: Session
    bucket: str
    """The path of the bucket."""
    name: str
    content_type: str
    line_start: bytes = field(init=False, compare=False)
    """What comes before the data in a line. Empty unless the stream has JSON."""

    def __post_init__(self) -> None:
        start = f'{{"stream":{quoted(self.name)},"data":' if is_json(self.content_type) else ""
        object.__setattr__(self, "line_start", start.encode())

    @property
    def path(self) -> str:
        return stream_path(self.bucket, self.name)


def stream_path(parent: str, name: str) -> str:
    """The path of a stream below another path."""
    if OTHER_RESOURCE.search(name):
        rule = "it has no empty, . or .. segment, does not begin with __ds, and does not end in /snapshot, /snapshot/X or /bootstrap"
        raise UrsulaError(f"{name!r} is not the name of a stream: {rule} (invalid_name)", code="invalid_name", status=400)
    return f"{parent}/{quote(name)}"


@dataclass(slots=True)
class Append:
    """One append, for all attempts to store it."""

    body: bytes
    settings: Mapping[str, str]
    """The headers with which a missing stream is created."""
    attempts: Attempts
    closes: bool = False
    condition: str | None = None


@dataclass(slots=True, frozen=True)
class Fence:
    """Binds a producer to a lease, whose epoch it never leaves."""

    epoch: int
    check: Callable[[], None]
    """Raises if the lease has ended."""
    note_fenced: Callable[[], None]


class Producer:
    """The epoch and the sequence of one producer id. A cancelled `store` can be called again with the same append."""

    def __init__(self, target: Target, name: str | None, *, outlives_stream: bool, fence: Fence | None = None) -> None:
        if name is not None and not (name.isascii() and name.isprintable() and 0 < len(name) <= NAME_MAX):
            raise ValueError(f"the name of a writer has 1 to {NAME_MAX} printable ASCII characters")
        self._target, self._outlives_stream = target, outlives_stream
        self._is_shared = name is not None
        self._name = name or random_id()
        self._epoch: int | None = None if self._is_shared else 0
        self._fence = fence
        if fence:
            self._epoch = fence.epoch
        self._number = 0
        self._has_stored = False

    async def store(self, append: Append) -> str:
        """Returns an offset after the append."""
        if self._fence:
            self._fence.check()
        claims = 0
        while True:
            # An append with a later number fails in a new stream, so it must not create one.
            creates = self._number == 0 and (self._outlives_stream or not self._has_stored)
            try:
                if self._epoch is None:
                    self._epoch = await self._claim(append, creates)
                answer = await send(self._target, append, (self._name, self._epoch, self._number), creates)
            except FencedError as error:
                if self._fence:
                    self._fence.note_fenced()
                    raise
                current = int(error.headers.get("producer-epoch", NUMBER_MAX))
                # The server forgets producers that are silent for long.
                is_forgotten = current == self._epoch
                if error.may_be_applied or claims == CLAIMS_MAX or not (is_forgotten or self._number == 0):
                    raise
                self._epoch = None if self._is_shared else current + 1
            except UrsulaError as error:
                if error.code == "stream_closed" and not append.body:
                    return error.headers.get("stream-next-offset", "")
                if error.code not in REPLACED or creates or claims == CLAIMS_MAX:
                    raise
                if not self._outlives_stream:
                    advice = f"the stream {self._target.name} was deleted or has expired since the last append: open a new writer"
                    raise error.again(f"{advice} ({error.code})") from None
                # What an earlier attempt has stored is gone with its stream.
                self._epoch = (self._epoch or 0) + 1
            else:
                self._number += 1
                self._has_stored = True
                return answer.header("stream-next-offset")
            claims += 1
            self._number = 0

    async def _claim(self, append: Append, creates: bool) -> int:
        """Draws an epoch after the current one."""
        # This number is never the next one, so the server refuses the append and returns the state of the producer.
        probe = Append(b"0", append.settings, Attempts(self._target.session))
        answer = await send(self._target, probe, (self._name, 0, NUMBER_MAX), creates, ("producer_gap", "producer_epoch_stale"))
        current, expected = answer.headers.get("producer-epoch"), answer.headers.get("producer-expected-seq")
        first = int(current) + 1 if current else 0 if expected == "0" else 1
        return random.randint(first, min(NUMBER_MAX, first + (EPOCHS if first < CLOCK else EPOCHS_OF_CLOCK) - 1))


async def send(target: Target, append: Append, producer: tuple[str, int, int], creates: bool, expected: tuple[str, ...] = ()) -> Answer:
    """Sends an append with the id, the epoch and the sequence of a producer."""
    session, creations = target.session, 0
    while True:
        try:
            return await post(target, append, producer, expected)
        except NotFoundError as error:
            if error.code != "stream_not_found" or not creates:
                raise
            if creations == CREATIONS_MAX:
                message = f"the stream {target.name} disappears as soon as it is created: check its ttl or expires_at ({error.code})"
                raise error.again(message) from None
        creations += 1
        settings = {"content-type": target.content_type, **append.settings}
        # Another program may be faster. An error says whether the append may be applied, not whether the creation may.
        answer = await session.ask("PUT", target.path, settings, expected=["stream_exists"], attempts=append.attempts.aside())
        check_creation(settings, answer, append.attempts.may_be_applied)


async def post(target: Target, append: Append, producer: tuple[str, int, int], expected: tuple[str, ...]) -> Answer:
    """Sends an append until there is an answer: as a line, if it is short JSON and the first one for its stream."""
    session, attempts, sender = target.session, append.attempts, target.session.sender(target.bucket)
    if not (0 < len(append.body) <= LINE_BYTES and target.line_start) or target.name in sender.streams:
        headers = headers_of(target, append, producer)
        return await session.ask("POST", target.path, headers, append.body, expected=expected, attempts=attempts)

    def send_plain() -> Awaitable[Answer | Failure]:
        return session.exchange("POST", target.path, headers_of(target, append, producer), append.body)

    line, level = line_of(target, append, producer), 0
    sender.streams.add(target.name)
    try:
        while True:
            attempts.begin()
            outcome = await sender.queues[level].send(line, session.exchange, send_plain)
            if isinstance(outcome, Answer):
                return outcome
            if outcome is Next.PLAIN:
                outcome = await send_plain()
            if isinstance(outcome, Next):
                level += outcome is Next.LATE
            elif answer := await attempts.conclude(session.explained(outcome, target.path), expected):
                return answer
    finally:
        sender.streams.discard(target.name)


def headers_of(target: Target, append: Append, producer: tuple[str, int, int]) -> dict[str, str]:
    name, epoch, number = producer
    headers = {"content-type": target.content_type, "producer-id": name, "producer-epoch": str(epoch), "producer-seq": str(number)}
    if append.closes:
        headers["stream-closed"] = "true"
    if append.condition is not None:
        headers["if-match"] = f'"{append.condition}"'
    return headers


def line_of(target: Target, append: Append, producer: tuple[str, int, int]) -> bytes:
    """The encoder writes no line breaks."""
    name, epoch, number = producer
    more = ',"close":true' if append.closes else ""
    if append.condition is not None:
        more += f',"if_match":{quoted(append.condition)}'
    end = f',"producer":{{"id":{quoted(name)},"epoch":{epoch},"seq":{number}}}{more}}}\n'
    return target.line_start + append.body + end.encode()


def check_creation(settings: Mapping[str, str], answer: Answer, may_be_applied: bool) -> None:
    """An earlier server creates the stream and drops its attributes."""
    if "stream-attributes" in settings and "stream-attributes" not in answer.headers and answer.code is None:
        message = "the stream exists, but without its attributes: the server is of an earlier version"
        raise UnsupportedError(message, may_be_applied=may_be_applied)


def random_id() -> str:
    return f"python-{secrets.token_hex(16)}"
