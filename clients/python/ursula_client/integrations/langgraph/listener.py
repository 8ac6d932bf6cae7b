"""Observes one run of a graph through its callbacks, and passes on the events. It changes nothing that the graph yields."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any
from uuid import UUID

from langchain_core.messages import BaseMessage
from langgraph.callbacks import GraphCallbackHandler, GraphInterruptEvent
from langgraph.constants import TAG_HIDDEN
from langgraph.pregel._messages import StreamMessagesHandler, graph_namespace

from .events import Translator
from .values import Json

NAMESPACE = "langgraph_checkpoint_ns"


class Listener(StreamMessagesHandler, GraphCallbackHandler):
    """Any thread can call it.

    Its base finds the messages as `stream_mode="messages"` does. With any other handler for tokens, LangGraph would stream its nodes
    instead of invoking them.
    """

    def __init__(self, translator: Translator, write: Callable[[Iterable[Json]], None]) -> None:
        super().__init__(self._found, subgraphs=True)
        self._translator, self._write = translator, write
        self._lock = threading.RLock()
        self._has_ended = False
        self._root: UUID | None = None
        self._root_tasks: set[str] = set()
        self._steps: dict[UUID, str] = {}
        """The namespace of each running task."""
        self._foreign: set[UUID] = set()
        self._without_id: dict[int, BaseMessage] = {}
        """The messages that had no id when they were found, by their address."""
        self._held: list[Callable[[], Iterable[Json]]] = []
        """A message without an id, and what follows it. LangGraph assigns the id right after the callbacks of a task."""

    def release(self) -> None:
        """Passes on what was held back."""
        with self._lock:
            held, self._held = self._held, []
            for events in held:
                self._write(events())

    def end(self, error: BaseException | None) -> Json:
        """Passes on the last events, and returns the attributes of the run. A task that outlives the run is ignored."""
        with self._lock:
            self.release()
            self._has_ended = True
            events, attributes = self._translator.end(error)
            self._write(events)
            return attributes

    # Callbacks

    def on_chain_start(self, serialized: Any, inputs: Any, *, run_id: UUID, **details: Any) -> None:
        metadata = details.get("metadata") or {}
        ns = metadata.get(NAMESPACE, "")
        with self._lock:
            if self._root is None:
                self._root = run_id
                return
            if details.get("parent_run_id") == self._root:
                self._root_tasks.add(ns.partition("|")[0])
            if self._is_foreign(ns, details.get("parent_run_id")):
                self._foreign.add(run_id)
                return
            super().on_chain_start(serialized, inputs, run_id=run_id, **details)
            is_task = ns and details.get("name") == metadata.get("langgraph_node") and TAG_HIDDEN not in (details.get("tags") or ())
            # A runnable in a node can have the name of the node.
            if is_task and ns not in self._steps.values():
                self._steps[run_id] = ns
                self.release()
                self._pass(partial(self._translator.step_began, ns, graph_namespace(metadata), details["name"]))

    def on_chain_end(self, response: Any, *, run_id: UUID, **details: Any) -> None:  # type: ignore[override]
        with self._lock:
            if run_id in self._steps:
                self.release()
            super().on_chain_end(response, run_id=run_id, **details)
            self._left(run_id)

    def on_chain_error(self, error: BaseException, *, run_id: UUID, **details: Any) -> None:
        with self._lock:
            super().on_chain_error(error, run_id=run_id, **details)
            self._left(run_id)

    def on_chat_model_start(self, serialized: Any, messages: Any, *, metadata: dict[str, Any] | None = None, **details: Any) -> None:
        if metadata and NAMESPACE in metadata and not self._is_foreign(metadata[NAMESPACE], details.get("parent_run_id")):
            # The base adds to the metadata, which other handlers see.
            super().on_chat_model_start(serialized, messages, metadata=dict(metadata), **details)

    def on_interrupt(self, event: GraphInterruptEvent) -> None:
        if event.run_id == self._root:
            self._translator.interrupts = [*event.interrupts]

    def _is_foreign(self, ns: str, parent: UUID | None) -> bool:
        """Whether this is part of a graph that a node runs with a thread of its own, which begins a new namespace."""
        first = ns.partition("|")[0]
        return parent in self._foreign or (":" in first and first not in self._root_tasks)

    def _left(self, run_id: UUID) -> None:
        self._foreign.discard(run_id)
        if (ns := self._steps.pop(run_id, None)) is not None:
            self._pass(partial(self._translator.step_ended, ns))

    def _emit(self, meta: Any, message: BaseMessage, *, dedupe: bool = False) -> None:
        """The base would give the message an id, which the caller of the graph would see."""
        with self._lock:
            if id(message) in self._without_id:
                return
            if message.id is not None:
                super()._emit(meta, message, dedupe=dedupe)
            elif not self._has_ended:
                self._without_id[id(message)] = message
                self._held.append(partial(self._named_later, message, meta[1][NAMESPACE]))

    def _named_later(self, message: BaseMessage, ns: str) -> Iterable[Json]:
        if message.id is not None:
            self.seen.add(message.id)
        return self._translator.message(message, ns)

    def _found(self, chunk: Any) -> None:
        _, _, (message, metadata) = chunk
        self._pass(partial(self._translator.message, message, metadata[NAMESPACE]))

    def _pass(self, events: Callable[[], Iterable[Json]]) -> None:
        if self._held:
            self._held.append(events)
        elif not self._has_ended:
            self._write(events())
