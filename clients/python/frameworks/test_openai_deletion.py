"""Clearing a session of the OpenAI Agents SDK deletes the traces of its runs, and no others."""

from __future__ import annotations

import asyncio
import json
from types import SimpleNamespace
from typing import Any
from unittest import mock

from agents import OpenAIResponsesCompactionSession, RunConfig, Runner, set_trace_processors, trace
from agents.memory import Session
from harness import FrameworkTest, data_of
from openai_support import agent, user

from ursula_client.integrations import runs
from ursula_client.integrations.openai_agents import links, tracing
from ursula_client.openai_agents import UrsulaSession, UrsulaTracingProcessor

run = asyncio.run


class Clearing(FrameworkTest):
    def setUp(self) -> None:
        super().setUp()
        self.prefix = self.name() + "/"
        self.folder_of_traces = self.name() + "/"
        self.addCleanup(set_trace_processors, [])
        self.install(self.client)

    def install(self, client: runs.Client) -> None:
        self.processor = UrsulaTracingProcessor(client, prefix=self.folder_of_traces)
        set_trace_processors([self.processor])

    def session(self, id: str = "chat") -> UrsulaSession:
        return UrsulaSession(self.client, id, prefix=self.prefix)

    def say(self, session: Session | None, trace_id: str) -> None:
        run(Runner.run(agent(), "private", session=session, run_config=RunConfig(trace_id=trace_id)))

    def traces(self) -> list[str]:
        self.processor.force_flush()
        return sorted(name.removeprefix(self.folder_of_traces) for name in self.client.list(self.folder_of_traces))

    def test_another_process_deletes_the_traces_of_the_session_and_no_others(self) -> None:
        async def stream() -> None:
            result = Runner.run_streamed(agent(), "private", session=self.session(), run_config=RunConfig(trace_id="streamed"))
            async for _ in result.stream_events():
                pass

        self.say(self.session(), "plain")
        run(stream())
        self.say(self.session("other"), "other")
        self.say(None, "without")
        self.assertEqual(self.traces(), ["other", "plain", "streamed", "without"])

        with mock.patch.object(tracing, "_processors", []):
            run(self.session().clear_session())

        self.assertEqual(self.traces(), ["other", "without"])

    def test_deletes_the_traces_of_a_session_whose_stream_is_gone(self) -> None:
        self.say(self.session(), "plain")
        self.assertEqual(self.traces(), ["plain"])
        self.client.stream(self.prefix + "chat").delete()

        run(self.session().clear_session())

        self.assertEqual(self.traces(), [])

    def test_a_trace_that_is_still_being_sent_is_deleted(self) -> None:
        proxy = self.proxy()
        proxy.script({"fault": "delay", "delay_ms": 100, "times": 100})
        self.install(proxy.url)
        self.say(self.session(), "slow")

        run(self.session().clear_session())

        self.assertEqual(self.traces(), [])

    def test_a_trace_with_two_sessions_is_deleted_with_either(self) -> None:
        for cleared in ("a", "b"):
            with self.subTest(cleared):
                with trace("both", trace_id=cleared):
                    run(Runner.run(agent(), "private", session=self.session("a")))
                    run(Runner.run(agent(), "private", session=self.session("b")))
                self.assertEqual(self.traces(), [cleared])

                run(self.session(cleared).clear_session())

                self.assertEqual(self.traces(), [])

    def test_a_trace_with_too_many_sessions_is_stored_with_a_warning(self) -> None:
        with self.assertLogs("ursula_client", "WARNING") as logged, trace("many", trace_id="many"):
            for number in range(links.LINKS_MAX + 1):
                run(self.session(str(number)).add_items([user("private")]))

        self.assertEqual((self.traces(), len(logged.output)), (["many"], 1))

    def test_a_running_trace_goes_on_without_the_cleared_messages(self) -> None:
        with trace("running", trace_id="running"):
            run(Runner.run(agent(), "private", session=self.session()))
            run(self.session().clear_session())
            run(Runner.run(agent(), "later", session=self.session()))

        self.assertEqual(self.traces(), ["running"])
        stream = self.client.stream(self.processor.stream_name("running"))
        self.assertEqual(stream.attributes().data["title"], "later")
        self.assertNotIn("private", json.dumps(data_of(stream.read())))

        run(self.session().clear_session())
        self.assertEqual(self.traces(), [])

    def test_a_compaction_keeps_the_traces_and_clearing_its_wrapper_deletes_them(self) -> None:
        summary = {"type": "compaction", "encrypted_content": "summary"}

        async def compact(**_: Any) -> Any:
            return SimpleNamespace(output=[summary])

        client: Any = SimpleNamespace(responses=SimpleNamespace(compact=compact))
        wrapper = OpenAIResponsesCompactionSession("chat", self.session(), client=client, compaction_mode="input")
        self.say(wrapper, "compacted")

        run(wrapper.run_compaction({"force": True}))
        self.assertEqual((run(self.session().get_items()), self.traces()), ([summary], ["compacted"]))

        run(wrapper.clear_session())
        self.assertEqual(self.traces(), [])
