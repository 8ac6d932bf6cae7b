"""What was appended is stored at the end of a block or a program, or its loss is reported."""

from __future__ import annotations

import asyncio
import gc
import signal
import subprocess
import sys
import threading
import weakref
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from unittest import mock

from ursula_client import AsyncUrsula, ClosedError, Ursula, UrsulaError
from ursula_client.transport.errors import log
from ursula_client.transport.portal import portal
from ursula_client.write import ending, outbox

from .support import PATIENCE_SECONDS, ServerTest, data_of, eventually, in_background, refusal

CHILDREN = """
import concurrent.futures, multiprocessing, sys, threading
from ursula_client import Ursula

def write(url, name):
    writer = Ursula(url, token=lambda: "token").stream(name).writer()
    for n in range(100):
        writer.append(n)

def write_after_the_main_thread(url, name):
    threading.Thread(target=lambda: (threading.main_thread().join(), write(url, name))).start()

if __name__ == "__main__":
    url, prefix = sys.argv[1:]
    write(url, f"{prefix}/parent")
    for method in ("fork", "forkserver", "spawn"):
        context = multiprocessing.get_context(method)
        child = context.Process(target=write, args=(url, f"{prefix}/{method}"))
        child.start()
        child.join()
        with concurrent.futures.ProcessPoolExecutor(1, context) as pool:
            pool.submit(write, url, f"{prefix}/pool-{method}").result()
    multiprocessing.get_context("fork").Process(target=write_after_the_main_thread, args=(url, f"{prefix}/thread")).start()
"""
LOOPS = """
import asyncio, gc, sys
from ursula_client import AsyncUrsula
from ursula_client.write import outbox

outbox.LAST_ATTEMPT_SECONDS = 100_000
url, prefix = sys.argv[1:]

async def write(name):
    writer = AsyncUrsula(url).stream(f"{prefix}/{name}").writer()
    for n in range(100):
        await writer.append(n)

async def write_when_cancelled():
    try:
        await asyncio.Event().wait()
    finally:
        await write("finally")

async def leave_a_task():
    global task
    task = asyncio.create_task(write_when_cancelled())
    await asyncio.sleep(0)

gc.set_threshold(10, 1, 1)
asyncio.run(leave_a_task())
asyncio.new_event_loop().run_until_complete(write("stopped"))
"""
INTERRUPTED = """
import signal, sys, time
from ursula_client import Ursula
from ursula_client.write import ending

ending.EXIT_SECONDS = 100_000
signal.signal(signal.SIGINT, signal.default_int_handler)
url, name, where = sys.argv[1:]
writer = Ursula(url, retry_seconds=100_000).stream(name).writer()

def write():
    writer.append(1)
    print("ready")

if where == "no block":
    write()
    time.sleep(600)
with writer:
    write()
    if where == "in the block":
        time.sleep(600)
"""
INTERRUPTED_BEFORE_THE_WAIT = """
import sys
from ursula_client import Ursula
from ursula_client.write import ending

ending.EXIT_SECONDS = 100_000

def interrupt(frame, event, _):
    if (event, frame.f_code.co_name) == ("call", "block"):
        raise KeyboardInterrupt

writer = Ursula(sys.argv[1], retry_seconds=100_000).stream(sys.argv[2]).writer()
writer.append(1)
sys.setprofile(interrupt)
writer.flush()
"""
LOSING = """
import atexit, contextlib, multiprocessing, sys
atexit.register(print, "handler")
from ursula_client import ClosedError, Ursula

def write(url, name, ending):
    client = Ursula(url)
    writer = client.stream(name).writer()
    writer.append(1)
    with contextlib.suppress(ClosedError):
        {"flush": writer.flush, "close": client.close, "nothing": lambda: None}[ending]()

if __name__ == "__main__":
    url, name, ending, *rest = sys.argv[1:]
    if rest[0] == "main":
        file = open(rest[1], "w")
        file.write("buffered")
        write(url, name, ending)
        sys.exit(0)
    child = multiprocessing.get_context(rest[0]).Process(target=write, args=(url, name, ending))
    child.start()
    child.join()
    sys.exit(child.exitcode)
"""
AWAY = {**refusal(503, "unavailable", "later"), "times": 10_000}
# A time that no test waits for.
FOREVER = 100_000


class Ending(ServerTest):
    def ended(self, process: subprocess.Popen[str], status: int = 0) -> str:
        _, errors = self.output_of(process)
        self.assertEqual(process.returncode, status, errors)
        return errors

    def prolong_the_last_attempt(self) -> None:
        """For a test in which it must succeed, however busy the machine is."""
        for module in (ending, outbox):
            patch = mock.patch.object(module, "LAST_ATTEMPT_SECONDS", PATIENCE_SECONDS)
            patch.start()
            self.addCleanup(patch.stop)

    def stored(self, prefix: str) -> dict[str, list[int]]:
        return {name.removeprefix(f"{prefix}/"): data_of(self.client.stream(name).read()) for name in self.client.list(f"{prefix}/")}

    def test_child_processes_store_their_messages(self) -> None:
        prefix = self.name()
        errors = self.ended(self.python(CHILDREN, self.server.url, prefix))
        names = ["parent", "thread", *(pool + method for pool in ("", "pool-") for method in ("fork", "forkserver", "spawn"))]
        self.assertEqual(self.stored(prefix), {name: list(range(100)) for name in names}, errors)

    def test_a_loss_that_no_call_has_raised_fails_the_program_after_its_cleanup(self) -> None:
        stream = self.stream()
        stream.close()
        file = Path(self.folder()) / "report"

        for last_call, status in (("nothing", 120), ("flush", 0), ("close", 0)):
            with self.subTest(last_call):
                program = self.python(LOSING, self.server.url, stream.name, last_call, "main", str(file))
                output, errors = self.output_of(program)
                self.assertEqual((program.returncode, output, file.read_text()), (status, "handler\n", "buffered"), errors)

    def test_a_caught_error_keeps_no_variable_of_its_caller_alive(self) -> None:
        stream = self.stream()
        stream.close()

        def close_with_a_loss() -> None:
            client = Ursula(self.server.url)
            client.stream(stream.name).writer().append(1)
            client.close()

        def variable_after(call: Callable[[], object]) -> weakref.ref[threading.Event]:
            variable = threading.Event()
            try:
                call()
            except UrsulaError:
                return weakref.ref(variable)
            raise AssertionError("the call has raised no error")

        calls: dict[str, Callable[[], object]] = {
            "close": close_with_a_loss,
            "append": lambda: stream.append(1),
            "info": lambda: self.stream().info(),
            "read": lambda: list(self.stream().read()),
        }
        gc.disable()
        self.addCleanup(gc.enable)

        for name, call in calls.items():
            with self.subTest(name), mock.patch.object(log, "error"):
                self.assertIsNone(variable_after(call)())

    def test_a_handler_of_sigterm_that_exits_lets_a_writer_store_its_messages(self) -> None:
        program = """
            import signal, sys
            from ursula_client import Ursula

            signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
            Ursula(sys.argv[1]).stream(sys.argv[2]).writer().append(1)
            signal.raise_signal(signal.SIGTERM)
        """
        stream = self.stream()

        errors = self.ended(self.python(program, self.server.url, stream.name), 143)

        self.assertEqual(data_of(stream.read()), [1], errors)

    def test_the_garbage_collector_finishes_the_stream_of_a_dropped_generator_in_any_thread(self) -> None:
        program = """
            import gc, sys
            from ursula_client import Ursula
            from ursula_client.transport.portal import portal

            gc.disable()
            stream, place = Ursula(sys.argv[1]).stream(sys.argv[2]), sys.argv[3]
            writer = stream.writer(abandon_after=600, sets_status=True)

            def answer():
                with writer:
                    try:
                        yield writer.append(1)
                    finally:
                        writer.append(2)
                        writer.finish("end")

            async def collect():
                gc.collect()

            cycle = [answer()]
            next(cycle[0])
            cycle.append(cycle)
            del cycle

            if place == "event loop":
                portal.call(collect())
            else:
                with writer._outbox._lock:
                    gc.collect()
        """
        for place in ("event loop", "under a lock"):
            with self.subTest(place):
                stream = self.stream()

                errors = self.ended(self.python(program, self.server.url, stream.name, place))

                self.assertEqual((data_of(stream.read()), errors), ([1, 2, "end"], ""))
                self.assertTrue(stream.info().is_closed)
                self.assertEqual(stream.attributes().data["status"], "done")

    def test_the_end_of_a_client_stores_what_a_task_writes_that_was_cancelled_just_before(self) -> None:
        program = """
            import asyncio, os, sys
            from ursula_client import AsyncUrsula

            async def answer(writer):
                try:
                    await asyncio.Event().wait()
                finally:
                    await writer.finish("end")

            async def main():
                async with AsyncUrsula(sys.argv[1]) as client:
                    writer = client.stream(sys.argv[2]).writer()
                    task = asyncio.create_task(answer(writer))
                    await writer.append(1)
                    await writer.flush()
                    task.cancel()
                os._exit(0)

            asyncio.run(main())
        """
        stream = self.stream()

        self.ended(self.python(program, self.server.url, stream.name))

        self.assertEqual(data_of(stream.read()), [1, "end"])

    def test_a_loss_fails_a_child_process(self) -> None:
        stream = self.stream()
        stream.close()

        for method in ("fork", "forkserver", "spawn"):
            with self.subTest(method):
                errors = self.ended(self.python(LOSING, self.server.url, stream.name, "nothing", method), 120)
                self.assertIn("1 not stored", errors)

    def test_the_end_of_a_forked_child_leaves_the_connections_of_its_parent_alone(self) -> None:
        program = """
            import gc, os, sys
            from ursula_client import Ursula

            used, unused, dropped = (Ursula(sys.argv[1], retry_seconds=0).stream(sys.argv[2]) for _ in range(3))
            used.append(1), unused.append(2), dropped.append(3)
            events = used.follow(last=1)
            next(events)
            if not os.fork():
                del dropped
                gc.collect()
                used.append(4)
                sys.exit()
            os.wait()
            used.append(5), unused.append(6), dropped.append(7)
            assert [next(events).data for _ in range(4)] == [4, 5, 6, 7]
        """
        self.assertNotIn("Traceback", self.ended(self.python(program, self.server.url, self.name())))

    def test_the_thread_of_the_client_imports_nothing_that_a_forked_child_could_wait_for(self) -> None:
        program = """
            import sys
            from ursula_client import Ursula

            before = set(sys.modules)
            Ursula(sys.argv[1], token=lambda: "token").stream(sys.argv[2]).append(1)
            assert set(sys.modules) == before, set(sys.modules) - before
        """
        self.ended(self.python(program, self.server.url.replace("127.0.0.1", "localhost"), self.name()))

    def test_the_end_of_the_program_stores_what_a_stopped_event_loop_has_left(self) -> None:
        prefix = self.name()
        errors = self.ended(self.python(LOOPS, self.server.url, prefix))
        self.assertEqual(self.stored(prefix), {name: list(range(100)) for name in ("finally", "stopped")}, errors)

    def test_a_program_ends_while_generators_are_inside_blocks_of_the_client(self) -> None:
        program = """
            import sys
            from ursula_client import Ursula

            def in_blocks(stream):
                with Ursula(sys.argv[1]) as client, client.stream(stream).writer() as writer:
                    yield writer.append(1)

            def with_last_call(call):
                try:
                    yield
                finally:
                    call()

            stream = Ursula(sys.argv[1]).stream(sys.argv[2])
            held = [in_blocks(stream.name), with_last_call(stream.info), with_last_call(lambda stream=stream: stream.append(2))]
            for generator in held:
                next(generator)
        """
        stream = self.stream()
        errors = self.ended(self.python(program, self.server.url, stream.name))
        self.assertEqual((data_of(stream.read()), errors.count("Exception ignored")), ([1], 2), errors)
        self.assertIn(f"{stream.name}: 1 not stored", errors)

    def test_the_end_of_asyncio_run_stores_each_message_once(self) -> None:
        self.prolong_the_last_attempt()
        stream, proxy = self.stream(), self.proxy()
        stream.create()
        proxy.script({"method": "POST", "fault": "hang"})

        async def write() -> None:
            client = AsyncUrsula(proxy.url)
            # A closed client keeps no idle connection, which would outlive the event loop.
            await client.close()
            writer = client.stream(stream.name).writer()
            await writer.append(1)
            await asyncio.to_thread(eventually, lambda: data_of(stream.read()))
            await writer.append(2)

        with self.assertNoLogs("ursula_client"):
            asyncio.run(write())
        self.assertEqual(data_of(stream.read()), [1, 2])

    def test_the_end_of_asyncio_run_waits_for_a_sender_that_was_cancelled_before_its_first_step(self) -> None:
        self.prolong_the_last_attempt()
        prefix = self.name()

        async def write() -> None:
            client = AsyncUrsula(self.server.url)
            await client.close()
            for name in "ab":
                await client.stream(f"{prefix}/{name}").writer().append(1)
            for task in asyncio.all_tasks() - {asyncio.current_task()}:
                task.cancel()

        asyncio.run(write())
        self.assertEqual(self.stored(prefix), {"a": [1], "b": [1]})

    def test_the_end_of_asyncio_run_reports_what_may_be_stored(self) -> None:
        stream, proxy = self.stream(), self.proxy()
        stream.create()
        proxy.script({"method": "POST", "fault": "hang", "times": 100})

        async def write() -> None:
            writer = AsyncUrsula(proxy.url).stream(stream.name).writer()
            await writer.append_many([1, 2])
            await asyncio.to_thread(eventually, lambda: data_of(stream.read()))
            await writer.append(3)

        with self.assertLogs("ursula_client", "ERROR") as logged:
            asyncio.run(write())
        self.assertIn(f"{stream.name}: 1 not stored, 2 possibly stored", logged.output[0])

    def test_a_writer_goes_on_when_the_program_cancels_all_tasks(self) -> None:
        self.prolong_the_last_attempt()
        stream = self.stream()

        async def write() -> None:
            async with AsyncUrsula(self.server.url) as client, client.stream(stream.name).writer() as writer:
                await writer.append(1)
                for task in asyncio.all_tasks() - {asyncio.current_task()}:
                    task.cancel()

        in_background(lambda: asyncio.run(write()))()
        self.assertEqual(data_of(stream.read()), [1])

    def test_the_block_of_a_client_stores_the_messages_of_its_writers(self) -> None:
        stream, proxy = self.stream(), self.proxy()
        proxy.script({"fault": "delay", "delay_ms": 100, "times": 100})
        with Ursula(proxy.url) as client:
            client.stream(stream.name).writer().append(1)
        self.assertEqual(data_of(stream.read()), [1])

        async def write() -> None:
            async with AsyncUrsula(proxy.url) as client:
                await client.stream(stream.name).writer().append(2)
            self.assertEqual(data_of(stream.read()), [1, 2])

        asyncio.run(write())

    def test_the_block_of_a_client_raises_an_error_that_no_call_has_raised(self) -> None:
        stream = self.stream()
        stream.close()
        with self.assertLogs("ursula_client", "ERROR"), self.assertRaises(ClosedError), Ursula(self.server.url) as client:
            client.stream(stream.name).writer().append(1)
        with self.assertLogs("ursula_client", "ERROR"), self.assertRaises(KeyError), Ursula(self.server.url) as client:
            client.stream(stream.name).writer().append(1)
            raise KeyError

    def test_a_cancelled_block_ends_before_the_end_of_its_retries(self) -> None:
        stream, proxy = self.stream(), self.proxy()

        async def write(data: int, waits_in_block: bool) -> None:
            async with AsyncUrsula(proxy.url, retry_seconds=2 * FOREVER) as client, client.stream(stream.name).writer() as writer:
                await writer.append(data)
                if waits_in_block:
                    await asyncio.Event().wait()

        async def cancel(*calls: tuple[int, bool]) -> list[type]:
            before = len(proxy.report()["requests"])
            tasks = [asyncio.ensure_future(write(*call)) for call in calls]
            await asyncio.to_thread(eventually, lambda: len(proxy.report()["requests"]) > before)
            for task in tasks:
                task.cancel()
            return [type(result) for result in await asyncio.gather(*tasks, return_exceptions=True)]

        proxy.script(AWAY)
        with self.assertLogs("ursula_client", "ERROR") as logged:
            results = in_background(lambda: asyncio.run(cancel((1, True), (2, False))))()
        self.assertEqual((results, len(logged.output)), ([asyncio.CancelledError] * 2, 2))
        # The last attempt does not wait for the end of a pause.
        self.prolong_the_last_attempt()
        # A late request of the first calls must not take the fault.
        proxy = self.proxy()
        proxy.script({**AWAY, "times": 1, "headers": {"Retry-After": str(FOREVER)}})
        self.assertEqual(in_background(lambda: asyncio.run(cancel((3, True))))(), [asyncio.CancelledError])
        self.assertEqual(data_of(stream.read()), [3])

    def test_ctrl_c_ends_a_program_before_the_end_of_its_retries(self) -> None:
        proxy, name = self.proxy(), self.name()
        proxy.script(AWAY)
        programs = [self.python(INTERRUPTED, proxy.url, name, where) for where in ("in the block", "at its end", "no block")]
        for program in programs:
            self.assertEqual(self.line_of(program), "ready\n")
            program.send_signal(signal.SIGINT)
        for program in programs:
            _, errors = self.output_of(program)
            self.assertEqual(program.returncode, -signal.SIGINT, errors)
            self.assertRegex(errors, f"{name}: (1 not stored|0 not stored, 1 possibly)")

    def test_a_loss_is_reported_if_ctrl_c_comes_before_a_flush_waits(self) -> None:
        proxy, name = self.proxy(), self.name()
        proxy.script(AWAY)
        program = self.python(INTERRUPTED_BEFORE_THE_WAIT, proxy.url, name)
        _, errors = self.output_of(program)
        self.assertEqual(program.returncode, -signal.SIGINT, errors)
        self.assertRegex(errors, f"{name}: (1 not stored|0 not stored, 1 possibly)")

    def test_the_end_of_the_program_waits_for_a_thread_that_logs_a_loss(self) -> None:
        program = """
            import atexit, logging, sys, threading
            from ursula_client import Ursula
            from ursula_client.write import ending

            logs, waits = threading.Event(), threading.Event()

            def hold(record):
                logs.set()
                return waits.wait()

            def notice_the_wait(frame, event, _):
                if (event, frame.f_code.co_name) == ("call", "wait") and frame.f_back.f_code is ending.at_exit.__code__:
                    waits.set()

            logging.getLogger("ursula_client").addFilter(lambda record: record.levelno < logging.ERROR or hold(record))
            writer = Ursula(sys.argv[1]).stream(sys.argv[2]).writer()
            writer.append(1)
            threading.Thread(target=writer._outbox.abandon, daemon=True).start()
            logs.wait()
            writer._outbox.abandon()
            atexit.register(sys.setprofile, notice_the_wait)
        """
        proxy, name = self.proxy(), self.name()
        proxy.script(AWAY)
        self.assertRegex(self.ended(self.python(program, proxy.url, name), 120), f"{name}: (1 not stored|0 not stored, 1 possibly)")

    def test_ctrl_c_cancels_a_call_that_has_just_reached_the_event_loop(self) -> None:
        for waits_for_start in (False, True):
            with self.subTest(waits_for_start=waits_for_start):
                self.interrupt_a_call(waits_for_start)

    def interrupt_a_call(self, waits_for_start: bool) -> None:
        started, cancelled = threading.Event(), threading.Event()

        async def work() -> None:
            started.set()
            try:
                await asyncio.sleep(PATIENCE_SECONDS * 2)
            finally:
                cancelled.set()

        def interrupt(frame: FrameType, event: str, _: object) -> None:
            if (event, frame.f_code.co_name) == ("return", "call_soon_threadsafe"):
                if waits_for_start:
                    started.wait()
                raise KeyboardInterrupt

        with self.assertRaises(KeyboardInterrupt):
            sys.setprofile(interrupt)
            portal.call(work())
        self.assertTrue(cancelled.wait(PATIENCE_SECONDS))
