"""What only Python has in steps, interrupts and reasons. clients/testing/workers has the shared scenarios."""

from __future__ import annotations

import asyncio
import pickle
import unittest
from datetime import date
from typing import Any
from uuid import uuid4

from ursula_client import AsyncUrsula, AsyncWorkEvent, FencedError, Retry, UrsulaError, WorkEvent, Writer
from ursula_client.work import reasons

from .support import PATIENCE_SECONDS, ServerTest, data_of

JOB = {"type": "job"}
STOP = {"type": "stop"}


class Steps(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        self.jobs = self.client.subscription(uuid4().hex)
        self.jobs.create(pattern=f"{self.jobs.name}/*", leases="stream", lease_ttl=600)
        self.source = self.client.stream(f"{self.jobs.name}/a")
        self.source.append(JOB)
        self.interrupted: list[WorkEvent] = []

    def work(self, handler: Any) -> None:
        self.jobs.work(handler, where=JOB, until_idle=True, interrupt=STOP, on_interrupt=self.interrupted.append)

    def test_the_first_attempt_gets_the_result_as_json(self) -> None:
        results = []
        self.work(lambda event: results.append(event.step("plan", lambda: (1, date(2030, 1, 31)))))
        self.assertEqual(results, [[1, "2030-01-31"]])

    def test_none_is_a_result(self) -> None:
        calls = []

        def handle(event: WorkEvent) -> None:
            event.step("send", lambda: calls.append(event.attempt))
            if event.attempt == 1:
                raise Retry(after=0)

        self.work(handle)
        self.assertEqual(calls, [1])

    def test_a_result_above_the_limit_of_an_append_does_not_repeat_its_action(self) -> None:
        calls = []

        def render(event: WorkEvent) -> str:
            calls.append(event.attempt)
            return "x" * (16 << 20)

        def handle(event: WorkEvent) -> None:
            self.assertRaisesRegex(UrsulaError, "16 MiB.*invalid_result", event.step, "render", lambda: render(event))
            if event.attempt == 1:
                raise Retry(after=0)

        self.work(handle)
        self.assertEqual(calls, [1])

    def test_an_action_that_has_not_run_is_not_recorded(self) -> None:
        async def coroutine() -> None:
            pass

        def generator() -> Any:
            yield

        def handle(event: WorkEvent) -> None:
            for action in (coroutine, generator, "no function"):
                with self.assertRaises(TypeError):
                    event.step("send", action)  # type: ignore[arg-type]

        self.work(handle)
        self.assertEqual(list(self.source.read(where={"/type": "STEP_FINISHED"})), [])

    def test_an_action_that_returns_after_the_stop_is_recorded(self) -> None:
        def send(event: WorkEvent) -> bool:
            self.source.append(STOP)
            return event.lost.wait(PATIENCE_SECONDS)

        self.work(lambda event: event.step("send", lambda: send(event)))
        self.assertIs(data_of(self.source.read())[-1]["result"], True)
        self.assertEqual(len(self.interrupted), 1)

    def test_a_stop_cancels_an_async_handler_in_a_thread(self) -> None:
        async def handle(event: WorkEvent) -> None:
            self.source.append(STOP)
            await asyncio.sleep(PATIENCE_SECONDS)
            raise SystemExit("the handler was not cancelled")

        self.work(handle)
        self.assertEqual(len(self.interrupted), 1)

    def test_the_writer_of_an_interrupted_handler_stays_refused(self) -> None:
        writers: list[Writer] = []

        def handle(event: WorkEvent) -> None:
            writers.append(event.writer(event.stream))
            self.source.append(STOP)
            event.lost.wait(PATIENCE_SECONDS)

        def end(event: WorkEvent) -> None:
            event.writer(event.stream).append("end")
            with self.assertRaises(FencedError):
                writers[0].append("late")

        self.jobs.work(handle, where=JOB, until_idle=True, interrupt=STOP, on_interrupt=end)
        self.assertEqual(data_of(self.source.read()), [JOB, STOP, "end"])

    def test_the_cancellation_of_a_handler_does_not_reach_on_interrupt_or_outlast_the_worker(self) -> None:
        async def handle(event: AsyncWorkEvent) -> None:
            self.source.append(STOP)
            await asyncio.sleep(PATIENCE_SECONDS)

        async def end(event: AsyncWorkEvent) -> None:
            cancelling = getattr(asyncio.current_task(), "cancelling", lambda: 0)
            await event.writer(event.stream).append([cancelling(), event.lost.is_set()])

        async def main() -> None:
            async with AsyncUrsula(self.server.url) as client:
                jobs = client.subscription(self.jobs.name)
                await jobs.work(handle, where=JOB, until_idle=True, interrupt=STOP, on_interrupt=end)
                self.assertEqual([task for task in asyncio.all_tasks() if "Interrupts" in repr(task)], [])

        asyncio.run(main())
        self.assertEqual(data_of(self.source.read()), [JOB, STOP, [0, False]])

    def test_an_exit_of_an_interrupted_handler_ends_the_worker(self) -> None:
        def handle(event: WorkEvent) -> None:
            self.source.append(STOP)
            event.lost.wait(PATIENCE_SECONDS)
            raise SystemExit

        with self.assertRaises(SystemExit):
            self.work(handle)
        self.assertEqual(self.interrupted, [])

        self.work(self.fail)
        self.assertEqual([event.attempt for event in self.interrupted], [1])

    def test_on_interrupt_needs_interrupt(self) -> None:
        with self.assertRaisesRegex(TypeError, "needs interrupt"):
            self.jobs.work(print, on_interrupt=print, until_idle=True)


class Reasons(unittest.TestCase):
    def test_every_exception_has_a_valid_reason(self) -> None:
        class BrokenError(Exception):
            def __str__(self) -> str:
                raise ValueError

        cases: list[tuple[Exception, str | None]] = [
            (KeyError("to"), "KeyError: 'to'"),
            (TimeoutError(), "TimeoutError"),
            (BrokenError(), "BrokenError"),
            (OSError("a\udcffb"), "OSError: a?b"),
            (OSError("ü" * 1000), "OSError: " + "ü" * 123),
            (Retry(), None),
            (pickle.loads(pickle.dumps(Retry(1, reason="busy"))), "busy"),
        ]
        for error, reason in cases:
            self.assertEqual(reasons.reason_of(error), reason)
