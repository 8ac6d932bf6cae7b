"""Appends whose callers wait until they are stored: the outboxes that such calls share, and conditional appends."""

from __future__ import annotations

import asyncio
import threading
from collections import OrderedDict
from collections.abc import Callable
from concurrent.futures import Future

from ..transport import generation
from ..transport.cancellation import shield_cleanup
from ..transport.encoding import body_of
from ..transport.errors import ConflictError
from ..transport.media import is_json
from ..transport.offsets import ZERO
from ..transport.session import Attempts, Session
from . import ending
from .outbox import BUFFER_BYTES, Entry, Outbox, busy
from .producer import error_of, random_id, send
from .target import Target
from .wire import Append, LineEncoder, Refused, Stamp, Stored

# Idle outboxes that a client keeps, so that `append` needs no new producer for each message.
OUTBOXES_MAX = 1000
# Idle producer ids for conditional appends. A stream remembers a limited number of producers, so ids are used again.
IDLE_IDS_MAX = 1000


class Appends:
    """The producers behind `append` of all streams of one client."""

    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        self._generation = generation.current
        self._lock = threading.Lock()
        self._outboxes: OrderedDict[Target, Outbox] = OrderedDict()
        self._idle_ids: list[tuple[str, int]] = []
        """Each with its next epoch."""
        self._conditional: dict[Future[None], Target] = {}
        """The end of each conditional append in flight."""

    def _locked(self) -> threading.Lock:
        # With the ids of its parent, the appends of a child process would count as repeats.
        if self._generation != generation.current:
            self._reset()
        return self._lock

    def write(self, target: Target, entry: Entry) -> tuple[Outbox, Future[str]]:
        """Takes an entry. Returns its outbox, and the future of the offset after it."""
        stored: Future[str] = Future()
        entry.stored = stored
        with self._locked():
            outbox = self._outboxes.pop(target, None)
            if outbox is None or outbox.has_failed:
                outbox = Outbox(target, None, BUFFER_BYTES, is_writer=False)
            self._drop_idle()
            self._outboxes[target] = outbox
            outbox.write(entry)
        return outbox, stored

    def _drop_idle(self) -> None:
        """Looks at two outboxes, so that their number falls again after a burst."""
        for _ in range(2):
            if len(self._outboxes) < OUTBOXES_MAX:
                return

            target, oldest = self._outboxes.popitem(last=False)
            # A busy outbox stays, because the next call must not overtake its messages.
            if oldest in busy:
                self._outboxes[target] = oldest

    async def wait_for_earlier(self, session: Session, bucket: str, selects: Callable[[str], bool]) -> None:
        """Waits for the appends and writers of some streams. After a removal, their messages would create the streams again."""

        def is_selected(target: Target) -> bool:
            return target.bucket == bucket and selects(target.name)

        with shield_cleanup():
            # Tasks that the caller has just created come first.
            await asyncio.sleep(0)
            with self._locked():
                conditional = [ended for ended, target in self._conditional.items() if is_selected(target)]

            for outbox in ending.unfinished(session):
                if is_selected(outbox.target):
                    await outbox.wait_for_earlier()
            for ended in conditional:
                await asyncio.wrap_future(ended)

    async def store_if(self, target: Target, entry: Entry, offset: str) -> Stored:
        """Stores an entry if the stream ends at an offset."""
        ended: Future[None] = Future()
        # A waiter that is cancelled must not cancel this future.
        ended.set_running_or_notify_cancel()
        with self._locked():
            self._conditional[ended] = target
            outbox = self._outboxes.get(target)
            name, epoch = self._idle_ids.pop() if self._idle_ids else (random_id(), 0)
        append = Append(body_of(is_json(target.content_type), [entry.body]), entry.settings, condition=offset)
        stamp = Stamp(name, epoch)
        encoder = LineEncoder(target.name, target.content_type, name)
        attempts = Attempts(target.session, "POST")
        try:
            if outbox and (earlier := outbox.settled()):
                await outbox.wait(earlier)
            result = await send(target, encoder, append, stamp, attempts, creates=offset == ZERO)
        finally:
            ended.set_result(None)
            with self._locked():
                self._conditional.pop(ended, None)
                if len(self._idle_ids) < IDLE_IDS_MAX:
                    self._idle_ids.append((name, epoch + 1))
        if isinstance(result, Refused):
            if result.failure.code == "offset_mismatch":
                raise conflict(target, offset, result)
            raise error_of(result, stamp, attempts)
        return result


def conflict(target: Target, offset: str, refused: Refused) -> ConflictError:
    """The append is not applied: the server checks the producer first, so it would have recognised an earlier copy."""
    failure = refused.failure
    message = f"the stream {target.name} ends at {refused.tail}, not at {offset} ({failure.code})"
    error = ConflictError(message, code=failure.code, status=failure.status, headers=failure.headers)
    error.tail = refused.tail
    return error
