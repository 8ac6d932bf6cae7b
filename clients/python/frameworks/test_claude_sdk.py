"""The real Claude Agent SDK and its program, with a scripted model and a real server."""

from __future__ import annotations

import asyncio
import os
import signal
import uuid
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest import mock

from claude_agent_sdk import delete_session_via_store, project_key_for_directory
from claude_model import Model
from harness import Child, FrameworkTest, data_of, eventually, refusal

from ursula_client import NotFoundError, Stream
from ursula_client.claude import UrsulaSessionStore

RESUME = """
import asyncio, os
from claude_agent_sdk import ClaudeAgentOptions, ResultMessage, query
from ursula_client.claude import UrsulaSessionStore

async def main():
    async for message in {line}:
        if isinstance(message, ResultMessage):
            print(message.result)

os.chdir(os.environ["PROJECT"])
asyncio.run(main())
"""


def kill(agent: Child) -> None:
    if agent.process.poll() is None:
        with suppress(ProcessLookupError):
            os.killpg(agent.process.pid, signal.SIGKILL)
    agent.kill()


def printed(lines: list[str], start: str) -> list[str]:
    return [line.removeprefix(f"{start} ") for line in lines if line.startswith(start)]


class Scenarios(FrameworkTest):
    def setUp(self) -> None:
        super().setUp()
        routes = Path("/proc/net/route").read_text().splitlines()[1:]
        self.assertEqual(routes, [], "these tests start the SDK's program: run them in a network with only loopback (unshare -n)")
        model, self.project = Model(), self.folder()
        self.addCleanup(model.close)
        # The program inherits no credentials and no settings.
        clean = {name: os.environ[name] for name in ("PATH", "URSULA_PROGRAM")}
        clean |= {"ANTHROPIC_BASE_URL": model.url, "ANTHROPIC_API_KEY": "dummy", "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1"}
        environment = mock.patch.dict(os.environ, clean, clear=True)
        environment.start()
        self.addCleanup(environment.stop)

    def machine(self) -> dict[str, str]:
        """Each agent has a home of its own, so only the store can tell it about a session."""
        home = self.folder()
        return {"HOME": home, "TMPDIR": home, "CLAUDE_CONFIG_DIR": f"{home}/config", "PROJECT": self.project}

    def agent(self, session: str, *prompts: str, url: str | None = None) -> Child:
        agent = self.child("claude_agent.py", url or self.server.url, session, *prompts, env=self.machine())
        self.addCleanup(kill, agent)
        return agent

    def answers(self, session: str, *prompts: str, url: str | None = None) -> list[str]:
        return printed(self.agent(session, *prompts, url=url).finish(), "answer")

    def begin(self, *prompts: str) -> str:
        return printed(self.agent("new", *prompts).finish(), "session")[-1]

    def transcript(self, session: str) -> Stream[Any]:
        return self.client.stream(f"claude/{project_key_for_directory(self.project)}/{session}")

    def test_turns_and_subagents_are_stored_listed_and_shown(self) -> None:
        session = self.begin("say:one", "say:delegate")
        lines = self.agent(session, "say:three", "list").finish()
        self.assertEqual(printed(lines, "answer"), ["heard one delegate three"])
        self.assertEqual(printed(lines, "listed"), [f"{session} say:one"])
        main = self.transcript(session)
        found = {one.name: one.attributes for one in self.client.streams(main.name, order="name")}
        labels = [(one["title"], one["status"], one["framework"]) for one in found.values()]
        self.assertEqual(labels, [("say:one", "done", "claude-agent-sdk"), ("say:inner", "done", "claude-agent-sdk")])
        own = found[main.name]
        self.assertEqual((own["tokens"], own["model"][:6], own["duration_ms"] > 0, "error" in own), (8, "claude", True, False))
        turns = self.conversation(main.name)
        texts = [turn["text"] for turn in turns if turn["kind"] == "message"]
        self.assertEqual(texts, ["say:one", "heard one", "say:delegate", "heard one delegate", "say:three", "heard one delegate three"])
        self.assertIn("heard inner", str([turn.get("result") for turn in turns]))

    def test_a_fork_from_the_console_resumes_with_the_edited_message(self) -> None:
        session = self.begin("say:one", "say:two", "say:three")
        shown = self.fork_in_console(self.transcript(session).name, "say:two", "say:edited")
        self.assertEqual(shown["messages"], ["say:one", "heard one", "say:edited"])
        program = Path(self.folder()) / "resume.py"
        program.write_text(RESUME.format(line=shown["line"]))
        self.assertEqual(self.child(str(program), env=self.machine()).finish(), ["heard one edited"])

    def test_resumes_after_a_kill_in_the_middle_of_a_step(self) -> None:
        with mock.patch.dict(os.environ, IDLE_SECONDS="2"):
            agent = self.agent("new", "say:one", "say:hang")
        session = agent.wait_for("session")
        stream = self.transcript(session)
        eventually(lambda: list(stream.read(contains="tool_result")) and stream.attributes().data["status"] == "running")
        eventually(lambda: stream.timers().timers)
        kill(agent)
        eventually(lambda: stream.attributes().data.get("error") == "abandoned")
        self.assertEqual(self.answers(session, "say:again"), ["heard one hang again"])
        self.assertEqual(stream.attributes().data["status"], "done")
        self.assertNotIn("error", stream.attributes().data)

    def test_continues_after_clear_and_forgets_a_deleted_session(self) -> None:
        old, _, new = printed(self.agent("new", "say:delegate", "/clear", "say:two").finish(), "session")
        self.assertEqual(self.transcript(new).attributes().data["title"], "say:two")
        asyncio.run(delete_session_via_store(UrsulaSessionStore(self.client), old, self.project))
        self.assertEqual(list(self.client.list(self.transcript(old).name)), [])
        lines = self.agent(new, "say:three", "list").finish()
        self.assertEqual((printed(lines, "answer"), printed(lines, "listed")), (["heard two three"], [f"{new} say:two"]))

    def test_two_processes_store_both_branches_of_one_session(self) -> None:
        session = self.begin("say:one")
        agents = [self.agent(session, "wait", f"say:{word}") for word in ("left", "right")]
        for agent in agents:
            agent.wait_for("waiting")
        for agent in agents:
            agent.send()
        self.assertEqual([printed(agent.finish(), "answer") for agent in agents], [["heard one left"], ["heard one right"]])
        entries = data_of(self.transcript(session).read())
        uuids = [entry["uuid"] for entry in entries if "uuid" in entry]
        self.assertEqual(len(uuids), len(set(uuids)))
        answers = [entry["message"]["content"][0]["text"] for entry in entries if entry["type"] == "assistant"]
        self.assertCountEqual(answers, ["heard one", "heard one left", "heard one right"])
        self.assertIn(self.answers(session, "say:end")[0], ("heard one left end", "heard one right end"))

    def test_survives_a_restart_of_the_server(self) -> None:
        url, restart = self.restartable_server()
        agent = self.agent("new", "say:one", "wait", "say:two", url=url)
        session = agent.wait_for("session")
        agent.wait_for("waiting")
        restart()
        agent.send()
        agent.finish()
        self.assertEqual(self.answers(session, "say:three", url=url), ["heard one two three"])

    def test_a_turn_that_the_sdk_has_dropped_is_stored_with_the_next(self) -> None:
        proxy = self.proxy()
        agent = self.agent("new", "say:one", "wait", "say:two", "wait", "say:three", url=proxy.url)
        session = agent.wait_for("session")
        agent.wait_for("waiting")
        proxy.script({**refusal(403, "forbidden"), "method": "POST", "times": 1000})
        agent.send()
        agent.wait_for("mirror error")
        agent.wait_for("waiting")
        proxy.script()
        agent.send()
        agent.finish()
        self.assertEqual(self.answers(session, "say:four"), ["heard one two three four"])

    def test_a_lasting_failure_is_logged_and_fails_the_program(self) -> None:
        proxy = self.proxy()
        proxy.script({**refusal(403, "forbidden"), "method": "POST", "times": 1000})
        agent = self.agent("new", "say:one", url=proxy.url)
        lines = agent.finish(1)
        self.assertEqual(printed(lines, "answer"), ["heard one"])
        self.assertIn("are not stored", agent.errors())
        self.assertRegex(agent.errors().splitlines()[-1], "UrsulaError.*forbidden")
        self.assertRaises(NotFoundError, self.transcript(printed(lines, "session")[0]).info)

    def test_resumes_a_fork_of_the_stream(self) -> None:
        source, name = self.transcript(self.begin("say:one", "say:two")), str(uuid.uuid4())
        tail = source.info().tail
        fork = source.fork(self.transcript(name).name, next(source.read(contains="say:two")))
        self.assertEqual(self.answers(name, "say:other"), ["heard one other"])
        self.assertEqual((fork.attributes().data["title"], source.info().tail), ("say:one", tail))

    def test_the_guide(self) -> None:
        self.run_guide("claude-agent-sdk.md", self.machine())
