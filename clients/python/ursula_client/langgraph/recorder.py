"""Runs a graph, and stores the events of each run in a stream of its own while it runs."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import AsyncGenerator, Generator, Mapping, Sequence
from contextlib import aclosing, closing, suppress
from typing import Any, cast

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import BaseCheckpointSaver
from langgraph.pregel import Pregel
from langgraph.types import Command

from .. import runs
from ..aio_stream import AsyncStream
from ..errors import ClosedError, ConflictError, UrsulaError, log
from . import messages
from .events import MODES, Translator
from .threads import text_of
from .values import Json

# How long a run that was stopped waits for the server. The rest is sent in the background.
STOP_SECONDS = 3
Modes = str | Sequence[str] | None


class RecordedGraph:
    """A compiled graph whose runs are recorded as AG-UI events. The four methods take the arguments of those of the graph.

    Args:
        graph: the compiled graph.
        client: the URL of a server or a bucket, or a client.
        prefix: what the names of the streams begin with.
        attributes: more attributes for each stream.
        plain_text: record, although the checkpointer of the graph has a serializer that may encrypt. Events are never encrypted.
    """

    def __init__(
        self,
        graph: Pregel[Any, Any, Any, Any],
        client: runs.Client = "http://127.0.0.1:4437",
        *,
        prefix: str = "langgraph-runs/",
        attributes: Mapping[str, Any] | None = None,
        plain_text: bool = False,
    ) -> None:
        if isinstance(graph.checkpointer, BaseCheckpointSaver) and not (plain_text or messages.is_plain(graph.checkpointer.serde)):
            raise ValueError("the checkpointer may encrypt, but runs are recorded as plain text: pass plain_text=True to accept that")
        self.graph = graph
        self._connection, self._prefix, self._attributes = runs.Connection(client), prefix, dict(attributes or {})

    def stream_name(self, thread_id: object, run_id: object) -> str:
        """The name of the stream of a run."""
        return f"{self._prefix}{runs.segment(text_of(thread_id))}/{runs.segment(text_of(run_id))}"

    def invoke(self, input: Any, config: RunnableConfig | None = None, **options: Any) -> Any:
        run, latest = self._run(input, config, "values", False, options), None
        for latest in self._stream(run, input, config, {"output_keys": self.graph.output_channels, **options}):  # noqa: B007
            pass
        return run.result(latest)

    async def ainvoke(self, input: Any, config: RunnableConfig | None = None, **options: Any) -> Any:
        run, latest = self._run(input, config, "values", False, options), None
        async with aclosing(self._astream(run, input, config, {"output_keys": self.graph.output_channels, **options})) as states:
            async for latest in states:  # noqa: B007
                pass
        return run.result(latest)

    def stream(
        self, input: Any, config: RunnableConfig | None = None, *, stream_mode: Modes = None, subgraphs: bool = False, **options: Any
    ) -> Generator[Any, None, None]:
        return self._stream(self._run(input, config, stream_mode, subgraphs, options), input, config, options)

    def astream(
        self, input: Any, config: RunnableConfig | None = None, *, stream_mode: Modes = None, subgraphs: bool = False, **options: Any
    ) -> AsyncGenerator[Any, None]:
        return self._astream(self._run(input, config, stream_mode, subgraphs, options), input, config, options)

    def _run(self, input: Any, config: RunnableConfig | None, modes: Modes, subgraphs: bool, options: Json) -> Run:
        if options.get("version", "v1") != "v1" or options.keys() & {"stream_mode", "subgraphs"}:
            raise TypeError(
                "a recorded graph has only the output of version v1, and only stream and astream take stream_mode and subgraphs"
            )
        run_id = str((config or {}).get("run_id") or uuid.uuid4())
        configurable = {**(self.graph.config or {}).get("configurable", {}), **(config or {}).get("configurable", {})}
        thread_id = run_id if configurable.get("thread_id") is None else text_of(configurable["thread_id"])
        given = messages.messages_in(input.update if isinstance(input, Command) else input)
        attributes = runs.attributes(messages.FRAMEWORK, self._attributes, text=messages.first_question(given), status="running")
        stream = self._connection.client.stream(self.stream_name(thread_id, run_id), attributes=attributes)
        translator = Translator(thread_id, run_id)
        return Run(stream, attributes, translator, translator.begin(given), modes or self.graph.stream_mode, subgraphs)

    def _stream(self, run: Run, input: Any, config: RunnableConfig | None, options: Json) -> Generator[Any, None, None]:
        call = self._connection.call
        call(run.begin())
        try:
            chunks = self.graph.stream(input, config, stream_mode=run.all_modes, subgraphs=True, **options)
            with closing(cast(Generator[Any, None, None], chunks)) as chunks:
                for chunk in chunks:
                    if events := run.translator.translate(*chunk):
                        call(run.write(events))
                    yield from run.shaped(*chunk)
        except BaseException as error:
            call(run.end_after(error))
            raise
        call(run.end(None))

    async def _astream(self, run: Run, input: Any, config: RunnableConfig | None, options: Json) -> AsyncGenerator[Any, None]:
        call = self._connection.run
        await call(run.begin())
        try:
            chunks = self.graph.astream(input, config, stream_mode=run.all_modes, subgraphs=True, **options)
            async with aclosing(cast(AsyncGenerator[Any, None], chunks)) as chunks:
                async for chunk in chunks:
                    if events := run.translator.translate(*chunk):
                        await call(run.write(events))
                    for shaped in run.shaped(*chunk):
                        yield shaped
        except BaseException as error:
            await call(run.end_after(error))
            raise
        await call(run.end(None))


class Run:
    """The stream of one run, and the output that its caller has asked for. The coroutines run in the event loop of the library."""

    def __init__(
        self, stream: AsyncStream[Json], attributes: Json, translator: Translator, first: list[Json], modes: str | Sequence[str], subgraphs: bool
    ) -> None:
        self.translator, self._attributes = translator, attributes
        self._stream, self._writer, self._first = stream, stream.writer(), first
        self._modes, self._names_mode, self._subgraphs = [modes] if isinstance(modes, str) else [*modes], isinstance(modes, list), subgraphs
        self.all_modes: list[Any] = [*dict.fromkeys([*self._modes, *MODES])]

    def shaped(self, ns: tuple[str, ...], mode: str, data: Any) -> list[Any]:
        """A chunk as the graph would have given it to the caller, or nothing."""
        if mode not in self._modes or (ns and not self._subgraphs):
            return []
        labels = [*([ns] if self._subgraphs else []), *([mode] if self._names_mode else [])]
        return [(*labels, data) if labels else data]

    def result(self, latest: Any) -> Any:
        if not self.translator.interrupts:
            return latest
        return {**(latest if isinstance(latest, dict) else {}), "__interrupt__": self.translator.interrupts}

    async def begin(self) -> None:
        try:
            await self._stream.append_many(self._first, if_match="start")
        except (ConflictError, ClosedError) as error:
            raise error.again(f"the stream {self._stream.name} has an earlier run: each run needs its own run_id") from None
        await runs.label(self._stream, self._attributes)

    async def write(self, events: list[Json]) -> None:
        await self._writer.append_many(events)

    async def end(self, error: BaseException | None) -> None:
        events, status = self.translator.end(error)
        try:
            await self._writer.append_many(events)
            await self._writer.flush()
        except UrsulaError as failure:
            # After an outage, one more request would only double the wait.
            if failure.status is not None and failure.status < 500:
                with suppress(UrsulaError):
                    await self._stream.update_attributes({"status": "failed"})
            raise
        # A reader that sees the end of the stream finds the status.
        await self._stream.update_attributes({"status": status})
        await self._writer.finish()

    async def end_after(self, error: BaseException) -> None:
        """The error of the run is what the caller must see, so a failure to store is logged."""

        async def logged() -> None:
            try:
                await self.end(error)
            except UrsulaError as failure:
                log.error("the end of the run in %s was not stored: %s", self._stream.name, failure)

        ending = asyncio.ensure_future(logged())
        ENDING.add(ending)
        ending.add_done_callback(ENDING.discard)
        await asyncio.wait([ending], timeout=None if isinstance(error, Exception) else STOP_SECONDS)


# An event loop does not keep its tasks alive. Each ends within the client's time of retries.
ENDING: set[asyncio.Future[None]] = set()
