"""A compiled graph that stores the events of each run in a stream of its own while it runs."""

from __future__ import annotations

import asyncio
import copy
import functools
import uuid
from collections.abc import AsyncGenerator, Generator, Mapping
from concurrent.futures import wait
from contextlib import aclosing, closing
from typing import Any, cast

from langchain_core.callbacks import BaseCallbackManager
from langchain_core.runnables import RunnableConfig, ensure_config
from langgraph.checkpoint.base import BaseCheckpointSaver
from langgraph.pregel import Pregel
from langgraph.types import Command

from .. import runs
from . import messages
from .events import Translator
from .history import digest
from .listener import Listener
from .run import CHECKPOINT_RUN, DEFAULT_PREFIX, Run
from .saver import UrsulaSaver
from .threads import text_of


class RecordedGraph(Pregel[Any, Any, Any, Any]):
    """A compiled graph whose runs are recorded as AG-UI events. It has the type, the fields and the methods of that graph.

    Args:
        graph: the compiled graph.
        client: the URL of a server or a bucket, or a client.
        prefix: what the names of the streams begin with.
        attributes: more attributes for each stream that lacks them.
        plain_text: record, although the checkpointer of the graph has a serializer that may encrypt. Events are never encrypted.
    """

    def __init__(
        self,
        graph: Pregel[Any, Any, Any, Any],
        client: runs.Client = "http://127.0.0.1:4437",
        *,
        prefix: str = DEFAULT_PREFIX,
        attributes: Mapping[str, Any] | None = None,
        plain_text: bool = False,
    ) -> None:
        if not isinstance(graph, Pregel):
            raise TypeError(f"expected a compiled graph, not {type(graph).__name__}")
        self.graph, self._is_plain_allowed = graph, plain_text
        self._connection, self._prefix, self._attributes = runs.Connection(client), prefix, dict(attributes or {})
        self._check_serializer()
        self.__class__ = view_of(type(self), type(graph), frozenset(vars(graph).keys() - vars(self).keys()))

    def stream_name(self, thread_id: object, run_id: object) -> str:
        """The name of the stream of a run."""
        return f"{self._prefix}{runs.segment(text_of(thread_id))}/{runs.segment(text_of(run_id))}"

    def copy(self, update: dict[str, Any] | None = None) -> RecordedGraph:
        """A copy is recorded too, such as the result of `with_config`."""
        other = copy.copy(self)
        other.graph = self.graph.copy(update)
        return other

    # Every method that runs a graph calls one of these two.

    def stream(self, input: Any, config: RunnableConfig | None = None, **options: Any) -> Generator[Any, None, None]:
        run, given = self._run(input, config)
        run.open(given)
        try:
            self._connection.call(run.begun())
            chunks = self.graph.stream(input, with_listener(config, run.listener), **options)
            with closing(cast(Generator[Any, None, None], chunks)) as chunks:
                for chunk in chunks:
                    while room := run.keep_up():
                        wait([room])
                    yield chunk
        except BaseException as error:
            run.end(error)
            raise
        run.end(None)

    async def astream(self, input: Any, config: RunnableConfig | None = None, **options: Any) -> AsyncGenerator[Any, None]:
        run, given = self._run(input, config)
        run.open(given)
        try:
            await self._connection.run(run.begun())
            chunks = self.graph.astream(input, with_listener(config, run.listener), **options)
            async with aclosing(cast(AsyncGenerator[Any, None], chunks)) as chunks:
                async for chunk in chunks:
                    while room := run.keep_up():
                        # To cancel the future would withdraw an event.
                        await asyncio.shield(run.outbox.wait(room))
                    yield chunk
        except BaseException as error:
            await run.end_async(error)
            raise
        await run.end_async(None)

    def _run(self, input: Any, config: RunnableConfig | None) -> tuple[Run, list[Any]]:
        """A new run, and the messages in its input."""
        self._check_serializer()
        run_id = str((config or {}).get("run_id") or uuid.uuid4())
        # As in LangGraph, the call comes first, then the graph, and then the node of another graph in which it runs.
        sources: list[Any] = [config or {}, self.graph.config or {}, ensure_config()]
        ids = (place.get("thread_id") for source in sources for place in (source, source.get("configurable") or {}))
        thread_id = text_of(next((id for id in ids if id is not None), run_id))
        given = messages.messages_in(input.update if isinstance(input, Command) else input)
        saver = self.graph.checkpointer

        own: dict[str, Any] = {"run": runs.segment(run_id)}
        if isinstance(saver, UrsulaSaver):
            own["parent"] = saver.stream_name(thread_id)
            named = ((source.get(part) or {}).get("run_id") for source in sources for part in ("metadata", "configurable"))
            own[CHECKPOINT_RUN] = next((digest(str(id)) for id in named if id is not None), None)
        attributes = runs.attributes(messages.FRAMEWORK, own | self._attributes, text=messages.first_question(given), status="running")

        run = Run(self._connection, self._prefix, self.stream_name(thread_id, run_id), attributes, Translator(thread_id, run_id))
        if isinstance(saver, UrsulaSaver):
            saver._recorded[own["parent"]] = run
        return run, given

    def _check_serializer(self) -> None:
        saver = self.graph.checkpointer
        if isinstance(saver, BaseCheckpointSaver) and not (self._is_plain_allowed or messages.is_plain(saver.serde)):
            raise ValueError("the checkpointer may encrypt, but runs are recorded as plain text: pass plain_text=True to accept that")


@functools.lru_cache(maxsize=64)
def view_of(recorded: type[RecordedGraph], kind: type[Any], fields: frozenset[str]) -> type[RecordedGraph]:
    """A subclass of both classes, whose fields are those of the object in `graph`."""

    def forwarded(name: str) -> property:
        return property(lambda self: getattr(self.graph, name), lambda self, value: setattr(self.graph, name, value))

    bases = (kind,) if issubclass(kind, recorded) else (recorded,) if issubclass(recorded, kind) else (recorded, kind)
    return type(recorded.__name__, bases, {name: forwarded(name) for name in fields - vars(RecordedGraph).keys()})


def with_listener(config: RunnableConfig | None, listener: Listener) -> RunnableConfig:
    """The listener comes last, because LangChain shows the chunks of a runnable only to the first handler that streams."""
    callbacks = (config or {}).get("callbacks")
    if isinstance(callbacks, BaseCallbackManager):
        callbacks = callbacks.copy()
        callbacks.add_handler(listener)
    else:
        callbacks = [*(callbacks or ()), listener]
    return {**(config or {}), "callbacks": callbacks}
