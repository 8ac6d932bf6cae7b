"""What the tests of all frameworks share: a server that restarts, an agent to kill, the code of a guide, and the console's view."""

from __future__ import annotations

import asyncio
import json
import os
import queue
import re
import subprocess
import sys
import tempfile
import threading
import unittest
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import quote

from tests.support import PATIENCE_SECONDS, Proxy, Server, ServerTest, data_of, eventually, gave_up, in_background, refusal
from ursula_client import Ursula

__all__ = ["PATIENCE_SECONDS", "Child", "FrameworkTest", "Proxy", "Server", "data_of", "eventually", "in_background", "refusal", "seeds"]

T = TypeVar("T")

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
BLOCK = re.compile(r"^```([^\n]*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def seeds(count: int) -> range:
    """The seeds of a randomised test. `URSULA_SEEDS` replaces their number."""
    return range(int(os.environ.get("URSULA_SEEDS", count)))


class Child:
    """A Python program that reports its progress in lines. It can import the library and the modules of this folder."""

    def __init__(self, *arguments: str, env: dict[str, str] | None = None) -> None:
        env = {**os.environ, "PYTHONPATH": os.pathsep.join([str(HERE.parent), str(HERE)]), **(env or {})}
        self._errors = tempfile.TemporaryFile("w+")  # noqa: SIM115
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(
            [sys.executable, "-u", *arguments], env=env, text=True, stdin=pipe, stdout=pipe, stderr=self._errors
        )
        self._lines: queue.Queue[str | None] = queue.Queue()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def line(self) -> str:
        """The next line that the program prints."""
        line = self._next()
        if line is None:
            raise gave_up(f"the program has ended: {self.errors()}")
        return line

    def wait_for(self, start: str) -> str:
        """Skips to the next line that begins with this text, and returns the rest of it."""
        while not (line := self.line()).startswith(start):
            pass
        return line.removeprefix(start).strip()

    def send(self, line: str = "") -> None:
        """Answers an `input()` of the program."""
        print(line, file=self.process.stdin, flush=True)

    def finish(self, code: int = 0) -> list[str]:
        """Ends the input, waits for the exit with this code, and returns the remaining lines."""
        assert self.process.stdin
        self.process.stdin.close()
        lines = list(iter(self._next, None))
        assert self.process.wait(PATIENCE_SECONDS) == code, f"exit code {self.process.returncode}: {self.errors()}"
        return lines

    def kill(self) -> None:
        """Sends SIGKILL, and waits for the end."""
        self.process.kill()
        self.process.wait()

    def errors(self) -> str:
        """Standard error so far."""
        return os.pread(self._errors.fileno(), 1 << 20, 0).decode(errors="replace")

    def close(self) -> None:
        self.kill()
        self._reader.join(PATIENCE_SECONDS)
        self.process.__exit__(None, None, None)
        self._errors.close()

    def _next(self) -> str | None:
        try:
            # Importing a framework takes long on a busy machine.
            return self._lines.get(timeout=2 * PATIENCE_SECONDS)
        except queue.Empty:
            raise gave_up(f"the program prints nothing: {self.errors()}") from None

    def _read(self) -> None:
        for line in self.process.stdout or ():
            self._lines.put(line.removesuffix("\n"))
        self._lines.put(None)


class FrameworkTest(ServerTest):
    """Has `server`, `client`, `name()`, `proxy()`, `connect()` and `own_server()` from the tests of the library."""

    def setUp(self) -> None:
        try:
            super().setUp()
        except unittest.SkipTest as reason:
            raise AssertionError(reason) from None

    def child(self, program: str, *arguments: str, env: dict[str, str] | None = None) -> Child:
        """Starts a program: the name of a file in this folder, or an absolute path."""
        child = Child(str(HERE / program), *arguments, env=env)
        self.addCleanup(child.close)
        return child

    def restartable_server(self) -> tuple[str, Callable[[], None]]:
        """The lasting URL of a new server, and a function that kills the server and starts it again with its data."""
        server = self.own_server()
        # A proxy keeps the port, which another program could take between two runs of the server.
        proxy = self.proxy(server)

        def restart() -> None:
            server.restart()
            proxy.lead_to(server.url)

        return proxy.url, restart

    def server_with_tokens(self) -> Callable[..., Ursula]:
        """Starts a server that requires tokens. The function returns a client with exactly some permissions, such as `read,append`.

        Its further arguments are flags of `ursula token create`.
        """
        folder = self.folder()

        def token(*arguments: str) -> str:
            command = [os.environ["URSULA_PROGRAM"], "token", *arguments]
            return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=True).stdout.strip()

        token("key", "key")
        url = self.own_server("--token-keys", f"{folder}/key.json").url
        create = ["create", "--key", "key.pem", "--bucket", "default"]
        return lambda allow, *flags: self.connect(url, token=token(*create, "--allow", allow, *flags))

    def conversation(self, stream: str, server: str | None = None) -> list[dict[str, Any]]:
        """The turns that the console shows for a stream, each with `kind`, `title`, `text` and `result`."""
        command = ["node", str(ROOT / "clients/testing/conversation.mjs"), f"{server or self.server.url}/v1/stream/{quote(stream)}"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        turns: list[dict[str, Any]] = json.loads(done.stdout)
        return turns

    def fork_in_console(self, stream: str, before: str, after: str) -> dict[str, Any]:
        """Edits a message in a browser. Returns the `line` that resumes in the fork, and the `messages` and the `state` shown of it."""
        command = ["node", str(ROOT / "gateway/console/tests/lib/fork.js"), self.server.url, stream, before, after]
        done = subprocess.run(command, capture_output=True, text=True, timeout=3 * PATIENCE_SECONDS, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        shown: dict[str, Any] = json.loads(done.stdout)
        return shown

    def run_guide(self, name: str, env: dict[str, str] | None = None) -> Server:
        """Runs the `python` blocks of a file in docs/guides as one program, with a new server, which it returns.

        A block must print what the `text output` block after it shows. Of `sh` blocks, only the variables are exported.
        """
        server, mark = self.own_server(), "-- next block --"
        program, expected = "", []
        for language, text in BLOCK.findall((ROOT / "docs/guides" / name).read_text(encoding="utf-8")):
            if language == "python":
                program += f"{text.replace('http://127.0.0.1:4437', server.url)}\nprint({mark!r})\n"
                expected.append(mark)
            elif language == "sh":
                exported = re.findall(r"^export (\w+)=(\S+)$", text.replace("http://127.0.0.1:4437", server.url), re.MULTILINE)
                env = {**dict(exported), **(env or {})}
            elif language == "text output":
                expected[-1:-1] = text.splitlines()
        self.assertGreater(len(set(expected)), 1, "the guide shows no output")
        file = Path(self.folder()) / "guide.py"
        file.write_text(program, encoding="utf-8")
        self.assertEqual(self.child(str(file), env=env).finish(), expected)
        return server

    def assert_loop_turns(self, work: Callable[[str], Awaitable[T]]) -> T:
        """Runs `work` with the URL of a server that answers only after the event loop has turned 100 times during a request.

        The relay to the server runs in that same loop, so work that blocks the loop until it has an answer gets none.
        """
        host, _, port = self.server.url.removeprefix("http://").partition(":")
        relays: dict[asyncio.Task[Any] | None, asyncio.StreamWriter] = {}

        async def copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
            try:
                while piece := await source.read(1 << 16):
                    for _ in range(100):
                        await asyncio.sleep(0)
                    target.write(piece)
            finally:
                target.close()

        async def relay(requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
            relays[asyncio.current_task()] = client
            responses, server = await asyncio.open_connection(host, int(port))
            await asyncio.gather(copy(requests, server), copy(responses, client), return_exceptions=True)

        async def run() -> T:
            listener = await asyncio.start_server(relay, "127.0.0.1", 0)
            try:
                result = await work(f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}")
                self.assertTrue(relays, "no request was sent")
                return result
            finally:
                listener.close()
                for client in relays.values():
                    client.close()
                await asyncio.gather(*filter(None, relays))

        return in_background(lambda: asyncio.run(run()))()
