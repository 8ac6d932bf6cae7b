"""The session for the OpenAI Agents SDK, with the real runner and a real server."""

from __future__ import annotations

import asyncio
import copy
import itertools
import json
import random
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

from agents import Agent, OpenAIResponsesCompactionSession, Runner, TResponseInputItem
from agents.memory import Session
from agents.testing import ScriptedModel, assistant_message
from harness import PATIENCE_SECONDS, FrameworkTest, eventually, refusal, seeds
from openai_support import agent, texts, user

from ursula_client import AsyncStream, AsyncUrsula, NotFoundError, TrimmedError, UrsulaError
from ursula_client.integrations import parts, runs
from ursula_client.integrations.openai_agents import history
from ursula_client.openai_agents import UrsulaSession

run = asyncio.run
LARGE = ["x" * 60, "y" * 60]


def say(session: Session, text: str) -> Any:
    """Each turn has an event loop of its own."""
    return run(Runner.run(agent(), text, session=session)).final_output


class SessionTest(FrameworkTest):
    def setUp(self) -> None:
        super().setUp()
        self.prefix = self.name() + "/"
        self.chat = self.client.stream(self.prefix + "chat")

    def session(self, client: runs.Client | None = None, id: str = "chat", **options: Any) -> UrsulaSession:
        return UrsulaSession(client or self.client, id, prefix=self.prefix, **options)

    def stored(self, id: str = "chat") -> list[str]:
        return texts(run(self.session(id=id).get_items()))


class Conversations(SessionTest):
    def test_turns_see_the_history_and_appear_in_the_console(self) -> None:
        session = self.session(attributes={"user": "ada"})
        self.assertEqual([say(session, text) for text in ("Hello\nthere", "use weather")], ["seen 1", "seen 2"])
        self.assertEqual(self.stored(), ["Hello\nthere", "seen 1", "use weather", "weather", "sunny", "seen 2"])
        self.assertEqual(self.chat.attributes().data, {"title": "Hello there", "framework": "openai-agents", "user": "ada"})
        shown = [(turn["title"], turn.get("result") or turn["text"]) for turn in self.conversation(session.stream_name)]
        self.assertEqual(shown[2:], [("user", "use weather"), ("weather", "sunny"), ("assistant", "seen 2")])

    def test_a_new_process_continues_after_a_kill_in_a_tool(self) -> None:
        first, second = (self.child("openai_support.py", self.server.url, self.prefix) for _ in range(2))
        first.send("one")
        first.send("use hang")
        first.wait_for("hanging")

        def traces() -> list[tuple[str, str]]:
            return sorted((s.attributes["title"], s.attributes["status"]) for s in self.client.streams(self.prefix + "traces/", limit=9))

        eventually(lambda: traces() == [("one", "done"), ("use hang", "running")])
        first.kill()
        second.send("three")
        self.assertEqual(second.finish(), ["ready", "seen 3"])
        self.assertEqual(self.stored(), ["one", "seen 1", "use hang", "three", "seen 3"])
        self.assertEqual(traces(), [("one", "done"), ("three", "done"), ("use hang", "running")])

    def test_two_processes_add_whole_batches_and_never_pop_the_same_item(self) -> None:
        children = {name: self.child("openai_support.py", self.server.url, self.prefix) for name in "xy"}

        def ask_both(command: str) -> list[str]:
            for name, child in children.items():
                child.send(command.format(name))
            return [child.line() for child in children.values()]

        for child in children.values():
            child.wait_for("ready")
        ask_both("add {}")
        stored = self.stored()
        self.assertEqual([text[:-1] for text in stored[::2]], [text[:-1] for text in stored[1::2]])
        for name in children:
            self.assertEqual([text for text in stored if text[0] == name], [f"{name} {n} {half}" for n in range(20) for half in "ab"])
        self.assertCountEqual([text for line in ask_both("drain") for text in json.loads(line)], stored)
        for turn, child in enumerate([*children.values()] * 2, 1):
            child.send("hello")
            self.assertEqual(child.line(), f"seen {turn}")

    def test_clearing_frees_the_space_and_spares_a_fork(self) -> None:
        session, other = self.session(), self.session()
        say(session, "secret " * 1000)
        self.chat.fork(self.prefix + "my fork")
        run(other.clear_session())
        (details,) = self.client.streams(self.chat.name, limit=1)
        self.assertLess(details.bytes, 30)
        self.assertNotIn("title", details.attributes)
        self.assertEqual(say(session, "again"), "seen 1")
        self.assertEqual(self.chat.attributes().data["title"], "again")
        self.assertEqual(say(self.session(id="my fork"), "forked"), "seen 2")
        self.assertEqual(self.client.stream(self.prefix + "my fork").attributes().data["framework"], "openai-agents")

    def test_gets_a_new_title_after_another_object_has_cleared_it(self) -> None:
        session = self.session()
        run(session.add_items([user("first")]))
        run(self.session().clear_session())
        run(session.add_items([user("second")]))
        self.assertEqual(self.chat.attributes().data.get("title"), "second")

    def test_a_conversation_survives_a_restart_of_the_server(self) -> None:
        url, restart = self.restartable_server()
        session = self.session(self.connect(url))
        say(session, "one")
        restart()
        self.assertEqual([say(session, "two"), say(self.session(self.connect(url)), "three")], ["seen 2", "seen 3"])

    def test_the_event_loop_turns_during_every_call(self) -> None:
        async def work(url: str) -> list[str]:
            session = self.session(AsyncUrsula(url))
            await Runner.run(agent(), "one", session=session)
            await session.pop_item()
            items = await session.get_items()
            await session.clear_session()
            return texts(items)

        self.assertEqual(self.assert_loop_turns(work), ["one"])

    def test_the_guide_prints_what_it_shows(self) -> None:
        self.run_guide("openai-agents.md")


class Failures(SessionTest):
    def test_a_missing_sdk_is_an_error_that_says_what_to_install(self) -> None:
        command = [sys.executable, "-c", "import sys; sys.modules['agents'] = None; import ursula_client.openai_agents"]
        done = subprocess.run(command, cwd=Path(__file__).parents[1], capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
        self.assertRegex(done.stderr, r"ImportError: .* pip install openai-agents")

    def test_a_refused_append_fails_the_run(self) -> None:
        proxy = self.proxy()
        session = self.session(self.connect(proxy.url))
        proxy.script({"method": "POST", **refusal(403, "forbidden")})
        with self.assertRaisesRegex(UrsulaError, "forbidden"):
            say(session, "one")
        self.assertEqual(say(session, "two"), "seen 1")

    def test_a_missing_bucket_is_no_empty_session(self) -> None:
        session = self.session(AsyncUrsula(self.server.url, bucket="missing"))
        for call in (session.get_items, session.pop_item, session.clear_session):
            self.assertRaises(NotFoundError, run, call())

    def test_lost_responses_repeat_no_change(self) -> None:
        proxy = self.proxy()
        session = self.session(self.connect(proxy.url))
        run(session.add_items([user("a")]))
        for change, expected in (
            (session.add_items([user("b"), user("c")]), "abc"),
            (session.pop_item(), "ab"),
            (session.clear_session(), ""),
        ):
            proxy.script({"method": "POST", "fault": "drop-after"})
            run(change)
            self.assertEqual((self.stored(), proxy.report()["left"]), (list(expected), []))

    def test_a_cancelled_change_has_ended_when_its_caller_continues(self) -> None:
        proxy = self.proxy()
        session = self.session(self.connect(proxy.url))

        async def cancel() -> None:
            adding = asyncio.ensure_future(session.add_items([user("a")]))
            await asyncio.sleep(0)
            adding.cancel()
            await adding

        proxy.script({"method": "POST", "fault": "delay", "delay_ms": 100})
        self.assertRaises(asyncio.CancelledError, run, cancel())
        self.assertEqual(self.stored(), ["a"])
        proxy.script({"method": "POST", **refusal(403, "forbidden")})
        with self.assertLogs("ursula_client", "ERROR"):
            self.assertRaises(asyncio.CancelledError, run, cancel())

    def test_trimmed_items_are_an_error_until_the_session_is_cleared(self) -> None:
        for text in "abc":
            run(self.session().add_items([user(text)]))
        self.chat.trim(self.chat.last(2)[0])
        self.assertEqual(texts(run(self.session().get_items(2))), ["b", "c"])
        self.assertRaises(TrimmedError, run, self.session().get_items(3))
        self.chat.trim("now")
        self.assertRaises(TrimmedError, self.stored)
        run(self.session().clear_session())
        self.assertEqual(self.stored(), [])

    def test_another_fork_with_the_same_name_and_offsets_is_noticed(self) -> None:
        run(self.session().add_items([user("a")]))
        reader = self.session(id="fork")
        for text in "bc":
            fork = self.chat.fork(reader.stream_name)
            run(self.session(id="fork").add_items([user(text)]))
            self.assertEqual(texts(run(reader.get_items())), ["a", text])
            fork.delete()


class Parts(SessionTest):
    def test_a_compaction_can_exceed_an_append_and_keeps_the_title(self) -> None:
        photos, summary = [user(letter * (6 << 20)) for letter in "abc"], {"type": "compaction", "encrypted_content": "summary"}

        async def compact(**_: Any) -> Any:
            return SimpleNamespace(output=[*photos, summary])

        run(self.session().add_items([user("before")]))
        self.chat.update_attributes({"title": "renamed"})
        client: Any = SimpleNamespace(responses=SimpleNamespace(compact=compact))
        wrapper = OpenAIResponsesCompactionSession("chat", self.session(), client=client, compaction_mode="input")
        run(wrapper.run_compaction({"force": True}))
        self.assertTrue(run(self.session().get_items()) == [*photos, summary])
        self.assertEqual(self.chat.attributes().data["title"], "renamed")

    def test_items_count_all_at_once_whatever_happens_between_their_parts(self) -> None:
        async def fail(other: UrsulaSession) -> None:
            raise InterruptedError

        cases: dict[str, tuple[Any, list[str]]] = {
            "add": (lambda other: other.add_items([user("z" * 200)]), ["a", "z" * 200, *LARGE]),
            "pop": (UrsulaSession.pop_item, LARGE),
            "clear": (UrsulaSession.clear_session, LARGE),
            "delete": (lambda other: asyncio.to_thread(self.client.stream(other.stream_name).delete), LARGE),
            "fail": (fail, ["a"]),
        }
        # Before the second part, or before the record that follows the third and last one.
        for (name, (action, expected)), step in itertools.product(cases.items(), (1, 3)):
            with self.subTest(name, step=step), mock.patch.multiple(parts, RECORD_BYTES_MAX=100, PART_LENGTH=80):
                self.disturb(f"{name}-{step}", step, action, expected)

    def disturb(self, id: str, step: int, action: Any, expected: list[str]) -> None:
        writer, other, append, appends = self.session(id=id), self.session(id=id), AsyncStream._store, itertools.count()

        async def disturbed(stream: AsyncStream, *arguments: Any) -> str:
            if next(appends) == step:
                self.assertEqual(texts(await other.get_items()), ["a"])
                await action(other)
            return await append(stream, *arguments)

        run(writer.add_items([user("a")]))
        with mock.patch.object(AsyncStream, "_store", disturbed), suppress(InterruptedError):
            run(writer.add_items([*map(user, LARGE)]))
        self.assertEqual(texts(run(self.session(id=id).get_items(1))), expected[-1:])
        self.assertEqual([texts(run(session.get_items())) for session in (other, writer)], [expected] * 2)


class Items(SessionTest):
    def test_a_turn_reads_only_what_is_new_and_a_limit_only_the_end(self) -> None:
        self.chat.append_many([{"type": "add", "items": [user(str(number))]} for number in range(300)])
        session = self.session()
        run(session.get_items())
        run(self.session().add_items([user("new")]))
        with mock.patch.object(history.History, "_apply", autospec=True, side_effect=history.History._apply) as applied:
            self.assertEqual(len(run(session.get_items())), 301)
            self.assertEqual(applied.call_count, 1)
            self.assertEqual(texts(run(self.session(session_settings={"limit": 2}).get_items())), ["299", "new"])
            self.assertEqual(applied.call_count, 3)

    def test_a_limit_below_a_wrapper_leaves_no_output_without_its_call(self) -> None:
        say(self.session(), "use weather")
        limited, model = self.session(session_settings={"limit": 2}), ScriptedModel([[assistant_message("ok")]])
        wrapper = OpenAIResponsesCompactionSession("chat", limited, should_trigger_compaction=lambda _: False)
        run(Runner.run(Agent("a", model=model), "thanks", session=wrapper))
        self.assertEqual(texts(model.calls[-1].input), ["seen 1", "thanks"])

    def test_a_caller_cannot_change_the_history_through_an_item(self) -> None:
        session = self.session()
        run(session.add_items([user("a")]))
        item: Any = run(session.get_items())[0]
        item["content"] = "changed"
        self.assertEqual(texts(run(session.get_items())), ["a"])

    def test_odd_ids_are_separate_sessions(self) -> None:
        ids = ["", "..", "a/snapshot", "a%2Fsnapshot", "state", "日" * 500, "日" * 501]
        for id in ids:
            run(self.session(id=id).add_items([user(f"<{id}>")]))
        self.assertEqual([self.stored(id) for id in ids], [[f"<{id}>"] for id in ids])

    def test_an_object_that_gets_another_id_takes_nothing_along(self) -> None:
        ann = self.session(id="ann")
        say(ann, "of Ann")
        bob = copy.copy(ann)
        bob.session_id = "bob"
        self.assertEqual([say(bob, "of Bob"), say(ann, "of Ann again")], ["seen 1", "seen 2"])
        self.assertEqual(
            (self.stored("bob"), self.client.stream(bob.stream_name).attributes().data["title"]), (["of Bob", "seen 1"], "of Bob")
        )

    def test_random_calls_of_several_sessions_agree_with_a_list(self) -> None:
        for seed in seeds(4):
            cache = mock.patch.object(history, "CACHE_BYTES_MAX", 150 if seed % 2 else 1 << 20)
            with self.subTest(seed=seed), cache, mock.patch.multiple(parts, RECORD_BYTES_MAX=80 if seed & 2 else 1 << 20, PART_LENGTH=60):
                run(self.compare(random.Random(seed), f"seed-{seed}"))

    async def compare(self, chance: random.Random, id: str) -> None:
        sessions = [self.session(id=id) for _ in range(3)]
        model: list[TResponseInputItem] = []
        for step in range(150):
            session = chance.choice(sessions)
            (action,) = chance.choices(["add", "pop", "get", "clear", "delete", "reopen", "compact"], [8, 7, 8, 1, 1, 2, 3])
            if action == "add":
                items = [user(f"{step}.{number}") for number in range(chance.randrange(4))]
                await session.add_items(items)
                model += items
            elif action == "pop":
                self.assertEqual(await session.pop_item(), model.pop() if model else None)
            elif action == "get":
                limit = chance.choice([None, 0, 1, 2, 5, 100])
                self.assertEqual(await session.get_items(limit), model if limit is None else model[max(0, len(model) - limit) :])
            elif action == "compact":
                model = await self.compact(chance, session, chance.choice(sessions), model, step)
            elif action == "clear":
                await session.clear_session()
                model = []
            elif action == "delete" and model:
                self.client.stream(session.stream_name).delete()
                model = []
            else:
                sessions[sessions.index(session)] = self.session(id=id)

    async def compact(self, chance: random.Random, session: UrsulaSession, other: UrsulaSession, model: list[Any], step: int) -> list[Any]:
        """Returns the model after an automatic compaction."""
        limit, expired = chance.choice([1, 3, 100]), model[: chance.choice([0, 0, 2])]
        suffix = await session._get_compaction_snapshot(limit, prune_prefix=expired.__contains__ if expired else None)
        assert suffix
        self.assertEqual((suffix.items, suffix.complete), (model[-limit:], len(model) <= limit))
        start, output = chance.randrange(len(suffix.items) or 1), [user(f"{step} summary {n}") for n in range(chance.randrange(3))]
        await other.add_items(late := [user(f"{step} late")] * (chance.random() < 0.2))
        self.assertEqual(await suffix.replace_suffix(start, output), bool(model) and not late)
        if late or not model:
            return model + late
        return [item for item in model[: len(model) - len(suffix.items) + start] if item not in expired] + output
