"""The server marks the run of a dead process, and no other."""

from __future__ import annotations

import asyncio
import gc
import signal
from collections.abc import Callable
from typing import Any
from unittest import mock

from agents import set_trace_processors, trace
from harness import FrameworkTest, eventually, refusal
from waiting_agents import AGENTS, CALL, KEY, PROMPT

from tests.test_timers import HOUR, TIMERS, await_renewal, ids
from ursula_client import Stream
from ursula_client.claude import UrsulaSessionStore
from ursula_client.integrations import liveness
from ursula_client.openai_agents import UrsulaTracingProcessor
from ursula_client.write import keepalive

ABANDONED = ("failed", "abandoned")
TEXT: Any = {"type": "assistant", "message": {"content": [{"type": "text", "text": "Fine."}]}}
COSTS: Any = {"type": "cost-state"}
UNFINISHED = """
    import sys
    from agents import set_trace_processors, trace
    from ursula_client.openai_agents import UrsulaTracingProcessor

    set_trace_processors([UrsulaTracingProcessor(sys.argv[1], prefix=sys.argv[2])])
    unfinished = trace("unfinished")
    unfinished.start()
    input()
"""
LEAVING = """
    import asyncio, sys
    from ursula_client.claude import UrsulaSessionStore

    store = UrsulaSessionStore(sys.argv[1], prefix=sys.argv[2])
    asyncio.run(store.append({"project_key": "p", "session_id": "s"}, [{"type": "user", "message": {"content": "Hi"}}]))
    input()
"""


class KilledRuns(FrameworkTest):
    def setUp(self) -> None:
        super().setUp()
        self.prefix = f"{self.name()}/"
        # Renewals are frequent, and no pause of a busy machine fires a timer.
        for module, name, value in ((liveness, "IDLE_SECONDS", HOUR), (keepalive, "RENEWALS", HOUR * 20)):
            patch = mock.patch.object(module, name, value)
            patch.start()
            self.addCleanup(patch.stop)

    def recorded(self) -> Stream:
        [name] = eventually(lambda: list(self.client.list(self.prefix)))
        return self.client.stream(name)

    def status(self) -> tuple[str, str | None]:
        attributes = self.recorded().attributes().data
        return attributes["status"], attributes.get("error")

    def await_timer(self) -> None:
        eventually(lambda: ids(self.recorded()))

    def is_covered(self) -> bool:
        return any(target.name.startswith(self.prefix) for target in liveness._runs.copy())

    def assert_has_ended(self, status: str) -> None:
        eventually(lambda: not self.is_covered())
        self.assertEqual((self.status(), ids(self.recorded())), ((status, None), []))

    def run_all(self, url: str, tool: Callable[[], object]) -> None:
        for name, agent in AGENTS.items():
            with self.subTest(name), self.assertNoLogs("ursula_client"):
                self.prefix = f"{self.name()}/"
                asyncio.run(agent(url, self.prefix, tool))
                self.assert_has_ended("done")

    def test_a_frozen_run_comes_back_and_a_killed_one_does_not(self) -> None:
        children = {name: self.child("waiting_agents.py", name, self.server.url, f"killed/{name}/") for name in AGENTS}
        for name, child in children.items():
            with self.subTest(name):
                self.prefix = f"killed/{name}/"
                child.wait_for("waiting")
                self.await_timer()
                child.process.send_signal(signal.SIGSTOP)
                eventually(lambda: self.status() == ABANDONED)
                child.process.send_signal(signal.SIGCONT)
                eventually(lambda: self.status() == ("running", None) and ids(self.recorded()))
                child.kill()
                eventually(lambda: self.status() == ABANDONED)
                self.assertEqual(child.errors(), "")

    def test_a_run_takes_back_only_its_own_mark(self) -> None:
        for run, status in (("1", ("running", None)), ("later", ABANDONED)):
            self.prefix = f"{self.name()}/"
            proxy = self.proxy()
            store = UrsulaSessionStore(proxy.url, prefix=self.prefix)
            asyncio.run(store.append(KEY, [PROMPT]))
            self.await_timer()

            # That needs no permission to read.
            proxy.script({**refusal(403, "forbidden"), "method": "GET", "times": 1000})
            self.recorded().update_attributes({**keepalive.ABANDONED, "run": run})
            eventually(lambda: ids(self.recorded()) or not self.is_covered())
            self.assertEqual(self.status(), status)

    def test_a_run_is_renewed_while_its_tool_blocks_the_loop(self) -> None:
        def tool() -> None:
            gc.collect()
            # The last appends of the run postpone the timer, too.
            for _ in range(6):
                await_renewal(self.recorded())

        self.run_all(self.server.url, tool)

    def test_a_final_status_removes_the_mark(self) -> None:
        def tool() -> None:
            self.await_timer()
            self.recorded().update_attributes(keepalive.ABANDONED)

        with mock.patch.object(keepalive, "RENEWALS", 1):
            self.run_all(self.server.url, tool)

    def test_a_refused_timer_is_neither_retried_nor_reported(self) -> None:
        proxy = self.proxy()

        def requests() -> list[Any]:
            return [request for request in proxy.report()["requests"] if TIMERS in request["path"]]

        for fault in (refusal(404, "not_found"), refusal(403, "forbidden")):
            proxy.script({**fault, "path": TIMERS, "times": 1000})
            before = len(requests())
            self.run_all(proxy.url, lambda: eventually(lambda: self.prefix in str(requests())))
            self.assertEqual(len(requests()) - before, len(AGENTS))

    def test_a_trace_that_is_never_finished_fails(self) -> None:
        set_trace_processors([UrsulaTracingProcessor(self.client, prefix=self.prefix)])
        self.addCleanup(set_trace_processors, [])
        with mock.patch.object(liveness, "IDLE_SECONDS", 0.5), mock.patch.object(keepalive, "RENEWALS", 10):
            dropped = trace("dropped")
            dropped.start()
            self.await_timer()
            del dropped
            gc.collect()

            eventually(lambda: not self.is_covered())
            eventually(lambda: self.status() == ABANDONED)

    def test_the_end_of_the_program_leaves_the_timer_of_an_unfinished_trace(self) -> None:
        process = self.python(UNFINISHED, self.server.url, self.prefix)
        self.await_timer()
        self.assertEqual(self.output_of(process, "\n"), ("", ""))
        self.assertEqual([timer.attributes for timer in self.recorded().timers().timers], [keepalive.ABANDONED])

    def test_the_timer_sets_a_final_status_that_was_refused(self) -> None:
        proxy = self.proxy()
        store = UrsulaSessionStore(proxy.url, prefix=self.prefix)
        asyncio.run(store.append(KEY, [PROMPT, CALL]))
        self.await_timer()

        proxy.script({**refusal(400, "invalid_json"), "method": "PATCH", "times": 100})
        with self.assertLogs("ursula_client", "WARNING"):
            asyncio.run(store.append(KEY, [COSTS]))
        self.assert_has_ended("stopped")

    def test_a_turn_that_ends_without_a_result_gets_a_final_status(self) -> None:
        store = UrsulaSessionStore(self.client, prefix=self.prefix)
        hook = {"type": "attachment", "attachment": {"type": "hook_stopped_continuation"}}
        for last, status in list[Any]([([TEXT, COSTS], "done"), ([hook], "stopped"), ([COSTS], "stopped")]):
            asyncio.run(store.append(KEY, [PROMPT, CALL]))
            self.await_timer()
            asyncio.run(store.append(KEY, last))
            self.assert_has_ended(status)

    def test_a_turn_that_is_aborted_after_a_text_stops(self) -> None:
        store = UrsulaSessionStore(self.client, prefix=self.prefix)
        asyncio.run(store.append(KEY, [PROMPT, TEXT]))
        self.await_timer()

        with mock.patch.object(liveness, "IDLE_SECONDS", 0.1):
            asyncio.run(store.flush())
        eventually(lambda: self.status() == ("stopped", None))

    def test_an_aborted_turn_stops_after_a_flush_unless_it_goes_on(self) -> None:
        store = UrsulaSessionStore(self.client, prefix=self.prefix)
        asyncio.run(store.append(KEY, [PROMPT, CALL]))
        self.await_timer()

        with mock.patch.object(liveness, "IDLE_SECONDS", 0.1):
            asyncio.run(store.flush())
        eventually(lambda: self.status() == ("stopped", None))

        rename: Any = {"type": "custom-title", "customTitle": "Mine"}
        asyncio.run(store.append(KEY, [rename]))
        self.assert_has_ended("stopped")

        asyncio.run(store.append(KEY, [CALL]))
        self.await_timer()
        self.assertEqual(self.status(), ("running", None))

    def test_a_flush_before_the_next_renewal_takes_back_the_mark(self) -> None:
        store = UrsulaSessionStore(self.client, prefix=self.prefix)
        with mock.patch.object(keepalive, "RENEWALS", 1):
            asyncio.run(store.append(KEY, [PROMPT]))
            self.await_timer()
        self.recorded().update_attributes(keepalive.ABANDONED)

        with mock.patch.object(liveness, "IDLE_SECONDS", 0.1):
            asyncio.run(store.flush())
        eventually(lambda: self.status() == ("stopped", None))

    def test_the_end_of_the_program_stops_a_turn(self) -> None:
        process = self.python(LEAVING, self.server.url, self.prefix)
        self.await_timer()
        self.assertEqual(self.output_of(process, "\n"), ("", ""))
        self.assertEqual([timer.attributes for timer in self.recorded().timers().timers], [{"status": "stopped"}])

    def test_the_end_of_a_turn_leaves_the_timer_of_a_later_one(self) -> None:
        store = UrsulaSessionStore(self.client, prefix=self.prefix)
        with mock.patch.object(keepalive, "RENEWALS", 1):
            asyncio.run(store.append(KEY, [PROMPT]))
            self.await_timer()

        # Another process begins the next turn.
        later = {"status": "running", "run": "later"}
        self.recorded().update_attributes(later)
        self.recorded().set_timer("alive", idle=HOUR, attributes=keepalive.ABANDONED, while_=later)
        asyncio.run(store.flush())

        self.assertEqual([timer.attributes for timer in self.recorded().timers().timers], [keepalive.ABANDONED])

    def test_a_new_turn_removes_the_mark_and_a_rename_does_not(self) -> None:
        store = UrsulaSessionStore(self.client, prefix=self.prefix)
        self.client.stream(store.stream_name(KEY), attributes=keepalive.ABANDONED).append(PROMPT)
        rename: Any = {"type": "custom-title", "customTitle": "Mine"}
        asyncio.run(store.append(KEY, [rename]))
        self.assertEqual(self.status(), ABANDONED)
        asyncio.run(store.append(KEY, [PROMPT | {"uuid": "2"}]))
        self.await_timer()
        self.assertEqual(self.status(), ("running", None))
        self.assertEqual(self.recorded().timers().timers[0].while_, {"status": "running", "run": "2"})
