"""A server and a faulty proxy for tests."""

from __future__ import annotations

import atexit
import contextlib
import http.client
import itertools
import json
import os
import queue
import re
import shutil
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
import unittest
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import urlsplit

from ursula_client import Event, Stream, Ursula
from ursula_client.session import Token

T = TypeVar("T")

PROXY = Path(__file__).parents[2] / "testing" / "faulty_proxy.py"
# Longer than anything takes on a busy machine.
PATIENCE_SECONDS = 60.0

numbers = itertools.count()


class Program:
    """A process that prints its address."""

    def __init__(self, command: list[str], env: dict[str, str] | None = None) -> None:
        if shutil.which("setpriv"):
            # The program ends with the tests, also if they are killed.
            command = ["setpriv", "--pdeathsig", "KILL", "--", *command]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        self.process = subprocess.Popen(command, text=True, env={**os.environ, **(env or {})}, **pipes)  # type: ignore[call-overload]
        self.output: list[str] = []
        found: queue.Queue[str | None] = queue.Queue()

        def read() -> None:
            for line in self.process.stdout:
                self.output.append(line)
                if address := re.search(r"https?://[\d.:]+", line):
                    found.put(address[0])
            found.put(None)

        self.reader = threading.Thread(target=read, daemon=True)
        self.reader.start()
        url = found.get(timeout=PATIENCE_SECONDS)
        if url is None:
            raise RuntimeError(f"{command[0]} has ended: {''.join(self.output)}")
        self.url = url

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        self.reader.join()
        self.process.stdout.close()


class Server:
    """`ursula dev` with a data directory, which survives a restart."""

    def __init__(self, *flags: str, env: dict[str, str] | None = None) -> None:
        program = os.environ.get("URSULA_PROGRAM")
        if not program:
            raise unittest.SkipTest("URSULA_PROGRAM is not set")
        self.folder = tempfile.mkdtemp()
        listen = [f"--{name}=127.0.0.1:0" for name in ("listen", "operations-listen", "node-operations-listen")]
        self._command = [program, "dev", *listen, "--data-dir", f"{self.folder}/data", *flags]
        self._env = env
        self.program = Program(self._command, env)

    @property
    def url(self) -> str:
        return self.program.url

    def restart(self) -> None:
        """Kills the process, and starts it again at another port."""
        self.program.kill()
        self.program = Program(self._command, self._env)

    def stop(self) -> None:
        self.program.kill()
        shutil.rmtree(self.folder)


class Proxy:
    """The faulty proxy in front of a server."""

    def __init__(self, server: str, *flags: str) -> None:
        self.program = Program([sys.executable, str(PROXY), "--server", server, *flags])
        self.url = self.program.url

    def _ask(self, method: str, path: str, body: str | None = None) -> dict[str, Any]:
        connection = http.client.HTTPConnection(urlsplit(self.url).netloc, timeout=PATIENCE_SECONDS)
        connection.request(method, path, body)
        response = connection.getresponse()
        answer: dict[str, Any] = json.loads(response.read())
        connection.close()
        assert response.status == 200, answer
        return answer

    def script(self, *faults: dict[str, Any]) -> None:
        self._ask("PUT", "/_faults", json.dumps(faults))

    def lead_to(self, server: str) -> None:
        self._ask("PUT", "/_server", server)

    def report(self) -> dict[str, Any]:
        return self._ask("GET", "/_faults")

    def stop(self) -> None:
        self.program.kill()


_shared: list[Server] = []


def shared_server() -> Server:
    """One server for all tests that do not restart it."""
    if not _shared:
        _shared.append(Server())
        atexit.register(_shared[0].stop)
    return _shared[0]


def ask(server: Server, method: str, path: str, body: str | None = None) -> int:
    """Sends a request without the library, and returns the status."""
    connection = http.client.HTTPConnection(urlsplit(server.url).netloc, timeout=PATIENCE_SECONDS)
    with contextlib.closing(connection):
        connection.request(method, path, body)
        return connection.getresponse().status


def refusal(status: int, code: str, retry: str = "no") -> dict[str, Any]:
    """A fault of the proxy: an error in the form that the server uses."""
    return {"fault": "status", "status": status, "body": {"error": {"code": code, "message": "scripted", "retry": retry}}}


def data_of(events: Iterable[Event]) -> list[Any]:
    return [event.data for event in events]


def subscribe(server: Server, name: str, **settings: Any) -> None:
    """Creates a subscription for workers, and its wake stream."""
    with Ursula(server.url) as client:
        client.stream(f"wakes/{name}").create()
    body = {"type": "pull-wake", "wake_stream": f"wakes/{name}", **settings}
    assert ask(server, "PUT", f"/v1/stream/__ds/subscriptions/{name}", json.dumps(body)) == 201


class ServerTest(unittest.TestCase):
    """Tests with a server, and a proxy that is started on first use."""

    def setUp(self) -> None:
        self.server = shared_server()
        self.client = self.connect(self.server.url)

    def connect(self, url: str, *, token: Token = None, tls: str | None = None, retry_seconds: float = 120.0) -> Ursula:
        client = Ursula(url, token=token, tls=tls, retry_seconds=retry_seconds)
        self.addCleanup(client.close)
        return client

    def name(self, prefix: str = "s") -> str:
        return f"{prefix}/{self._testMethodName}-{next(numbers)}"

    def stream(self, content_type: str = "application/json") -> Stream:
        return self.client.stream(self.name(), content_type)

    def folder(self) -> str:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        return folder.name

    def proxy(self, server: Server | None = None) -> Proxy:
        proxy = Proxy((server or self.server).url)
        self.addCleanup(proxy.stop)
        return proxy

    def python(self, program: str, *arguments: str) -> subprocess.Popen[str]:
        """Runs a program that uses the library. It is a file, because child processes import it."""
        file = Path(self.folder()) / "program.py"
        file.write_text(textwrap.dedent(program), encoding="utf-8")
        env = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1])}
        pipe = subprocess.PIPE
        process = subprocess.Popen([sys.executable, "-u", file, *arguments], env=env, text=True, stdin=pipe, stdout=pipe, stderr=pipe)
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(process.kill)
        return process

    def own_server(self, *flags: str, env: dict[str, str] | None = None) -> Server:
        server = Server(*flags, env=env)
        self.addCleanup(server.stop)
        return server


def in_background(work: Callable[[], T]) -> Callable[[], T]:
    """Runs something in a thread. The returned function waits for its result."""
    results: queue.Queue[tuple[T | None, BaseException | None]] = queue.Queue()

    def run() -> None:
        try:
            results.put((work(), None))
        except BaseException as error:
            results.put((None, error))

    threading.Thread(target=run, daemon=True).start()

    def result() -> T:
        value, error = results.get(timeout=PATIENCE_SECONDS)
        if error:
            raise error
        return value  # type: ignore[return-value]

    return result


def eventually(condition: Callable[[], T]) -> T:
    """Waits until the result counts as true."""
    end = time.monotonic() + PATIENCE_SECONDS
    while not (result := condition()):
        if time.monotonic() > end:
            raise AssertionError("the condition did not become true")
        time.sleep(0.005)
    return result


def take(events: Iterator[T], count: int) -> list[T]:
    return list(itertools.islice(events, count))
