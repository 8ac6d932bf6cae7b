"""Agents inside FastAPI, whose exporters have default settings: no span is lost, and each run is described rightly."""

from __future__ import annotations

import json
import random
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from typing import Any

import httpx
from harness import PATIENCE_SECONDS, Child, FrameworkTest, data_of, in_background
from service_script import ANSWER, CITIES, INPUT_TOKENS, MODEL, OUTAGE, OUTPUT_TOKENS, Chat

from tests.support import shared_server

APPEND_BYTES_MAX = 16 << 20


@dataclass
class Trace:
    stream: str
    attributes: dict[str, Any]
    spans: list[Any]


class ServiceTest(FrameworkTest):
    module: str
    # Frameworks differ in how often they repeat the history. These sizes make batches of 20 to 60 MB.
    long_run_steps: int
    photo_bytes: int
    service: Child
    url: str

    @classmethod
    def setUpClass(cls) -> None:
        endpoint = f"{shared_server().url}/default/__ds/otlp/{cls.module}"
        cls.service = Child("-m", cls.module, env={"OTEL_EXPORTER_OTLP_ENDPOINT": endpoint})
        cls.addClassCleanup(cls.service.close)
        cls.url = cls.service.wait_for("listens on")

    def setUp(self) -> None:
        super().setUp()
        self.http = httpx.Client(base_url=self.url, headers={"Connection": "close"}, timeout=PATIENCE_SECONDS)
        self.addCleanup(self.http.close)
        self.post("/test/begin")

    def post(self, path: str, chat: Chat | None = None) -> Any:
        response = self.http.post(path, json=asdict(chat) if chat else None)
        return response.raise_for_status().json()

    def read_broken_stream(self, path: str, chat: Chat) -> None:
        with self.http.stream("POST", path, json=asdict(chat)) as response:
            self.assertEqual(response.status_code, 200)
            self.assertRaises(httpx.RemoteProtocolError, response.read)

    def traces(self, moment: str = "finish") -> list[Trace]:
        """The stored traces of this test. Fails unless they have every span that has ended."""
        sent = self.post(f"/test/{moment}")
        stored = {run.name: run.attributes for run in self.client.streams(f"{self.module}/", order="name")}
        traces = []
        for trace_id, span_ids in sent.items():
            name = f"{self.module}/{trace_id}"
            self.assertTrue(name in stored, f"a trace is lost: {self.service.errors()}")
            spans = data_of(self.client.stream(name).read())
            self.assertEqual(sorted({span["span_id"] for span in spans}), sorted(span_ids), self.service.errors())
            traces.append(Trace(name, stored[name], spans))
        return traces

    def assert_run(self, trace: Trace, chat: Chat, status: str, *, replies: int) -> None:
        tokens = replies * (INPUT_TOKENS + OUTPUT_TOKENS)
        expected = {"status": status, "title": chat.question, "tokens": tokens, "model": MODEL, "gen_ai": None}
        self.assertEqual({key: trace.attributes.get(key) for key in expected}, expected)
        self.assertEqual("error" in trace.attributes, status == "failed")
        self.assertEqual("duration_ms" in trace.attributes, status != "running")

    def assert_large(self, traces: list[Trace]) -> None:
        """The burst was larger than an append may be."""
        values = [value for trace in traces for span in trace.spans for value in span.get("attributes", {}).values()]
        self.assertGreater(sum(len(str(value)) for value in values), APPEND_BYTES_MAX)

    def turns(self, trace: Trace, title: str) -> list[dict[str, Any]]:
        return [turn for turn in self.conversation(trace.stream) if turn["title"] == title]

    def test_the_console_shows_each_parallel_call_with_its_own_result(self) -> None:
        chat = Chat("How is the weather in Köln's twin towns?", ["weather"])
        self.post("/chat", chat)
        (trace,) = self.traces()
        pairs = [(json.loads(call["text"]), call["result"]) for call in self.turns(trace, "weather")]
        self.assertCountEqual(pairs, [({"city": city}, f"It rains in {city}") for city in CITIES])
        self.assert_run(trace, chat, "done", replies=2)

    def test_eight_runs_at_once_with_100_kb_of_context_arrive_whole(self) -> None:
        self.post("/test/begin?mode=burst")
        steps = ["parcel"] * self.long_run_steps
        chats = [Chat(f"Where is parcel {n}?", steps, user=f"user{n}", context="some words" * 10_000) for n in range(8)]
        with ThreadPoolExecutor(len(chats)) as pool:
            list(pool.map(lambda chat: self.post("/chat", chat), chats))
        traces = self.traces()
        self.assert_large(traces)
        traces.sort(key=lambda trace: trace.attributes["user"])
        for trace, chat in zip(traces, chats, strict=True):
            self.assertEqual(trace.attributes["user"], chat.user)
            self.assert_run(trace, chat, "done", replies=len(steps) + 1)

    def test_a_run_with_photos_arrives_whole(self) -> None:
        self.post("/test/begin?mode=burst")
        photos = [b64encode(random.Random(seed).randbytes(self.photo_bytes)).decode() for seed in range(2)]
        chat = Chat("Is this my parcel?", ["parcel"] * 3, photos_base64=photos)
        self.post("/chat", chat)
        (trace,) = self.traces()
        self.assert_large([trace])
        stored = json.dumps(trace.spans)
        self.assertTrue(all(photo in stored for photo in photos), "a photo is not stored")
        self.assert_run(trace, chat, "done", replies=4)

    def test_an_error_of_the_model_in_a_streaming_response_fails_the_run(self) -> None:
        chat = Chat("Where is my parcel?", ["parcel", OUTAGE])
        self.read_broken_stream("/stream", chat)
        (trace,) = self.traces()
        self.assert_run(trace, chat, "failed", replies=1)
        self.assertIn("the model is overloaded", trace.attributes["error"])

    def test_an_error_after_the_agent_in_a_streaming_response_fails_the_run(self) -> None:
        chat = Chat("Where is my parcel?", ["parcel"])
        self.read_broken_stream("/stream?fails_to_save=true", chat)
        (trace,) = self.traces()
        self.assert_run(trace, chat, "failed", replies=2)
        self.assertIn("the answer was not saved", trace.attributes["error"])

    def test_a_crash_that_the_handler_catches_fails_the_run(self) -> None:
        chat = Chat("What have I ordered?", ["orders"])
        self.assertEqual(self.post("/chat", chat), ["Sorry"])
        (trace,) = self.traces()
        self.assert_run(trace, chat, "failed", replies=1)
        self.assertIn("the database refused the connection", trace.attributes["error"])
        self.assertEqual([call["isFailed"] for call in self.turns(trace, "orders")], [True])

    def test_a_timeout_that_the_handler_catches_fails_the_run(self) -> None:
        chat = Chat("Can I get a refund?", ["approval"])
        self.assertEqual(self.post("/impatient", chat), ["Too late"])
        (trace,) = self.traces()
        self.assert_run(trace, chat, "failed", replies=1)
        self.assertIn("cancelled", trace.attributes["error"].lower())

    def test_a_run_whose_first_call_fails_has_its_question(self) -> None:
        chat = Chat("Where is my parcel?", [OUTAGE])
        self.post("/chat", chat)
        (trace,) = self.traces()
        self.assertEqual((trace.attributes["status"], trace.attributes["title"]), ("failed", chat.question))
        self.assertEqual([turn["text"] for turn in self.turns(trace, "user")], [chat.question])

    def test_a_sub_agent_counts_once_and_does_not_name_the_run(self) -> None:
        chat = Chat("Can you ask a colleague?", ["expert"])
        self.post("/chat", chat)
        (trace,) = self.traces()
        self.assert_run(trace, chat, "done", replies=4)
        calls = [(turn["title"], turn["result"]) for turn in self.conversation(trace.stream) if turn["kind"] == "tool"]
        self.assertCountEqual(calls, [("expert", ANSWER), ("parcel", "in Vienna")])

    def test_a_run_is_running_halfway_also_after_its_sub_agent_has_ended(self) -> None:
        chat = Chat("Can I get a refund?", ["approval", "approved_expert"])
        finish = in_background(lambda: self.post("/chat", chat))
        seen = []
        for _ in range(2):
            try:
                seen += self.traces("halfway")
            finally:
                self.post("/test/approve")
        finish()
        before_sub_agent, after_sub_agent = seen
        self.assert_run(before_sub_agent, chat, "running", replies=1)
        self.assert_run(after_sub_agent, chat, "running", replies=4)
        (trace,) = self.traces()
        self.assert_run(trace, chat, "done", replies=5)

    def test_runs_end_although_their_root_spans_never_arrive(self) -> None:
        self.post("/test/begin?mode=without-root")
        working = Chat("Where is my parcel?", ["parcel"])
        crashing = Chat("What have I ordered?", ["orders"])
        self.post("/chat", working)
        self.post("/chat", crashing)
        done, failed = self.traces()
        self.assertTrue(all("parent_span_id" in span for span in done.spans + failed.spans))
        self.assert_run(done, working, "done", replies=2)
        self.assert_run(failed, crashing, "failed", replies=1)

    def test_a_request_without_an_agent_is_marked(self) -> None:
        self.http.get("/health").raise_for_status()
        (trace,) = self.traces()
        expected = {"status": "done", "title": "GET /health", "tokens": None, "gen_ai": False}
        self.assertEqual({key: trace.attributes.get(key) for key in expected}, expected)


class PydanticAi(ServiceTest):
    module = "service_pydantic_ai"
    long_run_steps = 30
    photo_bytes = 3_000_000

    def test_each_way_to_run_an_agent_ends_as_done(self) -> None:
        methods = ["run", "run_stream", "run_stream_events", "iter"]
        for method in methods:
            self.post("/chat", Chat(method, ["parcel"], method=method))
        statuses = {trace.attributes["title"]: trace.attributes["status"] for trace in self.traces()}
        self.assertEqual(statuses, dict.fromkeys(methods, "done"))

    def test_a_run_that_defers_a_call_for_approval_is_done(self) -> None:
        chat = Chat("Can I get a refund?", ["refund"], method="run")
        self.assertEqual(self.post("/chat", chat), ["DeferredToolRequests"])
        (trace,) = self.traces()
        self.assert_run(trace, chat, "done", replies=1)


class LangGraph(ServiceTest):
    module = "service_langgraph"
    long_run_steps = 8
    photo_bytes = 800_000


# Only its subclasses have a service to test.
del ServiceTest
