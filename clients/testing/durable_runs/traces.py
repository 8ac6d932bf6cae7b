"""Records a trace of each run with the SDK and the exporter of OpenTelemetry, and checks what the server stores."""

import asyncio
import time
from dataclasses import dataclass

import requests
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.trace import StatusCode, set_span_in_context
from ursula_client import AsyncStream, NotFoundError
from workers.waiting import same, until

from .backend import TRACES_BUCKET, Backend
from .driver import User

SERVICE = "mailer"
CHAT = {
    "gen_ai.operation.name": "chat",
    "gen_ai.request.model": "scripted",
    "gen_ai.usage.input_tokens": 30,
    "gen_ai.usage.output_tokens": 4,
}
TOOL = {"gen_ai.operation.name": "execute_tool"}


@dataclass
class Trace:
    name: str
    span_ids: set[str]
    attributes: dict[str, object]
    """Those that the server must compute."""

    async def check(self, stream: AsyncStream) -> float:
        """Returns the time at which its last read began."""

        async def has_ended() -> bool:
            # The exporter sends a batch only every five seconds.
            await asyncio.sleep(2)
            try:
                attributes = await stream.attributes()
            except NotFoundError:
                return False
            return attributes.data.get("status") in ("done", "failed")

        await until(f"the last span of {self.name}", has_ended)
        attributes = await stream.attributes()
        found = {key: attributes.data.get(key) for key in self.attributes}
        same(f"the attributes of {self.name}", found, self.attributes)
        read_at = time.time()
        # A span can be stored twice.
        same(f"the spans of {self.name}", {event.data["span_id"] async for event in stream.read()}, self.span_ids)
        return read_at


class Recorder:
    def __init__(self, url: str, ca_file: str, backend: Backend) -> None:
        def authorize(request: requests.PreparedRequest) -> requests.PreparedRequest:
            request.headers["Authorization"] = f"Bearer {backend.token('exporter')}"
            return request

        # A token in OTEL_EXPORTER_OTLP_HEADERS would expire.
        session = requests.Session()
        session.auth = authorize
        session.trust_env = False
        endpoint = f"{url}/{TRACES_BUCKET}/__ds/otlp/v1/traces"
        exporter = OTLPSpanExporter(endpoint, certificate_file=ca_file, session=session)
        provider = TracerProvider(resource=Resource({"service.name": SERVICE}))
        provider.add_span_processor(BatchSpanProcessor(exporter))
        self._tracer = provider.get_tracer(__name__)

    async def record(self, user: User) -> Trace:
        """Returns at the end of the run. Its spans end at different times, so most traces arrive in several batches."""
        run = user.run
        agent = {"gen_ai.operation.name": "invoke_agent", "gen_ai.conversation.id": run.name, "user.id": run.plan}
        root = self._tracer.start_span("invoke_agent", attributes=agent)
        parent = set_span_in_context(root)
        with self._tracer.start_span("chat", parent, attributes=CHAT) as chat:
            await user.until_event("asked")
        with self._tracer.start_span("execute_tool", parent, attributes=TOOL) as tool:
            await user.until_event("RUN_FINISHED")
        has_failed = run.events[-1].data.get("status") == "failed"
        if has_failed:
            root.set_status(StatusCode.ERROR, "planned failure")
        root.end()
        expected: dict[str, object] = {
            "status": "failed" if has_failed else "done",
            "error": "planned failure" if has_failed else None,
            "conversation": run.name,
            "user": run.plan,
            "service": SERVICE,
            "model": "scripted",
            "tokens": 34,
        }
        span_ids = {f"{span.get_span_context().span_id:016x}" for span in (root, chat, tool)}
        return Trace(f"traces/{root.get_span_context().trace_id:032x}", span_ids, expected)
