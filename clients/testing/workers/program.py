"""Drives the worker program of a library with the protocol of README.md."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from subprocess import PIPE
from typing import Any

from launcher import ROOT, TARGET

from .waiting import same, until

# Starts take most of the CPU time. So Node does not optimise its HTTP parser.
PYTHON = [sys.executable, str(ROOT / "clients/python/tests/scenario_worker.py")]
COMMANDS = {
    "threads": PYTHON,
    "asyncio": PYTHON,
    "typescript": ["node", "--liftoff-only", str(ROOT / "clients/typescript/tests/scenario-worker.mjs")],
    "rust": [os.environ.get("URSULA_SCENARIO_WORKER", str(TARGET / "debug/examples/scenario_worker"))],
}


@dataclass(eq=False)
class Call:
    """One call of a handler."""

    worker: Worker
    id: int
    stream: str
    data: Any = None
    after_trim: bool = False
    attempt: int | None = None
    is_on_interrupt: bool = False
    is_lost: bool = False
    is_answered: bool = False
    write_errors: list[str | None] = field(default_factory=list)
    actions: int = 0
    """How many actions of steps have begun."""
    results: list[Any] = field(default_factory=list)

    def succeed(self) -> None:
        self.end("succeed")

    def fail(self) -> None:
        self.end("fail")

    def retry(self, after_ms: int) -> None:
        self.end("retry", after_ms=after_ms)

    def end(self, command: str, **fields: Any) -> None:
        self.is_answered = True
        self.worker.send(command, id=self.id, **fields)

    async def write(self, target: str, data: Any, finish: bool = False, close: bool = False) -> str | None:
        return await self.change("write", target=target, data=data, finish=finish, close=close)

    async def set_timer(self, timer: str, after_ms: int, data: Any) -> str | None:
        return await self.change("set_timer", timer=timer, after_ms=after_ms, data=data)

    async def cancel_timer(self, timer: str) -> str | None:
        return await self.change("cancel_timer", timer=timer)

    async def begin_step(self, name: str) -> bool:
        """Returns whether its action runs. That takes the commands up to `end_step`."""
        actions = self.actions
        ends = len(self.write_errors)
        self.worker.send("step", id=self.id, name=name)
        await self.worker.until(f"the step {name}", lambda: self.actions > actions or len(self.write_errors) > ends)
        return self.actions > actions

    async def end_step(self, result: Any = None) -> str | None:
        return await self.change("succeed", result=result)

    async def change(self, command: str, **fields: Any) -> str | None:
        """Returns the error, if there is one. A handler that was cancelled meanwhile reports none."""
        count = len(self.write_errors)
        can_be_cancelled = self.worker.library in ("asyncio", "rust")
        self.worker.send(command, id=self.id, **fields)
        await self.worker.until("a write", lambda: len(self.write_errors) > count or self.is_lost and can_be_cancelled)
        return self.write_errors[count] if len(self.write_errors) > count else "cancelled"

    async def lost(self) -> None:
        await self.worker.until("the handler to learn of the loss of its lease", lambda: self.is_lost)


Handler = Callable[[Call], None]


class Worker:
    """A running program. Without a `handler`, its calls wait for the scenario."""

    def __init__(self, library: str, handler: Handler | None, note: Callable[[str], None]) -> None:
        self.library = library
        self.handler = handler
        self.note = note
        self.calls: list[Call] = []
        self.taken = 0
        self.token_calls = 0
        self.is_stopping = False
        self.exit: dict[str, Any] | None = None
        self.log = ""

    async def start(self, options: dict[str, Any]) -> None:
        if self.library == "asyncio":
            options = {**options, "asyncio": True}
        command = [*COMMANDS[self.library], json.dumps(options)]
        environment = {**os.environ, "PYTHONPATH": str(ROOT / "clients/python"), "NO_COLOR": "1"}
        # Node would parse these certificates at each start, and no scenario uses TLS.
        environment.pop("NODE_EXTRA_CA_CERTS", None)
        self.note(f"starts with {options}")
        self.child = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE, stderr=PIPE, env=environment)
        self.reading = asyncio.gather(self.read_reports(), self.read_log())

    async def read_reports(self) -> None:
        assert self.child.stdout
        calls = {}
        async for line in self.child.stdout:
            self.note(line.decode().rstrip())
            report = json.loads(line)
            match report.pop("report"):
                case "start":
                    call = Call(self, **report)
                    calls[call.id] = call
                    self.calls.append(call)
                    if self.handler:
                        self.handler(call)
                case "lost":
                    calls[report["id"]].is_lost = True
                case "wrote":
                    calls[report["id"]].write_errors.append(report.get("error"))
                case "acting":
                    calls[report["id"]].actions += 1
                case "stepped":
                    calls[report["id"]].results.append(report.get("result"))
                case "token":
                    self.token_calls += 1
                case "stopping":
                    self.is_stopping = True
                case "exit":
                    self.exit = report
                case unknown:
                    raise AssertionError(f"unknown report {unknown}")

    async def read_log(self) -> None:
        assert self.child.stderr
        async for line in self.child.stderr:
            self.log += line.decode()
            self.note(f"logs {line.decode().rstrip()}")

    def send(self, command: str, **fields: Any) -> None:
        assert self.child.stdin
        self.note(f"gets {command} {fields}")
        self.child.stdin.write(json.dumps({"do": command, **fields}).encode() + b"\n")

    def check_alive(self) -> None:
        if self.reading.done():
            self.reading.result()
            raise AssertionError(f"the worker has ended with {self.exit}")

    async def until(self, what: str, condition: Callable[[], object]) -> None:
        """Waits, but fails at once if the program ends."""
        await until(what, lambda: condition() or self.reading.done())
        if not condition():
            self.check_alive()

    async def next(self) -> Call:
        """The first call that this method has not returned yet."""
        await self.until(f"call {self.taken + 1} of the handler", lambda: len(self.calls) > self.taken)
        self.taken += 1
        return self.calls[self.taken - 1]

    async def expect(self, data: Any, attempt: int | None = None) -> Call:
        call = await self.next()
        same("the next event", call.data, data)
        if attempt is not None:
            same(f"the attempt of {data!r}", call.attempt, attempt)
        return call

    async def take(self, count: int) -> list[Call]:
        """The next calls, sorted by stream."""
        calls = [await self.next() for _ in range(count)]
        return sorted(calls, key=lambda call: call.stream)

    def running(self) -> list[Call]:
        return [call for call in self.calls if not call.is_answered]

    def events(self) -> list[Any]:
        return [call.data for call in self.calls]

    def succeed_from_now_on(self) -> None:
        self.handler = Call.succeed
        for call in self.running():
            call.succeed()

    async def ask_to_stop(self, command: str = "stop") -> None:
        self.send(command)
        await self.until("the stop to arrive", lambda: self.is_stopping or self.exit is not None)

    async def error(self) -> str | None:
        """Waits for the end of the program, and returns the error of its worker."""
        await until("the end of the worker", self.reading.done)
        self.reading.result()
        assert self.exit is not None, "the program has crashed"
        return self.exit.get("error")

    async def ended(self) -> None:
        same("the error of the worker", await self.error(), None)

    async def stop(self) -> None:
        self.check_alive()
        await self.ask_to_stop()
        await self.ended()

    async def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            if self.child.returncode is None:
                # `Process.kill` may reap the child, which asyncio then warns about.
                os.kill(self.child.pid, signal.SIGKILL)
        await self.child.wait()
        await self.reading
