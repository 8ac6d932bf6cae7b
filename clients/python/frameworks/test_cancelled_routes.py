"""A page closes while a route of Starlette uses an integration. AnyIO then cancels each `await` of the route, not only the next one."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any
from unittest import mock

from agents import Runner, function_tool, set_trace_processors
from harness import FrameworkTest, data_of, eventually
from langgraph_agent import agent, question, texts, thread
from openai_support import agent as openai_agent
from openai_support import user
from starlette.responses import StreamingResponse
from waiting_agents import ANSWER, KEY, PROMPT

from ursula_client.claude import UrsulaSessionStore
from ursula_client.langgraph import RecordedGraph, UrsulaSaver
from ursula_client.openai_agents import UrsulaSession, UrsulaTracingProcessor

Work = Callable[[], Awaitable[object]]


async def wait_for_ever() -> None:
    await asyncio.Event().wait()


def in_cleanup(work: Work) -> Work:
    async def route() -> None:
        try:
            await wait_for_ever()
        finally:
            await work()

    return route


class CancelledRoutes(FrameworkTest):
    def setUp(self) -> None:
        super().setUp()
        self.prefix = f"{self.name()}/"
        self.slow = self.proxy()
        self.slow.script({"fault": "delay", "delay_ms": 40, "times": 100_000})

    def requests(self) -> int:
        count: int = self.slow.report()["counts"].get("requests", 0)
        return count

    def close_page(self, work: Work, after_requests: int = 0) -> bool:
        """Closes the page when the route has sent so many requests. Returns whether the work had ended by then."""
        wanted = self.requests() + after_requests
        has_begun, has_ended = asyncio.Event(), asyncio.Event()

        async def body() -> AsyncIterator[str]:
            has_begun.set()
            await work()
            has_ended.set()
            yield "end"

        async def receive() -> Any:
            await has_begun.wait()
            if after_requests:
                await asyncio.to_thread(eventually, lambda: has_ended.is_set() or self.requests() >= wanted)
            return {"type": "http.disconnect"}

        async def serve() -> None:
            await StreamingResponse(body())({"type": "http", "asgi": {"spec_version": "2.3"}}, receive, mock.AsyncMock())
            # A server goes on, so what a framework has left to other tasks can end.
            await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)

        asyncio.run(serve())
        return has_ended.is_set()

    def test_a_recorded_run_ends_and_its_thread_continues_after_any_request(self) -> None:
        with self.assertNoLogs("ursula_client"):
            for requests in itertools.count():
                if self.check_graph(f"{self.name()}/", requests):
                    break

    def check_graph(self, prefix: str, requests: int) -> bool:
        saver = UrsulaSaver(self.slow.url, prefix=f"{prefix}threads/")
        graph = RecordedGraph(agent(saver), self.slow.url, prefix=f"{prefix}runs/")
        has_ended = self.close_page(lambda: graph.ainvoke(question("one"), thread()), requests)

        [name] = eventually(lambda: list(self.client.list(f"{prefix}runs/")))
        run = self.client.stream(name)
        eventually(lambda: run.info().is_closed)
        self.assertIn(run.attributes().data["status"], ("stopped", "done"))
        self.assertIn(data_of(run.read())[-1]["type"], ("RUN_FINISHED", "RUN_ERROR"))

        later = agent(UrsulaSaver(self.client, prefix=f"{prefix}threads/")).invoke(question("two"), thread())
        self.assertIn(texts(later), [[*earlier, "two", "re: two"] for earlier in ([], ["one"], ["one", "re: one"])])
        return has_ended

    def test_a_saver_works_in_the_cleanup_of_a_route(self) -> None:
        saver = UrsulaSaver(self.slow.url, prefix=self.prefix)
        agent(saver).invoke(question("one"), thread())

        async def move() -> None:
            await saver.acopy_thread("t", "kept")
            await saver.adelete_thread("t")

        self.close_page(in_cleanup(move))
        self.assertEqual(list(self.client.list(self.prefix)), [f"{self.prefix}kept"])

    def test_a_change_of_a_session_ends_before_its_route_and_does_not_spin(self) -> None:
        for requests in (0, 1, 2):
            session = UrsulaSession(self.slow.url, str(requests), prefix=self.prefix)
            with mock.patch.object(asyncio, "wait", wraps=asyncio.wait) as wait:
                self.close_page(lambda: session.add_items([user("a")]), requests)  # noqa: B023

            self.assertEqual(data_of(self.client.stream(session.stream_name).read()), [{"type": "add", "items": [user("a")]}])
            self.assertLessEqual(wait.call_count, 2)

    def test_a_session_works_in_the_cleanup_of_a_route(self) -> None:
        session = UrsulaSession(self.slow.url, "chat", prefix=self.prefix)

        async def save() -> None:
            await session.add_items([user("a"), user("b")])
            await session.pop_item()
            await session.add_items([user("c")])

        self.close_page(in_cleanup(save))
        self.assertEqual(asyncio.run(session.get_items()), [user("a"), user("c")])

    def test_a_cancelled_trace_is_stopped_and_flushed(self) -> None:
        processor = UrsulaTracingProcessor(self.slow.url, prefix=self.prefix)
        set_trace_processors([processor])
        self.addCleanup(set_trace_processors, [])
        flushed: list[Any] = []

        async def route() -> None:
            try:
                await Runner.run(openai_agent(tools=[function_tool(wait_for_ever)]), "use wait_for_ever")
            finally:
                await processor.flush()
                flushed.extend(self.client.streams(self.prefix, order="name"))

        self.close_page(route, 1)
        [trace] = flushed
        self.assertEqual(trace.attributes["status"], "stopped")
        self.assertEqual(self.client.stream(trace.name).last(1)[0].data["type"], "trace_end")

    def test_a_cancelled_append_of_claude_is_stored_without_a_later_call(self) -> None:
        for requests in (0, 1, 2):
            store = UrsulaSessionStore(self.slow.url, prefix=f"{self.name()}/")
            with self.assertNoLogs("ursula_client"):
                self.close_page(lambda: store.append(KEY, [PROMPT, ANSWER]), requests)  # noqa: B023

            stream = self.client.stream(store.stream_name(KEY))
            self.assertEqual((data_of(stream.read()), stream.attributes().data.get("status")), ([PROMPT, ANSWER], "done"))

    def test_the_store_of_claude_stops_the_turn_of_a_cancelled_route(self) -> None:
        store = UrsulaSessionStore(self.slow.url, prefix=self.prefix)

        async def route() -> None:
            async with store:
                await store.append(KEY, [PROMPT])
                await wait_for_ever()

        self.close_page(route, 1)
        stream = self.client.stream(store.stream_name(KEY))
        eventually(lambda: [timer.attributes for timer in stream.timers().timers] == [{"status": "stopped"}])
