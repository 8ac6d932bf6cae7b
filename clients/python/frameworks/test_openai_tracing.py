"""The tracing processor for the OpenAI Agents SDK, with the real runner and a real server."""

from __future__ import annotations

import asyncio
import itertools
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

from agents import Agent, MaxTurnsExceeded, RunConfig, Runner, custom_span, function_tool, gen_trace_id, set_trace_processors, trace
from harness import PATIENCE_SECONDS, FrameworkTest, data_of, eventually, refusal, seeds
from openai import BadRequestError
from openai_support import agent, user, weather

from ursula_client import UnavailableError, UrsulaError
from ursula_client.integrations import runs
from ursula_client.openai_agents import UrsulaTracingProcessor
from ursula_client.write import ending

EXITS = """
import multiprocessing, sys
from agents import custom_span, set_trace_processors, trace
from ursula_client.openai_agents import UrsulaTracingProcessor

def work(name):
    with trace(name, trace_id=name), custom_span("step"):
        pass

set_trace_processors([UrsulaTracingProcessor(sys.argv[1], prefix=sys.argv[2])])
work("parent")
child = multiprocessing.get_context("fork").Process(target=work, args=["child"])
child.start()
child.join()
work("refused")
work("last")
"""


class TracingTest(FrameworkTest):
    def setUp(self) -> None:
        super().setUp()
        self.prefix = self.name() + "/"
        self.addCleanup(set_trace_processors, [])
        self.install(self.client)

    def install(self, client: runs.Client, **options: Any) -> None:
        self.processor = UrsulaTracingProcessor(client, prefix=self.prefix, **options)
        set_trace_processors([self.processor])

    def config(self, **options: Any) -> RunConfig:
        """Begins another trace."""
        self.trace_id = gen_trace_id()
        return RunConfig(trace_id=self.trace_id, **options)

    def play(self, actor: Agent, input: Any, streamed: bool = False, max_turns: int = 9, **options: Any) -> None:
        async def play() -> None:
            if streamed:
                async for _ in Runner.run_streamed(actor, input, max_turns=max_turns, run_config=self.config(**options)).stream_events():
                    pass
            else:
                await Runner.run(actor, input, max_turns=max_turns, run_config=self.config(**options))

        asyncio.run(play())

    def records(self, id: str | None = None) -> list[Any]:
        self.processor.force_flush()
        return data_of(self.client.stream(self.processor.stream_name(id or self.trace_id)).read())

    def attributes(self, id: str | None = None) -> dict[str, Any]:
        self.processor.force_flush()
        return self.client.stream(self.processor.stream_name(id or self.trace_id)).attributes().data

    def shown(self) -> list[tuple[str, str]]:
        self.processor.force_flush()
        return [
            (turn["title"], turn.get("result") or turn["text"]) for turn in self.conversation(self.processor.stream_name(self.trace_id))
        ]

    def steps(self, id: str) -> list[Any]:
        return [record["span_data"]["data"] for record in self.records(id) if record["type"] == "span_end"]


class Runs(TracingTest):
    def test_the_console_shows_a_run_of_each_kind_of_model(self) -> None:
        self.install(self.client, attributes={"user": "ada"})
        for chat, streamed in itertools.product((False, True), repeat=2):
            with self.subTest(chat=chat, streamed=streamed):
                self.play(agent(chat=chat), "use weather", streamed, workflow_name="Forecast", group_id="chat")
                self.assertEqual(self.shown(), [("user", "use weather"), ("weather", "sunny"), ("assistant", "seen 1")])
                own = {"title": "use weather", "status": "done", "workflow": "Forecast", "group_id": "chat", "user": "ada"}
                own["run"] = self.trace_id
                self.assertEqual(self.attributes(), {"framework": "openai-agents", "model": "m", "tokens": 10, **own})
                records = self.records()
                self.assertEqual((records[0]["type"], records[-1]["type"]), ("trace_start", "trace_end"))
                self.assertCountEqual(
                    *([record["id"] for record in records if record["type"] == kind] for kind in ("span_start", "span_end"))
                )

    def test_a_handoff_has_its_result(self) -> None:
        self.play(agent(handoffs=[agent("expert")]), "use transfer_to_expert")
        self.assertEqual(self.shown()[1:], [("transfer_to_expert", '{"assistant": "expert"}'), ("assistant", "seen 1")])

    def test_only_new_input_is_stored_unless_all_is_asked_for(self) -> None:
        for is_full, expected in ((False, [(2, 1), (4, 1)]), (True, [(0, 3), (0, 5)])):
            self.install(self.client, full_input=is_full)
            self.play(agent(), [user("old"), {"role": "assistant", "content": "older"}, user("use weather")])
            calls = [r["span_data"] for r in self.records() if r["type"] == "span_end" and r["span_data"]["type"] == "response"]
            self.assertEqual([(call["input_omitted"], len(call["input"])) for call in calls], expected)
            self.assertEqual(self.attributes()["title"], "use weather")

    def test_sensitive_data_stays_out_on_request(self) -> None:
        for chat in (False, True):
            self.play(agent(chat=chat), "use weather", trace_include_sensitive_data=False)
            self.assertNotRegex(str([self.records(), self.attributes()]), "use weather|sunny|seen 1")

    def test_a_run_is_live_and_a_cancelled_one_is_stopped(self) -> None:
        @function_tool
        async def wait() -> None:
            await asyncio.Event().wait()

        def is_waiting() -> bool:
            return any(self.client.search(self.prefix + self.trace_id, where={"/span_data/type": "function"}))

        async def cancel(streamed: bool) -> None:
            start: Any = Runner.run_streamed if streamed else Runner.run
            running = start(agent(tools=[wait]), "use wait", run_config=self.config())
            running = running if streamed else asyncio.ensure_future(running)
            await asyncio.to_thread(eventually, is_waiting)
            self.assertEqual((self.attributes()["status"], self.shown()), ("running", [("user", "use wait"), ("wait", "{}")]))
            running.cancel()
            await asyncio.wait([running.run_loop_task if streamed else running])

        for streamed in (False, True):
            asyncio.run(cancel(streamed))
            self.assertEqual(self.attributes()["status"], "stopped")

    def test_a_run_that_raises_has_failed(self) -> None:
        for streamed, (text, error) in itertools.product((False, True), (("fail", BadRequestError), ("use weather", MaxTurnsExceeded))):
            with self.subTest(text, streamed=streamed), mock.patch("agents.logger.logger.disabled", True):
                self.assertRaises(error, self.play, agent(), text, streamed, max_turns=1)
                self.assertEqual((self.attributes()["status"], self.shown()[-1][0]), ("failed", "error"))
                self.assertEqual(self.attributes()["error"], self.shown()[-1][1])

    def test_an_error_that_is_handled_is_no_failure(self) -> None:
        @function_tool
        def broken() -> str:
            raise ValueError("broken")

        try:
            raise KeyError("earlier")
        except KeyError:
            with mock.patch("agents.logger.logger.disabled", True):
                self.play(agent(tools=[broken]), "use broken")
        self.assertEqual(self.attributes()["status"], "done")
        turns = self.conversation(self.processor.stream_name(self.trace_id))
        self.assertEqual([turn["title"] for turn in turns if turn["isFailed"]], ["broken"])

    def test_a_run_that_is_resumed_after_an_approval_continues_its_stream(self) -> None:
        statuses = []

        @function_tool(needs_approval=True)
        def pay() -> str:
            statuses.append(self.attributes()["status"])
            return "paid"

        async def approve() -> None:
            actor, config = agent(tools=[pay, weather]), self.config()
            paused = await Runner.run(actor, "use pay", run_config=config)
            state = paused.to_state()
            state.approve(paused.interruptions[0])
            await Runner.run(actor, state, run_config=config)

        asyncio.run(approve())
        self.assertEqual((statuses, self.attributes()["status"], self.attributes()["title"]), (["running"], "done", "use pay"))
        self.assertEqual(self.shown()[-2:], [("pay", "paid"), ("assistant", "seen 1")])

    def test_values_that_json_lacks_are_stored_as_text(self) -> None:
        data: dict[Any, Any] = {"nan": float("nan"), (1, 2): range(3), "half": "\ud83d", "set": {1}}
        data["cycle"] = data
        with trace("odd", trace_id="a/../state"), custom_span("step", data):
            pass
        self.assertEqual(self.steps("a/../state"), [{"nan": "nan", "(1, 2)": "range(0, 3)", "half": "?", "set": [1], "cycle": repr(data)}])


class Delivery(TracingTest):
    def gated(self, **options: Any) -> threading.Event:
        """No request is sent before the event is set."""
        gate = threading.Event()
        self.addCleanup(gate.set)
        self.install(self.connect(self.server.url, token=lambda: "" if gate.wait(PATIENCE_SECONDS) else "late"), **options)
        return gate

    def count(self, id: str, steps: int, padding: int = 0) -> None:
        with trace("count", trace_id=id):
            for number in range(steps):
                with custom_span("step", {"n": number, "padding": "x" * padding}):
                    pass

    def test_a_run_ends_while_nothing_can_be_stored(self) -> None:
        gate = self.gated()
        self.play(agent(), "use weather")
        self.assertRaises(UnavailableError, self.processor.force_flush, 0)
        gate.set()
        self.assertEqual(len(self.shown()), 3)

    def test_the_event_loop_turns_during_a_flush(self) -> None:
        async def work(url: str) -> None:
            self.install(url)
            await Runner.run(agent(), "one", run_config=self.config())
            await self.processor.flush()

        self.assert_loop_turns(work)
        self.assertEqual(self.client.stream(self.prefix + self.trace_id).attributes().data["status"], "done")

    def test_a_full_buffer_drops_records_and_says_how_many(self) -> None:
        gate = self.gated(buffer_bytes=10_000)
        with self.assertLogs("ursula_client", "ERROR") as logs:
            self.count("full", 100)
        gate.set()
        with self.assertRaises(UnavailableError) as raised:
            self.processor.force_flush()
        stored = self.records("full")
        self.assertLess(len(stored), 50)
        self.assertIn(f"up to {202 - len(stored)} records", str(raised.exception))
        self.assertEqual((len(logs.output), self.attributes("full")["status"]), (1, "done"))

    def test_a_full_buffer_keeps_the_last_status(self) -> None:
        gate = self.gated(buffer_bytes=1)
        with self.assertLogs("ursula_client", "ERROR"):
            self.count("full", 1)
        gate.set()
        self.assertRaises(UnavailableError, self.processor.force_flush)
        self.assertEqual((len(self.records("full")), self.attributes("full")["status"]), (1, "done"))

    def test_a_refusal_is_logged_and_raised_once(self) -> None:
        proxy = self.proxy()
        self.install(self.connect(proxy.url))
        for method in ("POST", "PATCH"):
            self.client.stream(self.prefix + method).create()
            proxy.script({"method": method, "path": "^(?!.*/__ds/timers/)", **refusal(403, "forbidden")})
            with self.assertLogs("ursula_client", "ERROR"), self.assertRaisesRegex(UrsulaError, "forbidden"):
                self.count(method, 1)
                asyncio.run(self.processor.flush())
        self.count("later", 1)
        self.assertEqual(len(self.records("later")), 4)

    def test_a_span_can_exceed_an_append_and_the_buffer(self) -> None:
        self.install(self.client, buffer_bytes=10_000)
        with trace("large", trace_id="large"), custom_span("step") as span:
            span.span_data.data["photo"] = "x" * (16 << 20)
        start, _, *pieces, end = self.records("large")
        self.assertEqual((start["type"], end["type"]), ("trace_start", "trace_end"))
        self.assertEqual([(piece["type"], piece["number"], piece["count"]) for piece in pieces], [("part", n, 9) for n in range(9)])
        self.assertEqual(len(json.loads("".join(piece["text"] for piece in pieces))["span_data"]["data"]["photo"]), 16 << 20)

    def test_shutdown_gives_up_and_says_so(self) -> None:
        self.gated()
        self.count("late", 1)
        with mock.patch.object(ending, "EXIT_SECONDS", 0.05), self.assertLogs("ursula_client", "ERROR"):
            self.assertRaisesRegex(UnavailableError, "up to 4 records", self.processor.shutdown)
        self.processor.force_flush(0)

    def test_the_end_of_a_program_and_of_its_child_stores_or_reports_the_rest(self) -> None:
        proxy, file = self.proxy(), Path(self.folder()) / "exits.py"
        refused = {"method": "POST", "path": "/refused$", "times": 9, **refusal(403, "forbidden")}
        # A line of a shared request would escape that refusal.
        unshared = {"path": "/__ds/append", "times": 9, **refusal(404, "not_found")}
        proxy.script(refused, unshared, {"fault": "delay", "delay_ms": 100, "times": 99})
        file.write_text(EXITS, encoding="utf-8")
        program = self.child(str(file), proxy.url, self.prefix)
        program.finish(120)
        for id in ("parent", "child", "last"):
            self.assertEqual((len(self.records(id)), self.attributes(id)["status"]), (4, "done"))
        self.assertIn("up to 4 records are not stored", program.errors())

    def test_a_trace_survives_a_restart_of_the_server(self) -> None:
        url, restart = self.restartable_server()
        self.client = self.connect(url)
        self.install(self.client)
        with trace("restart", trace_id="restart"):
            for number in range(20):
                with custom_span("step", {"n": number}):
                    if number == 10:
                        restart()
        self.assertEqual([step["n"] for step in self.steps("restart")], [*range(20)])

    def test_random_traces_of_many_threads_arrive_once_and_in_order_despite_faults(self) -> None:
        proxy = self.proxy()
        self.install(self.connect(proxy.url))
        for seed in seeds(2):
            chance = random.Random(seed)
            faults = ("drop-before", "drop-after", "duplicate")
            proxy.script(*({"fault": chance.choice(faults), "skip": chance.randrange(8)} for _ in range(12)))
            model = {f"{seed}-{number}": chance.randrange(12) for number in range(40)}
            with self.subTest(seed=seed), ThreadPoolExecutor(4) as pool:
                list(pool.map(self.count, model, model.values()))
                for id, steps in model.items():
                    self.assertEqual(([step["n"] for step in self.steps(id)], self.attributes(id)["status"]), ([*range(steps)], "done"))
