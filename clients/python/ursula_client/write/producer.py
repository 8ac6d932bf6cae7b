"""Numbers appends, so that the server stores each once, however often it is sent. Creates the stream if it is missing."""

from __future__ import annotations

import asyncio
import random
import secrets
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from dataclasses import dataclass, replace
from functools import partial

from ..transport.errors import FencedError, NotFoundError, UrsulaError, log
from ..transport.offsets import are_comparable, have_same_check
from ..transport.retries import Failure
from ..transport.session import Attempts
from . import wire
from .sender import LINE_BYTES, Next, Outcome, outcome_of
from .target import Target
from .wire import Append, LineEncoder, Refused, Result, Stamp, Stored

NAME_MAX = 256
NUMBER_MAX = (1 << 53) - 1
# A run draws its epoch from this many after the current one, so that runs that start together have different ones.
EPOCHS = 1 << 24
# The same after an epoch that is a time in milliseconds: some writers use the clock, and can take over again after a minute.
EPOCHS_OF_CLOCK = 60_000
CLOCK = 1 << 40
# How often one append draws another epoch because the stream has forgotten the producer, or was replaced.
CLAIMS_MAX = 10
# How often one append creates a stream that disappears again at once.
CREATIONS_MAX = 5
# The answers to a producer whose stream was deleted, deleted and created again, or restored from a backup.
REPLACED = ("stream_not_found", "producer_gap", "producer_epoch_start")


@dataclass(slots=True, frozen=True)
class Fence:
    """Binds a producer to a lease, whose epoch it never leaves."""

    epoch: int
    check: Callable[[], None]
    """Raises if the lease has ended."""
    note_fenced: Callable[[], None]
    claimed_tail: str | None
    """Where the stream ended at the claim, if it is the leased one. The producer must reach no later stream of that name."""
    is_retry: bool
    """Whether the first event of the lease has had an attempt, which may have closed the stream."""


class Producer:
    """The epoch and the sequence of one producer id. A cancelled `store` can be called again with the same append."""

    def __init__(self, target: Target, name: str | None, *, outlives_stream: bool, fence: Fence | None = None) -> None:
        if name is not None and not (name.isascii() and name.isprintable() and 0 < len(name) <= NAME_MAX):
            raise ValueError(f"the name of a writer has 1 to {NAME_MAX} printable ASCII characters")
        self._target, self._outlives_stream = target, outlives_stream
        self._is_shared = name is not None
        self._fence = fence
        self._stamp = Stamp(name or random_id(), fence.epoch if fence else 0)
        """That of the next append."""
        self.encoder = LineEncoder(target.name, target.content_type, self._stamp.producer)
        self._needs_epoch = self._is_shared and not fence
        self._has_stored = False
        self._condition = fence.claimed_tail if fence else None
        """That of the first append to a leased stream. A later stream of that name has other offsets."""
        self._is_leased_stream = self._condition is not None
        self._is_finished_earlier = False
        self.precondition: Future[None] | None = None
        """Must succeed before the first append is sent."""

    def identity(self) -> dict[str, str]:
        """The headers with which a successor fences other requests. The epoch is certain only after an append."""
        return identity(self._stamp.producer, self._stamp.epoch) if self._has_stored else {}

    def lines_of(self, append: Append) -> list[bytes] | None:
        """The lines for a first attempt, unless the append needs `store`."""
        if self._needs_epoch or self.precondition or not fits_line(append):
            return None
        if self._fence:
            try:
                self._fence.check()
            except FencedError:
                return None
        return self.encoder.lines_of(self._with_condition(append), self._stamp)

    def send_plain(self, append: Append) -> Awaitable[Result]:
        return send_plain(self._target, self._with_condition(append), self._stamp)

    def note_stored(self, stored: Stored) -> None:
        self._stamp.seq += 1 + len(stored.more)
        self._has_stored = True
        self._condition = None

    async def store(self, append: Append, attempts: Attempts, outcome: Outcome | None) -> Stored:
        """Stores at least the first record of an append. `outcome` is that of its lines, if a cohort has sent them."""
        if self._fence:
            self._fence.check()
        if self.precondition:
            await asyncio.wrap_future(self.precondition)
            self.precondition = None
        claims = 0
        while True:
            # An append with a later number fails in a new stream, so it must not create one.
            creates = self._stamp.seq == 0 and not self._is_leased_stream and (self._outlives_stream or not self._has_stored)
            result: Stored | Refused | None = None
            if self._needs_epoch:
                result = await self._claim(append, creates, attempts)
            if result is None:
                result = await send(self._target, self.encoder, self._with_condition(append), self._stamp, attempts, creates, outcome)
                outcome = None
            if isinstance(result, Stored):
                self.note_stored(result)
                return result
            if result.failure.code == "stream_closed" and (not append.body or await self._was_finished_earlier(result)):
                return Stored(result.tail, is_repeat=True)
            if result.failure.code == "offset_mismatch" and self._has_only_grown(result.tail):
                self._condition = None
                continue
            if claims == CLAIMS_MAX or not self._can_begin_again(result, attempts, creates):
                raise self._stop(result, attempts, creates)
            claims += 1
            self._stamp = Stamp(self._stamp.producer, self._stamp.epoch + 1)
            self._needs_epoch = self._is_shared

    def _with_condition(self, append: Append) -> Append:
        return replace(append, condition=self._condition) if self._condition else append

    def _has_only_grown(self, tail: str) -> bool:
        claimed = self._condition
        return claimed is not None and are_comparable(claimed, tail) and have_same_check(claimed, tail)

    async def _was_finished_earlier(self, closed: Refused) -> bool:
        """Whether an earlier holder of the lease has closed the stream, which then accepts only a copy of that append."""
        if self._is_finished_earlier:
            return True
        if not (self._fence and self._fence.is_retry) or closed.epoch is None or closed.seq is None or closed.epoch >= self._stamp.epoch:
            return False

        copy = Append(b"", {}, closes=True, condition=closed.tail)
        result = await send_plain(self._target, copy, Stamp(self._stamp.producer, closed.epoch, closed.seq))
        if isinstance(result, Stored):
            log.warning("an earlier attempt has finished %s, so the output of this one is dropped", self._target.name)
            self._is_finished_earlier = True

        return self._is_finished_earlier

    def _can_begin_again(self, refused: Refused, attempts: Attempts, creates: bool) -> bool:
        """Whether a new epoch neither stores the append twice, nor fences a successor."""
        if refused.failure.code == "producer_epoch_stale":
            # The server forgets producers that are silent for long.
            is_forgotten = refused.epoch == self._stamp.epoch
            return is_forgotten and not self._fence and not attempts.may_be_applied
        # What an earlier attempt has stored is gone with its stream.
        return refused.failure.code in REPLACED and self._outlives_stream and not creates

    def _stop(self, refused: Refused, attempts: Attempts, creates: bool) -> UrsulaError:
        """Returns the error for the program."""
        # Without an epoch, only the probe was sent.
        error = refused.failure.error(False) if self._needs_epoch else error_of(refused, self._stamp, attempts)
        if error.code == "producer_epoch_stale" and self._fence:
            self._fence.note_fenced()
        if self._is_leased_stream and error.code in ("offset_mismatch", "stream_not_found"):
            reason = f"the stream {self._target.name} was deleted or has expired while its event was handled"
            return NotFoundError(f"{reason} (stream_not_found)", code="stream_not_found")
        if error.code in REPLACED and not creates and not self._outlives_stream:
            reason = f"the stream {self._target.name} was deleted, has expired or was restored from a backup since the last append"
            return error.again(f"{reason}: open a new writer ({error.code})")
        return error

    async def _claim(self, append: Append, creates: bool, attempts: Attempts) -> Refused | None:
        """Draws an epoch after the current one, unless the stream is closed or missing."""
        # This number is never the next one, so the server refuses the append and returns the state of the producer.
        stamp = Stamp(self._stamp.producer, 0, NUMBER_MAX)
        probes = Attempts(self._target.session, is_of_run=attempts.is_of_run)
        result = await send(self._target, self.encoder, Append(b"0", append.settings), stamp, probes, creates)
        first = 1
        if isinstance(result, Refused):
            is_new = creates and result.failure.code == "stream_not_found" and line_can_create(self._target, result)
            if not is_new and result.failure.code not in ("producer_gap", "producer_epoch_stale"):
                return result
            if result.epoch is not None:
                first = result.epoch + 1
            elif is_new or result.expected_seq == 0:
                first = 0
        count = EPOCHS if first < CLOCK else EPOCHS_OF_CLOCK
        self._stamp.epoch = random.randint(first, min(NUMBER_MAX, first + count - 1))
        self._needs_epoch = False
        return None


async def send(
    target: Target,
    encoder: LineEncoder,
    append: Append,
    stamp: Stamp,
    attempts: Attempts,
    creates: bool,
    outcome: Outcome | None = None,
) -> Stored | Refused:
    """Sends an append until its stream stores or refuses it. Continues after an `outcome` of its line."""
    creations = 0
    while True:
        result = await attempt(target, encoder, append, stamp, attempts, outcome)
        outcome = None
        if isinstance(result, Stored):
            return result
        if isinstance(result, Failure):
            await attempts.append_failed(result)
            continue
        attempts.end(result.failure)
        if result.confirms(stamp):
            return Stored(result.tail, is_repeat=True, is_rest_unknown=True)
        if result.failure.code != "stream_not_found":
            return result
        if not creates:
            result.failure.message = target.session.explain_missing(target.path)
            return result
        if creations == CREATIONS_MAX:
            reason = f"the stream {target.name} disappears as soon as it is created"
            result.failure.message = f"{reason}: check its ttl or expires_at (stream_not_found)"
            return result
        creations += 1
        if append.creates or not line_can_create(target, result):
            await create(target, append, attempts)
        elif stamp.seq == 0:
            append = replace(append, creates=True)
        else:
            # A probe creates nothing. The append after it does.
            return result


def line_can_create(target: Target, missing: Refused) -> bool:
    """While appends share requests, a new stream needs none of its own."""
    return missing.is_of_line and target.content_type == "application/json"


async def attempt(
    target: Target, encoder: LineEncoder, append: Append, stamp: Stamp, attempts: Attempts, outcome: Outcome | None
) -> Result:
    """Sends an append as lines, if it is short and the first one for its stream. Otherwise it is plain."""
    sender = target.session.sender(target.bucket)
    plain = partial(send_plain, target, append, stamp)
    level = 0
    while outcome is None or isinstance(outcome, Next):
        if outcome is Next.PLAIN:
            return await plain()
        if outcome is Next.LATE:
            level += 1
        attempts.begin()
        if not fits_line(append) or target.name in sender.streams:
            return await plain()
        lines = encoder.lines_of(append, stamp)
        sender.streams.add(target.name)
        try:
            outcome = outcome_of(await sender.queues[level].send(lines, target.session.exchange, None if append.creates else plain))
        finally:
            sender.streams.discard(target.name)
    return outcome


def fits_line(append: Append) -> bool:
    return len(append.body) <= LINE_BYTES and (append.closes or bool(append.body))


async def send_plain(target: Target, append: Append, stamp: Stamp) -> Result:
    headers = wire.headers_of(target.content_type, append, stamp)
    response = await target.session.exchange("POST", target.path, headers, append.body)
    return wire.result_of_response(response)


def error_of(refused: Refused, stamp: Stamp, attempts: Attempts) -> UrsulaError:
    is_superseded = refused.supersedes(stamp)
    if is_superseded and refused.failure.code == "producer_epoch_stale":
        # The server advises a greater epoch, which would fence the successor.
        refused.failure.message = "another writer has taken over, so this one must stop (producer_epoch_stale)"
    return refused.failure.error(attempts.may_be_applied or is_superseded)


async def create(target: Target, append: Append, attempts: Attempts) -> None:
    """Another program may be faster. An error says whether the append may be applied, not whether the creation may."""
    headers = {"content-type": target.content_type, **append.settings}
    aside = attempts.aside()
    await target.session.ask("PUT", target.path, headers, expected=["stream_exists"], attempts=aside)


def identity(producer: str, epoch: int) -> dict[str, str]:
    return {"producer-id": producer, "producer-epoch": str(epoch)}


def random_id() -> str:
    return f"python-{secrets.token_hex(16)}"
