"""Keeps the slots of a worker filled, and decides when it ends. Runs in one event loop."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Coroutine
from time import monotonic
from typing import Any

from ..transport.errors import UnavailableError, log
from .claims import Claims
from .interrupts import Interrupts
from .job import Job, Runner, Source
from .lease import Lease, Link
from .options import Options
from .reporter import Reporter

# The answer to the end of a lease says whether there is more work, which saves a `wait`. It is awaited for so long.
ENDING_SECONDS = 0.25
# How often an idle worker looks at `stop`. A `threading.Event` cannot wake an event loop.
STOP_SECONDS = 0.1


class Worker:
    def __init__(self, source: Source, options: Options, runner: Runner) -> None:
        self.source = source
        self.options = options
        self.runner = runner
        self.reporter = Reporter(source.session, source.path, self)
        self.interrupts = Interrupts(source.session, source.bucket, options.interrupt) if options.interrupt else None
        self.error: BaseException | None = None
        """What has ended the worker."""
        self._claims = Claims(source.session, source.path, options)
        self._leases: set[Lease] = set()
        """Those that the server may still count."""
        self._just_ended: set[Lease] = set()
        self._queued: deque[tuple[Lease, Link]] = deque()
        """The streams that have no job yet. Only those of a lease of the whole subscription wait for a slot."""
        self._jobs: set[Job] = set()
        self._tasks: set[asyncio.Task[None]] = set()
        self._claiming: asyncio.Task[None] | None = None
        self._overdue_claims: set[asyncio.Task[None]] = set()
        self._waiting: asyncio.Task[None] | None = None
        self._stop_timer: asyncio.TimerHandle | None = None
        self._changed = asyncio.Event()
        self._is_claim_due = True
        self._is_stopped = False

    async def run(self) -> None:
        """Returns when all jobs and leases have ended, also after a cancellation."""
        self._watch_stop()
        while True:
            self._changed.clear()
            self._start_jobs()
            self._find_work()
            if self._is_stopped and not (self._tasks or self._jobs or self._leases):
                break
            try:
                await self._changed.wait()
            except asyncio.CancelledError:
                self.cancel()

        if self.interrupts:
            await self.interrupts.close()

    # The end

    @property
    def is_stopped(self) -> bool:
        return self._is_stopped or (self.options.stop is not None and self.options.stop.is_set())

    def stop(self) -> None:
        """Ends the worker after the current events."""
        self._is_stopped = True
        self._changed.set()
        if self._stop_timer:
            self._stop_timer.cancel()
        if self._claiming:
            self._claims.stop(self._claiming)
        for job in self._jobs:
            job.stop()

    def cancel(self) -> None:
        """Also cancels the handlers."""
        self.stop()
        self.reporter.hurry()
        for job in self._jobs:
            job.cancel()

    def fail(self, error: BaseException) -> None:
        if isinstance(error, KeyboardInterrupt):
            self.reporter.hurry()
        if self.error is None:
            self.error = error
            if len(self._jobs) > 1 and isinstance(error, Exception):
                log.warning("the worker has failed, and ends after its other handlers: %r", error)
        elif repr(error) != repr(self.error):
            log.error("another error while the worker ends: %r", error, exc_info=error)
        self.stop()

    def fail_request(self, error: BaseException) -> None:
        # The time for retries is used up already.
        if isinstance(error, UnavailableError):
            self.reporter.hurry()
        self.fail(error)

    def _watch_stop(self) -> None:
        if self.is_stopped:
            self.stop()
        elif self.options.stop is not None:
            self._stop_timer = asyncio.get_running_loop().call_later(STOP_SECONDS, self._watch_stop)

    # Finding work

    def _find_work(self) -> None:
        is_claiming = self._claiming in self._tasks
        is_idle = not (self._leases or self._jobs or is_claiming or self._overdue_claims or self._is_claim_due)
        if not self._is_stopped and (self.is_stopped or (self.options.until_idle and is_idle)):
            self.stop()
        slots = self._free_slots()
        if slots == 0:
            # The server tells one waiting worker at a time, which should be one that can take the work.
            if self._waiting:
                self._waiting.cancel()
        elif is_claiming:
            return
        elif self._is_claim_due:
            self._is_claim_due = False
            self._claiming = self._start(self._claim(slots))
        elif self._waiting not in self._tasks and slots > len(self._just_ended):
            self._waiting = self._start(self._wait())

    def _free_slots(self) -> int:
        if self._is_stopped or any(lease.is_of_all and not lease.loss.is_set() for lease in self._leases):
            return 0
        return self.options.concurrency - len(self._jobs)

    async def _claim(self, slots: int) -> None:
        for lease in await self._claims.claim(slots, self._note_overtaken):
            self._leases.add(lease)
            # No slot may be left if an overdue claim and its successor have both brought work.
            has_slot = len(self._jobs) + len(self._queued) < self.options.concurrency
            if lease.links and has_slot:
                self._queued.extend((lease, link) for link in lease.links)
                self.reporter.hold(lease)
            else:
                self.reporter.end(lease)

    def _note_overtaken(self) -> None:
        assert self._claiming, "only the last claim is watched"
        self._overdue_claims.add(self._claiming)
        self._claiming = None
        self._is_claim_due = True
        self._changed.set()

    async def _wait(self) -> None:
        limit = self._claims.checks.wait_limit(monotonic())
        timer = asyncio.get_running_loop().call_later(limit, self._check_connection) if limit else None
        try:
            await self._claims.wait()
        finally:
            if timer:
                timer.cancel()
        self._is_claim_due = True

    def _check_connection(self) -> None:
        assert self._waiting, "the timer ends with its wait"
        self._waiting.cancel()
        self._claims.checks.spend()
        self._is_claim_due = True

    def _start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        task.add_done_callback(self._note_task_done)
        self._tasks.add(task)
        return task

    def _note_task_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        self._overdue_claims.discard(task)
        self._changed.set()
        if not task.cancelled() and (error := task.exception()):
            self.fail_request(error)

    # Jobs and leases

    def _start_jobs(self) -> None:
        while self._queued:
            lease, link = self._queued[0]
            if self.is_stopped or lease.loss.is_set():
                self._leave(lease)
            elif len(self._jobs) < self.options.concurrency:
                self._start_job(lease, link)
            else:
                return
            self._queued.popleft()

    def _start_job(self, lease: Lease, link: Link) -> None:
        job = Job(self, lease, link)
        self._jobs.add(job)

        def note_done(task: asyncio.Task[None]) -> None:
            self._note_task_done(task)
            self._jobs.remove(job)
            self._claims.checks.note_job(monotonic())
            self._leave(lease)

        job.task.add_done_callback(note_done)

    def _leave(self, lease: Lease) -> None:
        """A stream of the lease is done or given up. The lease ends with the last one."""
        lease.links_left -= 1
        if lease.links_left == 0 and lease in self._leases:
            self.reporter.end(lease)
            self._just_ended.add(lease)
            asyncio.get_running_loop().call_later(ENDING_SECONDS, self._note_slow_end, lease)

    def _note_slow_end(self, lease: Lease) -> None:
        if lease in self._just_ended:
            self._just_ended.remove(lease)
            self._changed.set()

    def note_lost(self, lease: Lease) -> None:
        self._changed.set()
        for job in self._jobs:
            if job.lease is lease:
                job.note_lost()

    def note_closed(self, lease: Lease, may_have_work: bool) -> None:
        self._leases.discard(lease)
        self._just_ended.discard(lease)
        # Only a claim is certain to see what the handlers have appended.
        if may_have_work or (self.options.until_idle and not self._leases):
            self._is_claim_due = True
        self._changed.set()
