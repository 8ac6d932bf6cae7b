"""The rules that all modules share, from the vectors in clients/testing: ids that are no texts, and attributes."""

from __future__ import annotations

import asyncio
import uuid
from typing import Any
from unittest import mock

from agents import RunConfig, Runner, set_trace_processors
from harness import FrameworkTest
from langgraph_agent import agent, question, texts
from openai_support import agent as openai_agent

from tests.test_vectors import vectors
from ursula_client import AsyncStream, Ursula
from ursula_client.claude import UrsulaSessionStore
from ursula_client.langgraph import RecordedGraph, UrsulaSaver
from ursula_client.openai_agents import UrsulaSession, UrsulaTracingProcessor

run = asyncio.run
RUN_ID = uuid.UUID(int=1)


class Module:
    """One object of a module. `turn` stores a question with a complete answer."""

    framework: str
    has_status = False
    has_turns = True
    """Whether a stream has more than one."""
    own: tuple[str, ...] = ()
    """The attributes that only this module maintains."""

    def __init__(self, client: Ursula, prefix: str, option: dict[str, Any]) -> None:
        self.client, self.options = client, dict[str, Any](prefix=prefix, attributes=option)
        self.open()

    def open(self) -> None:
        raise NotImplementedError

    def name(self, id: Any) -> str:
        raise NotImplementedError

    def turn(self, id: Any, text: str) -> None:
        raise NotImplementedError


class Saver(Module):
    framework = "langgraph"

    def open(self) -> None:
        self.saver = UrsulaSaver(self.client, **self.options)

    def name(self, id: Any) -> str:
        return self.saver.stream_name(id)

    def turn(self, id: Any, text: str) -> None:
        agent(self.saver).invoke(question(text), {"configurable": {"thread_id": id}})


class Recorder(Module):
    framework, has_status, has_turns = "langgraph", True, False
    own = ("run",)

    def open(self) -> None:
        self.graph = RecordedGraph(agent(), self.client, **self.options)

    def name(self, id: Any) -> str:
        return self.graph.stream_name(id, RUN_ID)

    def turn(self, id: Any, text: str) -> None:
        self.graph.invoke(question(text), {"configurable": {"thread_id": id}, "run_id": RUN_ID})


class Session(Module):
    framework = "openai-agents"

    def open(self) -> None:
        self.session = UrsulaSession(self.client, "first", **self.options)

    def name(self, id: Any) -> str:
        return UrsulaSession(self.client, id, **self.options).stream_name

    def turn(self, id: Any, text: str) -> None:
        if id != self.session.session_id:
            self.session.session_id = id
        run(Runner.run(openai_agent(), text, session=self.session))


class Traces(Module):
    framework, has_status, own = "openai-agents", True, ("workflow", "model", "tokens", "run")

    def open(self) -> None:
        self.processor = UrsulaTracingProcessor(self.client, **self.options)

    def name(self, id: Any) -> str:
        return self.processor.stream_name(id)

    def turn(self, id: Any, text: str) -> None:
        set_trace_processors([self.processor])
        try:
            run(Runner.run(openai_agent(), text, run_config=RunConfig(trace_id=id or self.name(id).rpartition("/")[2])))
        finally:
            set_trace_processors([])
        self.processor.force_flush()


class Store(Module):
    framework, has_status, own = "claude-agent-sdk", True, ("summary_python",)

    def open(self) -> None:
        self.store = UrsulaSessionStore(self.client, **self.options)

    def name(self, id: Any) -> str:
        return self.store.stream_name({"project_key": id, "session_id": id})

    def turn(self, id: Any, text: str) -> None:
        answer = {"content": "Fine.", "stop_reason": "end_turn"}
        entries: list[Any] = [{"type": "user", "message": {"content": text}}, {"type": "assistant", "message": answer}]
        for entry in entries:
            run(self.store.append({"project_key": id, "session_id": id}, [entry]))


MODULES = (Saver, Recorder, Session, Traces, Store)


def id_of(case: dict[str, Any]) -> Any:
    value: Any = case.get("value")
    kinds: dict[str, Any] = {"json": lambda _: value, "integer": int, "uuid": uuid.UUID, "opaque": lambda _: object()}
    return kinds.get(case["kind"], lambda _: type("Named", (), {"__str__": lambda _: value})())(value)


class Ids(FrameworkTest):
    def test_an_id_stands_for_its_text(self) -> None:
        for kind in MODULES:
            with self.subTest(kind.__name__):
                module, cases = kind(self.client, prefix := f"{self.name()}/", {}), vectors("run_ids")["accepted"]
                for case in cases:
                    module.turn(id_of(case), case["text"])
                titles = {details.name: details.attributes["title"] for details in self.client.streams(prefix, order="name")}
                self.assertEqual(titles, {module.name(case["text"]): case["text"] for case in cases})

    def test_an_id_without_a_text_is_refused(self) -> None:
        for kind in MODULES:
            for case in vectors("run_ids")["refused"]:
                with self.subTest(kind.__name__, **case):
                    module = kind(self.client, prefix := f"{self.name()}/", {})
                    self.assertRaisesRegex(TypeError, "an id", module.name, id_of(case))
                    # A run needs no thread, and the SDK catches the errors of a processor.
                    if kind in (Saver, Session, Store):
                        self.assertRaisesRegex((TypeError, ValueError), "an id|thread_id", module.turn, id_of(case), "Hello")
                    self.assertEqual([*self.client.list(prefix)], [])

    def test_lists_and_removals_take_the_same_ids(self) -> None:
        saver, store = (kind(self.client, f"{self.name()}/", {}) for kind in (Saver, Store))
        assert isinstance(saver, Saver) and isinstance(store, Store)
        id: Any = 10**300
        for module in (saver, store):
            module.turn(id, "Hello")
        self.assertEqual({found.config["configurable"]["thread_id"] for found in saver.saver.list(None)}, {str(id)})
        self.assertEqual([one["session_id"] for one in run(store.store.list_session_summaries(id))], [str(id)])
        self.assertRaises(TypeError, saver.saver.prune, [id, None], strategy="delete")
        self.assertEqual(texts(agent(saver.saver).get_state({"configurable": {"thread_id": str(id)}}).values), ["Hello", "re: Hello"])
        saver.saver.delete_thread(id)
        run(store.store.delete({"project_key": id, "session_id": id}))
        self.assertEqual(([*saver.saver.list(None)], run(store.store.list_sessions(id))), ([], []))


class Attributes(FrameworkTest):
    def test_every_module_follows_the_rule(self) -> None:
        for kind in MODULES:
            for case in vectors("run_attributes")["cases"]:
                steps = [next(iter(step)) for step in case["steps"]]
                if ("clear" not in steps or kind is Session) and (steps.count("turn") == 1 or kind.has_turns):
                    with self.subTest(case["name"], module=kind.__name__):
                        self.assertEqual(self.play(kind, case), case["expected"])

    def play(self, kind: type[Module], case: dict[str, Any]) -> dict[str, Any]:
        module = kind(self.client, prefix := f"{self.name()}/", case["option"])
        stream = self.client.stream(module.name("first"))
        for ((step, value),) in map(dict.items, case["steps"]):
            if step == "create":
                stream.create(attributes=value)
            elif step == "patch":
                stream.update_attributes(value)
            elif step == "turn":
                module.turn("first", value)
            elif step == "reopen":
                module = kind(self.client, prefix, value)
            else:
                assert isinstance(module, Session)
                run(module.session.clear_session())
        found = stream.attributes().data
        self.assertEqual(found.pop("framework"), kind.framework)
        if kind.has_status:
            self.assertEqual(found.pop("status"), "done")
        return {key: value for key, value in found.items() if key not in kind.own}

    def test_a_rename_between_the_read_and_the_write_lasts(self) -> None:
        read = AsyncStream.attributes

        async def read_and_rename(stream: AsyncStream) -> Any:
            present = await read(stream)
            await stream.update_attributes({"title": "Holiday plans"})
            return present

        for kind in MODULES:
            with self.subTest(kind.__name__):
                module = kind(self.client, f"{self.name()}/", {"user": "ada"})
                (stream := self.client.stream(module.name("first"))).create()
                with mock.patch.object(AsyncStream, "attributes", read_and_rename), self.assertNoLogs("ursula_client"):
                    module.turn("first", "Hello")
                found = stream.attributes().data
                self.assertEqual((found["title"], found["user"]), ("Holiday plans", "ada"))
