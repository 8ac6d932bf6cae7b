"""The checkpointer under real graphs: crashes, other processes, faults, LangGraph's features, and what is stored and read."""

from __future__ import annotations

import asyncio
import json
import re
import secrets
from base64 import b64decode
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Annotated, Any, TypedDict
from unittest import mock

from harness import PATIENCE_SECONDS, ROOT, FrameworkTest, data_of, eventually, in_background, refusal
from langchain_core.messages import AIMessage, RemoveMessage
from langgraph.channels import DeltaChannel
from langgraph.checkpoint.base.id import uuid6
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.checkpoint.serde.encrypted import EncryptedSerializer
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer
from langgraph.checkpoint.sqlite import SqliteSaver
from langgraph.graph import START, MessagesState, StateGraph, add_messages
from langgraph.types import Command, Send
from langgraph_agent import Graph, agent, filler, nested, question, texts, thread

from ursula_client import AsyncUrsula, TrimmedError, UrsulaError
from ursula_client.integrations.langgraph.records import Records
from ursula_client.langgraph import UrsulaSaver


def add_batches(messages: Any, writes: Sequence[Any]) -> Any:
    for write in writes:
        messages = add_messages(messages, write)
    return messages


class DeltaState(TypedDict):
    messages: Annotated[list[Any], DeltaChannel(add_batches, snapshot_frequency=5)]


class Cipher:
    """Like a real cipher, it never gives the same bytes twice."""

    def encrypt(self, plaintext: bytes) -> tuple[str, bytes]:
        pad = secrets.token_bytes(len(plaintext))
        return "pad", pad + bytes(a ^ b for a, b in zip(pad, plaintext, strict=True))

    def decrypt(self, ciphername: str, ciphertext: bytes) -> bytes:
        return bytes(a ^ b for a, b in zip(ciphertext[: len(ciphertext) // 2], ciphertext[len(ciphertext) // 2 :], strict=True))


class Opaque:
    """A serializer that encrypts, and does not look like it."""

    def dumps_typed(self, obj: Any) -> tuple[str, bytes]:
        return EncryptedSerializer(Cipher()).dumps_typed(obj)

    def loads_typed(self, data: tuple[str, bytes]) -> Any:
        return EncryptedSerializer(Cipher()).loads_typed(data)


def answered(*questions: str) -> list[str]:
    return [text for asked in questions for text in (asked, f"re: {asked}")]


class SaverTest(FrameworkTest):
    def setUp(self) -> None:
        super().setUp()
        self.prefix = f"{self.name()}/"

    def saver(self, url: str | None = None, **options: Any) -> UrsulaSaver:
        """A new one shares no memory with others, like that of another process."""
        return UrsulaSaver(url or self.server.url, prefix=self.prefix, **options)

    def ask(self, graph: Graph, *questions: str, id: str = "t", **options: Any) -> list[str]:
        return [texts(graph.invoke(question(asked), thread(id), **options)) for asked in questions][-1]

    def stored_bytes(self, id: str = "t") -> int:
        (details,) = self.client.streams(self.prefix + id, order="name")
        return details.bytes + sum(snapshot.bytes for snapshot in self.client.stream(details.name).snapshots())

    def test_turns_are_listed_and_readable_in_the_console(self) -> None:
        graph = agent(self.saver(attributes={"user": "ann"}))
        self.assertEqual(self.ask(graph, "hello\nthere", "look up owl")[2:], ["look up owl", "", "OWL", "re: OWL"])
        name = self.prefix + "t"
        self.assertEqual(self.client.stream(name).attributes().data, {"title": "hello there", "user": "ann", "framework": "langgraph"})
        expected = [("user", "hello\nthere"), ("assistant", "re: hello\nthere"), ("user", "look up owl")]
        expected += [("look_up", '{"word": "owl"}'), ("assistant", "re: OWL")]
        for _ in range(2):
            self.assertEqual([(turn["title"], turn["text"]) for turn in self.conversation(name)], expected)
            self.saver().prune(["t"])

    def test_a_killed_agent_resumes_in_a_new_process(self) -> None:
        id = self.name()
        first = self.child("langgraph_agent.py", self.server.url, id, "hi", "look up owl", env={"STUCK_AT": "owl"})
        second = self.child("langgraph_agent.py", self.server.url, id, "")
        first.send()
        first.wait_for("stuck")
        first.kill()
        second.send()
        self.assertEqual(json.loads(second.finish()[-1]), [*answered("hi"), "look up owl", "", "OWL", "re: OWL"])

    def test_two_processes_keep_every_checkpoint_intact(self) -> None:
        id, questions = self.name(), [[filler(10 * side + turn) for turn in range(6)] for side in range(2)]
        children = [self.child("langgraph_agent.py", self.server.url, id, *asked) for asked in questions]
        for child in children:
            child.wait_for("ready")
        for child in children:
            child.send()
        results = [json.loads(line) for child in children for line in child.finish()]
        stored = [texts(found.checkpoint["channel_values"]) for found in UrsulaSaver(self.server.url).list(thread(id))]
        self.assertEqual((len(results), len(stored)), (12, 36))
        self.assertEqual([result for result in results if result not in stored], [])

    def test_a_cleared_thread_continues_in_every_process(self) -> None:
        ours, theirs = self.saver(), self.saver()
        self.ask(agent(ours), filler(1))
        ours.copy_thread("t", "copy")
        theirs.delete_thread("t")
        self.assertEqual(self.ask(agent(ours), "again"), answered("again"))
        self.assertEqual(self.client.stream(self.prefix + "t").attributes().data["title"], "again")
        self.assertEqual(self.ask(agent(theirs), "more", id="copy"), answered(filler(1), "more"))

    def test_a_delta_is_not_stored_after_its_base_was_deleted(self) -> None:
        ours = self.saver()
        self.ask(agent(ours), filler(1))
        latest = ours.get_tuple(thread())
        assert latest
        self.saver().delete_thread("t")
        ours.put(latest.config, {**latest.checkpoint, "id": str(uuid6())}, {"step": 2}, {"messages": 9})
        self.assertEqual(texts(agent(self.saver()).get_state(thread()).values), answered(filler(1)))

    def test_survives_a_restart_of_the_server(self) -> None:
        url, restart = self.restartable_server()
        graph = agent(self.saver(url))
        self.ask(graph, filler(1))
        restart()
        self.ask(graph, "two")
        self.assertEqual(self.ask(agent(self.saver(url)), "three"), answered(filler(1), "two", "three"))

    def test_a_lost_answer_repeats_nothing_and_a_refusal_reaches_the_caller(self) -> None:
        proxy = self.proxy()
        graph = agent(self.saver(proxy.url))
        self.ask(graph, "one")
        proxy.script({"method": "POST", "fault": "drop-after", "times": 2})
        self.ask(graph, "two")
        records = [inner for record in data_of(self.client.stream(self.prefix + "t").read()) for inner in record.get("records", [record])]
        self.assertEqual(sorted(record["type"] for record in records), ["checkpoint"] * 6 + ["writes"] * 4)
        proxy.script({"method": "POST", **refusal(403, "forbidden"), "times": 100})
        self.assertRaisesRegex(UrsulaError, "forbidden", self.ask, graph, "three")
        with self.assertRaisesRegex(UrsulaError, "forbidden"):
            asyncio.run(graph.ainvoke(question("three"), thread()))
        proxy.script()
        self.assertEqual(self.ask(graph, "four"), answered("one", "two", "four"))

    def test_writes_share_the_append_of_their_checkpoint_and_its_failure(self) -> None:
        proxy = self.proxy()
        saver = self.saver(proxy.url)
        checkpoint: Any = {"id": "1", "channel_versions": {}, "channel_values": {}}
        first = saver.put(thread(), checkpoint, {}, {})
        waiting = saver._threads.get(self.prefix + "t").group._waiting

        def step() -> Callable[[], None]:
            written = in_background(lambda: saver.put_writes(first, [("x", 1)], "task"))
            eventually(lambda: waiting)
            with suppress(UrsulaError):
                saver.put(first, checkpoint | {"id": "2"}, {}, {})
            return written

        with mock.patch("ursula_client.integrations.langgraph.saver.LINGER_SECONDS", PATIENCE_SECONDS):
            proxy.script({"method": "POST", **refusal(403, "forbidden")})
            self.assertRaisesRegex(UrsulaError, "forbidden", step())
            step()()
        self.assertEqual([record["type"] for record in data_of(self.client.stream(self.prefix + "t").read())], ["checkpoint", "batch"])
        self.assertEqual([found.pending_writes for found in self.saver().list(thread())], [[], [("task", "x", 1)]])

    def test_does_not_block_the_event_loop(self) -> None:
        async def work(url: str) -> Any:
            saver = UrsulaSaver(AsyncUrsula(url), prefix=self.prefix)
            await agent(saver).ainvoke(question("one"), thread())
            await saver.aprune(["t"])
            return [texts(state.values) async for state in agent(saver).aget_state_history(thread())]

        self.assertEqual(self.assert_loop_turns(work), [answered("one")])

    def test_an_interrupt_in_a_subgraph_resumes_after_a_prune(self) -> None:
        self.assertIn("__interrupt__", nested(self.saver()).invoke(question("look up a secret"), thread()))
        self.saver().prune(["t"])
        self.assertEqual(texts(nested(self.saver()).invoke(Command(resume="yes"), thread()))[-2:], ["yes", "re: yes"])

    def test_edits_removals_and_time_travel_leave_earlier_checkpoints_alone(self) -> None:
        graph, (a, b, c) = agent(self.saver()), map(filler, range(3))
        self.ask(graph, a, b)
        before = graph.get_state(thread())
        messages = before.values["messages"]
        graph.update_state(thread(), {"messages": [RemoveMessage(messages[0].id), AIMessage("edited", id=messages[1].id)]})
        self.assertEqual(self.ask(agent(self.saver()), c), ["edited", *answered(b, c)])
        self.assertEqual(texts(agent(self.saver()).invoke(question(c), before.config)), answered(a, b, c))

    def test_a_delta_channel_survives_snapshots_and_pruning(self) -> None:
        questions = [f"q{turn}" for turn in range(7)]
        with mock.patch("ursula_client.integrations.langgraph.thread.SNAPSHOT_AFTER_BYTES", 0):
            for turn, asked in enumerate(questions):
                result = self.ask(agent(self.saver(), DeltaState), asked, durability="exit" if turn in (0, 4) else "async")
                self.assertEqual(result, answered(*questions[: turn + 1]))
                if turn % 2:
                    self.saver().prune(["t"])
                    self.assertEqual(len([*self.saver().list(thread())]), 1)

    def test_bytes_grow_linearly_and_a_prune_frees_them(self) -> None:
        def fan_out(state: MessagesState) -> list[Send]:
            return [Send("echo", state), Send("echo", state)]

        builder = StateGraph(MessagesState).add_node("echo", lambda state: state).add_conditional_edges(START, fan_out)
        graphs = {"flat": agent(self.saver()), "nested": nested(self.saver()), "sends": builder.compile(checkpointer=self.saver())}
        for id, graph in graphs.items():
            with self.subTest(id):
                # One long message makes every copy of the conversation stand out.
                self.ask(graph, secrets.token_hex(100_000), "settle", id=id)
                before = sum(details.bytes for details in self.client.streams(self.prefix + id, order="name"))
                result = self.ask(graph, filler(1), filler(2), id=id, durability="sync")
                self.assertLess(sum(details.bytes for details in self.client.streams(self.prefix + id, order="name")) - before, 80_000)
                graph.update_state(
                    thread(id), {"messages": [RemoveMessage(m.id) for m in graph.get_state(thread(id)).values["messages"][:2]]}
                )
                self.saver().prune([id])
                # The latest checkpoint of each subgraph stays, with the long question and its answer.
                self.assertLess(self.stored_bytes(id), 600_000 if id == "nested" else 60_000)
                self.assertEqual(texts(graph.get_state(thread(id)).values), result[2:])

    def test_a_process_reads_what_is_new_and_begins_at_a_snapshot(self) -> None:
        with mock.patch("ursula_client.integrations.langgraph.thread.SNAPSHOT_AFTER_BYTES", 4000):
            warm = self.saver()
            self.ask(nested(warm), *"abcdef")
        self.assertGreater(len(data_of(self.client.stream(self.prefix + "t").read())), 30)
        for saver, records_max in ((warm, 0), (self.saver(), 10)):
            with mock.patch.object(Records, "_apply", autospec=True, side_effect=Records._apply) as applied:
                self.assertEqual(texts(nested(saver).get_state(thread()).values), answered(*"abcdef"))
                self.assertIsNone(saver.get_tuple({"configurable": {"thread_id": "t", "checkpoint_ns": "inner:new"}}))
            self.assertLessEqual(applied.call_count, records_max)

    def test_the_cache_keeps_its_limit(self) -> None:
        saver = self.saver(cache_bytes=30_000)
        for id in "aaaabcd":
            self.ask(agent(saver), filler(1), id=id)
            self.assertLessEqual(saver._threads.cached_bytes, 30_000)

    def test_an_encrypting_serializer_leaves_no_plain_text(self) -> None:
        for id, serde in (("known", EncryptedSerializer(Cipher())), ("opaque", Opaque())):
            self.ask(agent(self.saver(serde=serde)), "classified " + filler(1), "classified too", id=id)
            self.saver(serde=serde).copy_thread(id, "copy-" + id)
            self.saver(serde=serde).prune(["copy-" + id])
            for name in (id, "copy-" + id):
                stream = self.client.stream(self.prefix + name)
                stored = json.dumps([data_of(stream.read()), stream.attributes().data])
                decoded = b"".join(
                    b64decode(text) for text in stored.split('"') if len(text) > 40 and len(text) % 4 == 0 and "~" not in text
                )
                self.assertNotIn(b"classified", stored.encode() + decoded)
                self.assertEqual(self.ask(agent(self.saver(serde=serde)), "x", id=name)[2], "classified too")
        self.assertIn('"base"', json.dumps(data_of(self.client.stream(self.prefix + "known").read())))
        self.assertRaises((ValueError, NotImplementedError), self.saver(serde=JsonPlusSerializer()).get_tuple, thread("known"))

    def test_a_fork_is_a_thread_and_a_trim_is_reported(self) -> None:
        graph, stream = agent(self.saver()), self.client.stream(self.prefix + "t")
        self.ask(graph, filler(1))
        middle = stream.info().tail
        self.ask(graph, filler(2))
        stream.fork(self.prefix + "fork", middle).append({"note": "of another program"})
        self.assertEqual(self.ask(graph, "other", id="fork"), answered(filler(1), "other"))
        stream.trim(middle)
        self.assertRaisesRegex(TrimmedError, "only prune", self.saver().get_tuple, thread())

    def test_a_fully_trimmed_thread_is_reported_until_it_is_deleted(self) -> None:
        saver, stream = self.saver(), self.client.stream(self.prefix + "t")
        self.ask(agent(saver), "one")
        stream.trim("now")
        self.assertRaises(TrimmedError, self.saver().get_tuple, thread())
        self.assertRaises(TrimmedError, self.saver().copy_thread, "t", "copy")
        self.assertRaises(TrimmedError, self.ask, agent(saver), "two")
        saver.delete_thread("t")
        # An empty stream is no trimmed one, also if its name was used before.
        stream.create()
        self.assertEqual(self.ask(agent(saver), "three"), answered("three"))

    def test_the_title_goes_with_the_run_that_has_asked(self) -> None:
        saver, stream = self.saver(), self.client.stream(self.prefix + "t")
        for asked in ("secret", "later"):
            agent(saver).invoke(question(asked), {**thread(), "metadata": {"run_id": asked}})
        saver.delete_for_runs(["later"])
        self.assertEqual(stream.attributes().data["title"], "secret")
        saver.delete_for_runs(["secret"])
        self.assertEqual(stream.attributes().data, {"framework": "langgraph"})
        self.ask(agent(saver), "new", durability="exit")
        self.assertEqual(stream.attributes().data["title"], "new")
        stream.update_attributes({"title": "renamed"})
        agent(saver).invoke(question("last"), {**thread(), "metadata": {"run_id": "last"}})
        saver.delete_for_runs(["last"])
        self.assertEqual(stream.attributes().data["title"], "renamed")

    def test_any_id_is_a_thread_of_its_own(self) -> None:
        ids = ["a/b", "..", "state", "ü %", "x" * 300, "x" * 301]
        for id in ids:
            self.ask(agent(self.saver()), id, id=id, durability="exit")
        found = {each.config["configurable"]["thread_id"]: texts(each.checkpoint["channel_values"]) for each in self.saver().list(None)}
        self.assertEqual(found, {id: answered(id) for id in ids})

    def test_the_guide_moves_threads_of_other_savers_which_then_continue(self) -> None:
        guide: dict[str, Any] = {}
        exec(re.findall(r"(?ms)^def move.*?^$", (ROOT / "docs/guides/langgraph.md").read_text(encoding="utf-8"))[0], guide)
        with SqliteSaver.from_conn_string(":memory:") as sqlite:
            for kind, old in (("memory", InMemorySaver()), ("sqlite", sqlite)):
                waiting, deltas = f"{kind}-waiting", f"{kind}-deltas"
                self.ask(nested(old), "one", "look up a secret", id=waiting)
                self.ask(agent(old, DeltaState), *"abc", id=deltas)
                for id in (waiting, deltas) * 2:
                    guide["move"](old, self.saver(), id)
                    self.assertEqual(
                        *({found.config["configurable"]["checkpoint_id"] for found in s.list(thread(id))} for s in (old, self.saver()))
                    )
                self.assertEqual(texts(nested(self.saver()).invoke(Command(resume="yes"), thread(waiting)))[-2:], ["yes", "re: yes"])
                self.assertEqual(self.ask(agent(self.saver(), DeltaState), "d", "e", id=deltas), answered(*"abcde"))
                guide["move"](self.saver(), back := InMemorySaver(), deltas)
                self.assertEqual(self.ask(agent(back, DeltaState), "f", id=deltas), answered(*"abcdef"))

    def test_a_value_can_exceed_an_append(self) -> None:
        checkpoint: Any = {"id": "1", "channel_versions": {"file": 1}, "channel_values": {"file": secrets.token_bytes(13 << 20)}}
        self.saver().put(thread(), checkpoint, {}, {"file": 1})
        self.assertTrue(self.saver().get(thread()) == checkpoint)

    def test_refuses_arguments_that_would_remove_the_wrong_thing(self) -> None:
        self.assertRaises(TypeError, self.saver().prune, "thread")
        self.assertRaises(ValueError, self.saver().prune, ["t"], strategy="keep_last")
