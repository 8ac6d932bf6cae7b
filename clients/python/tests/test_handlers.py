"""What only Python has in workers: threads, signals, cancellation, and the types of options and events."""

from __future__ import annotations

import asyncio
import contextvars
import dataclasses
import pickle
import signal
import sys
import threading
from datetime import timedelta
from typing import Any
from uuid import uuid4

from ursula_client import AsyncUrsula, AsyncWorkEvent, ClosedError, Event, FencedError, NotFoundError, Retry, Ursula, WorkEvent, Writer

from .support import PATIENCE_SECONDS, ServerTest, data_of, in_background

PROGRAM = """
    import asyncio, signal, sys, threading, time
    from ursula_client import AsyncUrsula, Ursula

    url, name, mode = sys.argv[1:]
    stop = threading.Event()
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: stop.set())

    def block(event):
        print("began")
        while not stop.is_set():
            time.sleep(0.01)

    async def sleep(event):
        asyncio.get_running_loop().call_soon(print, "began")
        await asyncio.sleep(600)

    if mode == "asyncio":
        asyncio.run(AsyncUrsula(url).subscription(name).work(sleep, retry=True))
    else:
        Ursula(url).subscription(name).work(block if mode == "thread" else sleep, retry=True, stop=stop, concurrency=2)
"""


class Handlers(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        self.jobs = self.client.subscription(uuid4().hex)
        self.jobs.create(pattern=f"{self.jobs.name}/*", leases="stream", lease_ttl=600)
        self.source = self.client.stream(f"{self.jobs.name}/a")

    def drain(self, **options: Any) -> list[tuple[Any, int]]:
        """The data and the attempt of what is pending."""
        seen: list[WorkEvent] = []
        self.jobs.work(seen.append, until_idle=True, **options)
        return [(event.data, event.attempt) for event in seen]

    async def work_in_asyncio(self, handler: Any, **options: Any) -> None:
        async with AsyncUrsula(self.server.url) as client:
            await client.subscription(self.jobs.name).work(handler, until_idle=True, **options)

    def signal_a_handler(self, mode: str, number: int) -> str:
        process = self.python(PROGRAM, self.server.url, self.jobs.name, mode)
        self.assertEqual(self.line_of(process), "began\n")
        process.send_signal(number)
        return self.output_of(process)[1]

    def test_ctrl_c_is_no_attempt(self) -> None:
        for mode in ("thread", "async handler in a thread", "asyncio"):
            self.source.append(mode)
            self.assertIn("KeyboardInterrupt", self.signal_a_handler(mode, signal.SIGINT))
            self.assertEqual(self.drain(), [(mode, 1)])

    def test_a_signal_stops_the_worker_after_its_current_message(self) -> None:
        self.source.append_many([1, 2])
        self.assertEqual(self.signal_a_handler("thread", signal.SIGTERM), "")
        self.assertEqual(self.drain(), [(2, 1)])

    def test_an_exit_ends_a_retrying_worker_without_an_attempt(self) -> None:
        self.source.append(1)
        self.assertRaises(SystemExit, self.jobs.work, sys.exit, retry=True, until_idle=True)
        self.assertRaises(SystemExit, asyncio.run, self.work_in_asyncio(sys.exit, retry=True))
        self.assertEqual(self.drain(), [(1, 1)])

    def test_the_end_of_the_event_loop_keeps_the_progress_and_is_no_attempt(self) -> None:
        self.source.append_many([1, 2])

        async def leave_a_worker_behind() -> object:
            began = asyncio.Event()

            async def handle(event: AsyncWorkEvent) -> None:
                if event.data == 2:
                    began.set()
                    await asyncio.Event().wait()

            working = asyncio.create_task(self.work_in_asyncio(handle, retry=True))
            await began.wait()
            return working

        in_background(lambda: asyncio.run(leave_a_worker_behind()))()
        self.assertEqual(self.drain(), [(2, 1)])

    def test_a_cancellation_from_elsewhere_fails_the_message(self) -> None:
        self.source.append(1)

        async def handle(event: AsyncWorkEvent) -> None:
            raise asyncio.CancelledError

        self.assertRaisesRegex(RuntimeError, "not by its worker", asyncio.run, self.work_in_asyncio(handle))
        self.assertEqual(self.drain(), [(1, 2)])

    def test_a_loss_cancels_an_async_handler_in_a_thread(self) -> None:
        self.jobs.update(lease_ttl=3)
        self.source.append(1)
        losses: list[bool] = []

        async def handle(event: WorkEvent) -> None:
            self.jobs.delete()
            try:
                await asyncio.sleep(PATIENCE_SECONDS)
            except asyncio.CancelledError:
                losses.append(event.lost.wait(0))
                raise

        with self.assertLogs("ursula_client", "WARNING"):
            self.assertRaises(NotFoundError, self.jobs.work, handle, retry=True)
        self.assertEqual(losses, [True])

    def test_functions_run_in_the_thread_and_the_context_of_the_caller(self) -> None:
        self.source.append(1)
        tenant: contextvars.ContextVar[str] = contextvars.ContextVar("tenant")
        tenant.set("ada")
        places: list[object] = []

        def note(event: Event) -> bool:
            places.append((threading.current_thread(), tenant.get()))
            return True

        self.jobs.work(note, where=note, until_idle=True)
        self.assertEqual(places, [(threading.current_thread(), "ada")] * 2)

    def test_an_event_is_compared_and_pickled_as_a_plain_one(self) -> None:
        self.source.append(1)
        seen: list[Event] = []
        self.jobs.work(seen.append, until_idle=True)
        (plain,) = self.source.read()
        self.assertEqual([plain], seen)
        self.assertEqual(pickle.loads(pickle.dumps(seen[0])), plain)
        self.assertEqual(dataclasses.asdict(seen[0]), dataclasses.asdict(plain))
        self.assertEqual(dataclasses.replace(seen[0], data=2).data, 2)

    def test_a_handler_can_return_retry(self) -> None:
        self.source.append(1)
        self.jobs.work(lambda event: Retry(timedelta(hours=1)), until_idle=True)
        (stream,) = self.jobs.info(pending_only=True).streams
        self.assertEqual((stream.name, stream.attempts), (self.source.name, 1))
        self.assertIsNotNone(stream.retry_at)

    def test_fields_are_compared_as_json(self) -> None:
        id = uuid4()
        self.source.append_many(["id", None, {"id": id}, {"id": id, "on": [1]}, {"id": id, "on": [True]}])
        self.assertEqual(self.drain(where={"id": id, "on": (True,)}), [({"id": str(id), "on": [True]}, 1)])

    def test_where_selects_among_the_messages_behind_a_snapshot(self) -> None:
        self.source.append(1)
        self.source.append({"type": "question"})
        (last,) = self.source.last(1)
        self.source.publish("both", last)
        self.source.trim(last)
        self.assertEqual(self.drain(where={"type": "question"}), [({"type": "question"}, 1)])

    def test_an_exception_of_the_predicate_fails_only_its_message(self) -> None:
        self.source.append_many([{"on": False}, {}])
        self.assertRaises(KeyError, self.drain, where=lambda event: event.data["on"])
        self.assertEqual(self.drain(), [({}, 2)])

    def test_invalid_options_move_no_cursor(self) -> None:
        self.source.append(1)
        for where in ("/type=question", ["/ms>5"], asyncio.sleep, lambda event: asyncio.sleep(0)):
            self.assertRaisesRegex(TypeError, "where", self.drain, where=where, retry=True)
        self.assertRaisesRegex(ValueError, "names of fields", self.drain, where={"/type": "question"})
        self.assertRaisesRegex(TypeError, "max_attempts", self.drain, retry=3)
        self.assertRaisesRegex(TypeError, "stop", self.drain, stop=True)
        for after in (-1, 86_401, float("nan"), timedelta(days=2)):
            self.assertRaisesRegex(ValueError, "after", Retry, after)
        self.assertRaisesRegex(TypeError, "after", Retry, "5")
        self.assertEqual(self.drain(), [(1, 1)])

    def test_a_writer_has_a_type_and_settings_and_ends_with_its_lease(self) -> None:
        self.source.append("hello")
        target = self.stream()
        writers: list[Writer] = []

        def handle(event: WorkEvent) -> None:
            writers.append(event.writer(target.name, "text/plain", ttl=3600))
            writers[0].append(event.data)
            self.assertRaisesRegex(ValueError, "text/plain", event.writer, target.name)

        self.jobs.work(handle, until_idle=True)
        self.assertRaises(FencedError, writers[0].append, "late")
        self.assertEqual(data_of(target.read()), ["hello"])
        self.assertEqual(target.info().ttl, 3600)

    def test_the_error_of_a_writer_fails_the_message_although_it_is_caught(self) -> None:
        self.source.append(1)
        target = self.stream()
        target.create(closed=True)

        def handle(event: WorkEvent) -> None:
            self.assertRaises(ClosedError, event.writer(target.name).finish, 1)

        with Ursula(self.server.url) as client:
            self.assertRaises(ClosedError, client.subscription(self.jobs.name).work, handle, until_idle=True)
        self.assertEqual(self.drain(), [(1, 2)])
