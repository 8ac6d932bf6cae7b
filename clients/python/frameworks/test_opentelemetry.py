"""The real exporters of OpenTelemetry and Pydantic AI, which send to the server without any module of ours."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Any

from harness import FrameworkTest, data_of, eventually, in_background
from opentelemetry.exporter.otlp.proto.http import Compression
from opentelemetry.exporter.otlp.proto.http._log_exporter import OTLPLogExporter
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk._logs import LoggerProvider
from opentelemetry.sdk._logs.export import SimpleLogRecordProcessor
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExportResult


class Exporter(OTLPSpanExporter):
    """Remembers the ids of the spans that the server has acknowledged."""

    def __init__(self, endpoint: str) -> None:
        super().__init__(endpoint=f"{endpoint}/v1/traces", compression=Compression.Gzip, timeout=600)
        self.acknowledged: set[str] = set()

    def export(self, spans: Sequence[ReadableSpan]) -> SpanExportResult:
        if (result := super().export(spans)) is SpanExportResult.SUCCESS:
            self.acknowledged |= {f"{span.context.span_id:016x}" for span in spans if span.context}
        return result


class OpenTelemetry(FrameworkTest):
    def provider(self, exporter: Exporter) -> TracerProvider:
        provider = TracerProvider(shutdown_on_exit=False)
        provider.add_span_processor(BatchSpanProcessor(exporter, max_queue_size=10_000, max_export_batch_size=20, schedule_delay_millis=5))
        self.addCleanup(provider.shutdown)
        return provider

    def test_the_guide_records_a_run_that_the_console_shows_once(self) -> None:
        server = self.run_guide("opentelemetry.md")
        client = self.connect(server.url)
        (run,) = client.streams("traces/", where={"/service": "support", "/conversation": "chat-ada"})
        (name,) = client.list("traces/")
        self.assertEqual((run.name, run.attributes["model"]), (name, "test"))
        shown = [(turn["title"], turn.get("result") or turn["text"]) for turn in self.conversation(name, server.url)]
        self.assertEqual(shown, [("user", "Where is my parcel?"), ("parcel", "in Vienna"), ("assistant", '{"parcel":"in Vienna"}')])
        self.assertEqual(client.erase(within="traces/", where={"/user": "ada"}).streams, 1)

    def test_spans_logs_and_metrics_are_accepted(self) -> None:
        endpoint = f"{self.server.url}/default/__ds/otlp/{(folder := self.name())}"
        provider, logs = self.provider(Exporter(endpoint)), LoggerProvider(shutdown_on_exit=False)
        logs.add_log_record_processor(SimpleLogRecordProcessor(OTLPLogExporter(endpoint=f"{endpoint}/v1/logs")))
        reader = PeriodicExportingMetricReader(OTLPMetricExporter(endpoint=f"{endpoint}/v1/metrics"))
        attributes: dict[str, Any] = {"large": 2**63 - 1, "half": 0.5, "list": ["ä", "\n"], "session.id": "chat"}
        with self.assertNoLogs("opentelemetry", logging.WARNING):
            with self.assertRaises(KeyError), provider.get_tracer("test").start_as_current_span("run", attributes=attributes):
                logs.get_logger("test").emit(body={"nested": [1, {"deep": True}]})
                raise KeyError("seat")
            logs.get_logger("test").emit(body="outside", attributes={"session.id": "chat"})
            (meters := MeterProvider([reader], shutdown_on_exit=False)).get_meter("test").create_counter("calls").add(1)
            for one in (provider, logs, meters):
                one.shutdown()
        (run,) = self.client.streams(folder, where={"/status": "failed"})
        log, span = data_of(self.client.stream(run.name).read())
        self.assertEqual((log["body"], log["span_id"], span["attributes"]), ({"nested": [1, {"deep": True}]}, span["span_id"], attributes))
        self.assertEqual([run.attributes[key] for key in ("title", "error", "conversation")], ["run", "KeyError: 'seat'", "chat"])
        self.assertIs(run.attributes["gen_ai"], False)
        self.assertEqual([log["body"] for log in data_of(self.client.stream(f"{folder}/logs/conversation-chat").read())], ["outside"])

    def test_no_span_is_missing_after_a_kill_of_the_server(self) -> None:
        url, restart = self.restartable_server()
        provider = self.provider(exporter := Exporter(f"{url}/default/__ds/otlp"))
        tracer, runs, last = provider.get_tracer("test"), 0, 100_000

        def work() -> None:
            nonlocal runs
            while runs < last:
                with tracer.start_as_current_span("run"):
                    for step in range(6):
                        tracer.start_span("step", attributes={"step": step}).end()
                runs += 1
                eventually(lambda: len(exporter.acknowledged) > 7 * runs - 200)  # noqa: B023

        logging.disable(logging.WARNING)
        self.addCleanup(logging.disable, logging.NOTSET)
        finish = in_background(work)
        eventually(lambda: len(exporter.acknowledged) >= 100)
        restart()
        last = runs + 50
        finish()
        eventually(lambda: len(exporter.acknowledged) == 7 * runs)
        client = self.connect(url)
        self.assertEqual({match.data["span_id"] for match in client.search("traces/", where={"/type": "span"})}, exporter.acknowledged)
        self.assertEqual([run.attributes["status"] for run in client.streams("traces/", order="name")], ["done"] * runs)
