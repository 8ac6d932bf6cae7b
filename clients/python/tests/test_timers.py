"""Timers of streams and of writers. The scenarios for workers test those of handlers."""

from __future__ import annotations

import asyncio
import itertools
import math
import signal
from contextlib import ExitStack, suppress
from datetime import datetime, timedelta, timezone
from functools import partial
from typing import Any
from unittest import mock

from ursula_client import MISSING, AsyncUrsula, ClosedError, NotFoundError, Stream, UnavailableError, UnsupportedError, Ursula, UrsulaError
from ursula_client.integrations import runs
from ursula_client.transport import session, waking
from ursula_client.write import keepalive

from .support import Clocks, ServerTest, data_of, eventually, refusal

HOUR = 3600
TIMERS = "/__ds/timers/"
WRITER = """
    import sys
    from ursula_client import Ursula

    with Ursula(sys.argv[1]).stream(sys.argv[2]).writer(abandon_after=0.5):
        print("open")
        input()
"""


def ids(stream: Stream) -> list[str]:
    return [timer.id for timer in stream.timers().timers]


def await_renewal(stream: Stream) -> None:
    [before] = eventually(lambda: stream.timers().timers)
    eventually(lambda: any(timer.due_at > before.due_at for timer in stream.timers().timers))


class Streams(ServerTest):
    def test_a_timer_appends_patches_and_closes(self) -> None:
        for data in (None, [1, 2]):
            stream = self.stream()
            stream.create()
            stream.set_timer("end", after=0, data=data, attributes={"status": "late"}, close=True)
            self.assertEqual(data_of(stream.follow()), [data])
            self.assertEqual(stream.attributes().data, {"status": "late"})
            self.assertRaises(ClosedError, stream.set_timer, "end", after=0, data=1)

    def test_timers_are_listed_renewed_and_cancelled(self) -> None:
        stream = self.stream()
        stream.create(attributes={"run": 1})
        at = datetime(2100, 1, 1, tzinfo=timezone(timedelta(hours=2)))
        stream.set_timer("a&b +ü", at=at - timedelta(microseconds=1), data=None)
        stream.set_timer("idle", idle=timedelta(hours=1), close=True, while_={"run": 1})
        idle, fixed = stream.timers().timers
        self.assertEqual((idle.idle, idle.data, idle.close, idle.while_), (HOUR, MISSING, True, {"run": 1}))
        self.assertEqual((fixed.id, fixed.due_at, fixed.data), ("a&b +ü", at, None))
        self.assertEqual([details.timers for details in self.client.streams(stream.name, order="name")], [2])
        self.assertTrue(stream.renew_timer("idle"))
        stream.cancel_timer("idle")
        self.assertFalse(stream.renew_timer("idle"))
        self.assertEqual(ids(stream), [fixed.id])

    def test_a_retry_or_a_known_key_fires_nothing_again(self) -> None:
        proxy = self.proxy()
        stream = self.connect(proxy.url).stream(self.name())
        stream.create()
        proxy.script({"path": TIMERS, "fault": "drop-after", "times": 3})
        for data, key in enumerate([None, "k", "k", None]):
            stream.set_timer("t", after=0, data=data, key=key)
            eventually(lambda: not ids(stream))
        self.assertEqual(data_of(stream.read()), [0, 1, 3])

    def test_invalid_timers_change_nothing(self) -> None:
        stream = self.stream("text/plain")
        self.assertRaises(NotFoundError, stream.set_timer, "t", after=1, close=True)
        stream.create()
        cases: dict[type[Exception], list[dict[str, Any]]] = {
            TypeError: [{}, {"after": 1, "idle": 1}, {"after": "1"}, {"after": True}, {"at": 1}, {"after_ms": 1}],
            ValueError: [{"after": -1}, {"after": math.nan}, {"at": datetime(2100, 1, 1)}],
            UrsulaError: [{"idle": 0.01}, {"after": 1, "data": {}}, {"after": 1, "while_": {"a": 1}}],
        }
        for error, invalid in cases.items():
            for options in invalid:
                self.assertRaises(error, stream.set_timer, "t", close=True, **options)
        self.assertRaises(ValueError, stream.writer, abandon_after=0)
        self.assertEqual(ids(stream), [])

    def test_a_pending_upgrade_is_awaited_and_then_named(self) -> None:
        proxy = self.proxy()
        stream = self.connect(proxy.url, retry_seconds=0.2).stream(self.name())
        proxy.script({**refusal(503, "upgrade_pending", "later"), "path": TIMERS, "times": 1000})

        with self.assertRaises(UnsupportedError) as raised:
            stream.set_timer("t", after=1, close=True)

        self.assertIsInstance(raised.exception, UnavailableError)

    def test_a_refused_timer_is_an_error(self) -> None:
        proxy = self.proxy()
        stream = self.connect(proxy.url).stream(self.name())
        proxy.script({**refusal(403, "forbidden"), "path": TIMERS, "times": 2})
        self.assertRaisesRegex(UrsulaError, "forbidden", stream.set_timer, "t", after=1, close=True)
        with self.assertRaisesRegex(UrsulaError, "forbidden"), stream.writer(abandon_after=HOUR):
            self.fail("the block has begun")

        proxy.script({"fault": "status", "status": 200, "body": "<html>"})
        self.assertRaisesRegex(UrsulaError, "check the URL", stream.set_timer, "t", after=1, close=True)


class Writers(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        # Renewals are frequent, and no pause of a busy machine fires the timer.
        patch = mock.patch.object(keepalive, "RENEWALS", HOUR * 20)
        patch.start()
        self.addCleanup(patch.stop)

    def await_silence(self) -> None:
        eventually(lambda: not self.client._client._session.keepalives)

    def test_a_frozen_or_killed_process_is_abandoned(self) -> None:
        stream = self.stream()
        process = self.python(WRITER, self.server.url, stream.name)
        self.line_of(process)
        process.send_signal(signal.SIGSTOP)
        eventually(lambda: not ids(stream))
        self.assertEqual(stream.attributes().data, {"status": "failed", "error": "abandoned"})
        process.send_signal(signal.SIGCONT)
        eventually(lambda: ids(stream))
        process.kill()
        eventually(lambda: data_of(stream.read(limit=2)) == [{"type": "abandoned"}] * 2)

    def test_a_final_status_stays_although_the_writer_lives_on(self) -> None:
        proxy = self.proxy()
        stream = self.stream()
        stream.create(attributes={"status": "running"})
        final = {"status": "failed", "error": "own"}
        with suppress(KeyError), self.connect(proxy.url).stream(stream.name).writer(abandon_after=HOUR):
            stream.update_attributes(final)
            proxy.script({"path": TIMERS, "fault": "delay", "delay_ms": 1, "times": 8})
            eventually(lambda: not proxy.report()["left"])
            raise KeyError
        self.assertEqual((ids(stream), stream.attributes().data), ([], final))

    def test_a_new_or_recovered_writer_takes_back_the_mark(self) -> None:
        running = {"status": "running"}
        for before, after in ((keepalive.ABANDONED, {}), (running, running)):
            proxy = self.proxy()
            stream = self.stream()
            stream.create(attributes=before)
            with self.connect(proxy.url).stream(stream.name).writer(abandon_after=HOUR):
                self.assertEqual(stream.attributes().data, after)
                put = {"path": TIMERS, "method": "PUT"}
                # The answer to the request that takes back the mark is lost.
                proxy.script({**put, "fault": "delay", "delay_ms": 1}, {**put, "fault": "drop-after"})
                stream.set_timer("alive", after=0, attributes=keepalive.ABANDONED)
                await_renewal(stream)
                self.assertEqual(stream.attributes().data, after)
                condition = stream.timers().timers[0].while_ or {}
                self.assertEqual(condition.get("status"), after.get("status"))

    def test_a_writer_that_ends_before_its_next_renewal_takes_back_the_mark(self) -> None:
        for before, finishes in itertools.product(({}, {"status": "running"}), (False, True)):
            stream = self.stream()
            stream.create(attributes=before)

            # No renewal comes, as in a frozen process.
            with mock.patch.object(keepalive, "RENEWALS", 1 / HOUR), stream.writer(abandon_after=0.1) as writer:
                next(stream.follow())
                self.assertEqual(stream.attributes().data, keepalive.ABANDONED)
                if finishes:
                    writer.finish("last")

            self.assertEqual((ids(stream), stream.attributes().data, stream.info().is_closed), ([], before, finishes))

    def test_a_writer_takes_back_the_mark_as_soon_as_it_wakes(self) -> None:
        clocks = Clocks(self)
        for is_suspended in (False, True):
            stream = self.stream()
            stream.create(attributes={"status": "running"})
            with (
                mock.patch.object(keepalive, "RENEWALS", 1),
                mock.patch.object(keepalive, "Pause", wraps=waking.Pause) as pause,
                stream.writer(abandon_after=HOUR),
            ):
                stream.set_timer("alive", after=0, attributes=keepalive.ABANDONED)
                eventually(lambda: pause.called)
                clocks.sleep(is_suspended)

                eventually(partial(ids, stream))
                self.assertEqual(stream.attributes().data, {"status": "running"})

    def test_an_orderly_end_cancels_the_timer(self) -> None:
        stream = self.stream("text/plain")
        with stream.writer(abandon_after=HOUR) as writer:
            self.assertIs(stream.timers().timers[0].data, MISSING)
            writer.append("a")
        self.assertEqual(ids(stream), [])
        self.assertRaisesRegex(ValueError, "has ended", writer.__enter__)
        with Ursula(self.server.url) as client:
            writer = client.stream(stream.name, "text/plain").writer(abandon_after=HOUR)
            writer.append("b")
        self.assertEqual(ids(stream), [])
        with stream.writer(abandon_after=HOUR) as writer:
            writer.finish("c")
        self.assertEqual(data_of(stream.read()), ["a", "b", "c"])
        self.await_silence()

    def test_a_writer_in_its_block_outlasts_its_client(self) -> None:
        for closes_in_order in (True, False):
            chat = self.stream()
            client = Ursula(self.server.url)
            with client.stream(chat.name).writer(abandon_after=HOUR, sets_status=True) as writer:
                with suppress(KeyError), client:
                    if not closes_in_order:
                        raise KeyError

                self.assertEqual((ids(chat), chat.attributes().data["status"]), (["alive"], "running"))
                await_renewal(chat)
                writer.append(1)

            self.assertEqual((data_of(chat.read()), ids(chat), chat.attributes().data["status"]), ([1], [], "done"))

    def test_a_writer_that_its_client_has_ended_refuses_messages(self) -> None:
        stream = self.stream()
        with Ursula(self.server.url) as client:
            writer = client.stream(stream.name).writer(abandon_after=HOUR)
            writer.append(1)

        self.assertRaisesRegex(ValueError, "client is closed", writer.append, 2)
        self.assertRaisesRegex(ValueError, "client is closed", writer.finish, 3)

        writer.finish()
        self.assertEqual((data_of(stream.read()), stream.info().is_closed), ([1], True))

    def test_a_writer_that_raises_or_is_dropped_leaves_the_timer(self) -> None:
        raised = self.stream()
        with suppress(KeyError), raised.writer(abandon_after=HOUR) as _kept:
            raise KeyError
        dropped = self.stream()
        dropped.writer(abandon_after=HOUR).append(1)
        self.await_silence()
        self.assertEqual(ids(raised) + ids(dropped), ["alive"] * 2)

    def test_a_fenced_writer_leaves_the_timer_of_its_successor(self) -> None:
        stream = self.stream()
        with stream.writer("w", abandon_after=HOUR) as first:
            first.append(1)
            first.flush()
            second = stream.writer("w", abandon_after=1000 * HOUR)
            second.append(2)
            second.flush()
        self.assertEqual(ids(stream), ["alive"])

    def test_a_writer_that_leaves_in_order_cancels_only_its_own_timer(self) -> None:
        for before in ({}, {"status": "running"}):
            stream = self.stream()
            stream.create(attributes=before)

            # A renewal would hide the loss of the timer.
            with mock.patch.object(keepalive, "RENEWALS", 1), ExitStack() as successor:
                with stream.writer(abandon_after=HOUR):
                    successor.enter_context(stream.writer(abandon_after=2 * HOUR))

                self.assertEqual([(timer.id, timer.idle) for timer in stream.timers().timers], [("alive", 2 * HOUR)])
                self.assertEqual(stream.attributes().data, before)

            self.assertEqual((ids(stream), stream.attributes().data), ([], before))

    def test_a_successor_replaces_the_timer_of_a_dead_writer(self) -> None:
        stream = self.stream()
        with suppress(KeyError), stream.writer(abandon_after=HOUR):
            raise KeyError

        with stream.writer(abandon_after=2 * HOUR):
            self.assertEqual([timer.idle for timer in stream.timers().timers], [2 * HOUR])

        self.assertEqual(ids(stream), [])

    def test_a_writer_leaves_the_timer_of_an_earlier_library(self) -> None:
        stream = self.stream()
        with stream.writer(abandon_after=HOUR):
            stream.set_timer("alive", idle=HOUR, attributes=keepalive.ABANDONED)

        self.assertEqual(ids(stream), ["alive"])

    def test_an_orderly_end_needs_no_room_for_timers_or_attributes(self) -> None:
        crowded = self.stream()
        with crowded.writer(abandon_after=HOUR):
            for number in range(15):
                crowded.set_timer(str(number), after=HOUR, close=True)

        full = self.stream()
        with full.writer(abandon_after=HOUR):
            full.update_attributes({"large": "x" * 4080})

        self.assertNotIn("alive", ids(crowded) + ids(full))

    def test_the_end_of_a_turn_leaves_the_status_to_a_later_one(self) -> None:
        chat = self.stream()
        with mock.patch.object(keepalive, "RENEWALS", 1), ExitStack() as second:
            with chat.writer(abandon_after=HOUR, sets_status=True):
                self.assertEqual(chat.attributes().data["status"], "running")
                second.enter_context(chat.writer(abandon_after=HOUR, sets_status=True))

            self.assertEqual((ids(chat), chat.attributes().data["status"]), (["alive"], "running"))

        self.assertEqual((ids(chat), chat.attributes().data["status"]), ([], "done"))

    def test_the_end_of_a_turn_replaces_its_mark_but_no_status_of_the_program(self) -> None:
        own = {"status": "failed", "error": "own"}
        for during, after in ((keepalive.ABANDONED, {"status": "done", "error": None}), (own, own)):
            chat = self.stream()
            with mock.patch.object(keepalive, "RENEWALS", 1), chat.writer(abandon_after=HOUR, sets_status=True):
                chat.update_attributes(during)

            self.assertEqual({key: chat.attributes().data.get(key) for key in after}, after)

    def test_a_finished_turn_is_done_and_closed(self) -> None:
        chat = self.stream()
        with chat.writer(abandon_after=HOUR, sets_status=True) as writer:
            writer.finish("last")

        self.assertEqual((data_of(chat.read()), chat.attributes().data["status"]), (["last"], "done"))
        self.assertTrue(chat.info().is_closed)
        self.assertRaisesRegex(TypeError, "needs abandon_after", chat.writer, sets_status=True)

    def test_appends_and_renewals_outlast_an_outage(self) -> None:
        proxy = self.proxy()
        stream = self.stream()
        with mock.patch.object(session, "RETRY_SECONDS", 0):
            client = Ursula(proxy.url)
        with client, client.stream(stream.name).writer(abandon_after=HOUR) as writer:
            outage = refusal(503, "unavailable", "later")
            proxy.script({**outage, "path": TIMERS, "times": 10}, {**outage, "times": 2})
            writer.append(1)
            writer.flush()
            eventually(lambda: not proxy.report()["left"])
            await_renewal(stream)

    def test_refused_renewals_cause_one_warning_each_time_and_an_outage_none(self) -> None:
        proxy = self.proxy()
        stream = self.stream()
        outage = refusal(503, "unavailable", "later")
        expired = refusal(401, "token_expired")
        with self.connect(proxy.url).stream(stream.name).writer(abandon_after=HOUR):
            with self.assertLogs("ursula_client") as logs:
                for fault in (outage, expired, expired):
                    proxy.script({**fault, "path": TIMERS, "times": 7})
                    eventually(lambda: not proxy.report()["left"])
                    await_renewal(stream)
                    await_renewal(stream)
            self.assertEqual(len(logs.output), 2, logs.output)
            self.assertRegex(logs.output[0], f"cannot renew the timer of {stream.name}.*token_expired")

    def test_requests_of_framework_modules_outlast_an_outage(self) -> None:
        proxy = self.proxy()
        name = self.stream().name
        with mock.patch.object(session, "RETRY_SECONDS", 0):
            client = Ursula(proxy.url)
        connection = runs.Connection(client)
        stream = connection.client.stream(name)
        outage = {**refusal(503, "unavailable", "later"), "times": 2}
        proxy.script(outage)
        connection.call(stream.append(1))
        proxy.script(outage)
        asyncio.run(connection.run(stream.attributes()))
        proxy.script(outage)
        self.assertRaises(UrsulaError, client.stream(name).attributes)

    def test_the_timer_precedes_the_first_append_and_outlasts_a_blocked_loop(self) -> None:
        proxy = self.proxy()
        proxy.script({"path": TIMERS, "fault": "delay", "delay_ms": 300})
        stream = self.stream()
        loops = set()

        async def token() -> str:
            loops.add(asyncio.get_running_loop())
            return ""

        async def write() -> None:
            async with AsyncUrsula(proxy.url, token=token) as client:
                writer = client.stream(stream.name, ttl=2 * HOUR).writer(abandon_after=HOUR)
                await writer.append(1)
                await writer.flush()
                self.assertEqual(ids(stream), ["alive"])
                await_renewal(stream)
            self.assertEqual(loops, {asyncio.get_running_loop()})

        asyncio.run(write())
        self.assertEqual((ids(stream), stream.info().ttl), ([], 2 * HOUR))
