"""A server and a faulty proxy for tests."""

from __future__ import annotations

import atexit
import contextlib
import functools
import http.client
import itertools
import json
import os
import queue
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
import traceback
import unittest
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, TypeVar
from unittest import mock
from urllib.parse import urlsplit

from ursula_client import Event, Stream, Ursula, UrsulaError
from ursula_client.transport import waking
from ursula_client.transport.hedging import policy
from ursula_client.transport.tokens import Token
from ursula_client.write import losses

TESTING = Path(__file__).resolve().parents[2] / "testing"
sys.path.append(str(TESTING))
from launcher import Launcher, Single  # noqa: E402

T = TypeVar("T")
Server = Single

# Longer than anything takes on a busy machine.
PATIENCE_SECONDS = 60.0

# Some tests lose messages on purpose.
atexit.unregister(losses.fail_exit)

numbers = itertools.count()


@functools.cache
def shared_launcher() -> Launcher:
    launcher = Launcher()
    atexit.register(launcher.cleanup.close)
    return launcher


def gave_up(what: str) -> AssertionError:
    """The error of a wait that has failed, with the end of the log of each server and proxy."""
    return AssertionError(what + shared_launcher().logs())


def start_server(folder: str | Path, *flags: str, env: dict[str, str] | None = None) -> Server:
    """A single server whose data is in the folder, and so survives a restart."""
    if not os.environ.get("URSULA_PROGRAM"):
        raise unittest.SkipTest("URSULA_PROGRAM is not set")
    return shared_launcher().single(f"--data-dir={folder}/data", *flags, name=f"server-{next(numbers)}", env=env)


@functools.cache
def shared_server() -> Server:
    """One server for all tests that do not restart it."""
    return start_server(shared_launcher().folder)


class Proxy:
    """The faulty proxy in front of a server."""

    def __init__(self, server: str, *flags: str) -> None:
        command = [sys.executable, str(TESTING / "faulty_proxy.py"), "--server", server, *flags]
        self._process = shared_launcher().start(f"proxy-{next(numbers)}", command)
        self.url = self._process.wait_for_output(r"(http://[\d.:]+)[/\n]")[1]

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

    def silence(self) -> None:
        self._ask("PUT", "/_silence")

    def report(self) -> dict[str, Any]:
        return self._ask("GET", "/_faults")

    def stop(self) -> None:
        self._process.kill()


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


def set_hedge_delay(test: unittest.TestCase, seconds: float) -> None:
    patch = mock.patch.multiple(policy, DELAY_MIN_SECONDS=seconds, FIRST_DELAY_SECONDS=seconds)
    patch.start()
    test.addCleanup(patch.stop)


class Clocks:
    """The clocks of the library and of asyncio, which a test can move."""

    def __init__(self, test: unittest.TestCase) -> None:
        self._monotonic = self._wall = 0.0
        real = time.monotonic
        library = [module for name, module in sys.modules.items() if name.startswith("ursula_client.") and hasattr(module, "monotonic")]

        patches = [mock.patch.object(module, "monotonic", lambda: real() + self._monotonic) for module in (time, *library)]
        patches.append(mock.patch.object(waking, "time", lambda: time.time() + self._wall))
        test.addCleanup(waking.waking._tick)
        for patch in patches:
            patch.start()
            test.addCleanup(patch.stop)

    def sleep(self, is_suspended: bool) -> None:
        """Ten minutes pass at once. The monotonic clock of a suspended machine misses them."""
        with waking.waking._lock:
            self._wall += 600
            self._monotonic += 0 if is_suspended else 600


class ServerTest(unittest.TestCase):
    """Tests with a server, and a proxy that is started on first use."""

    def setUp(self) -> None:
        # On a busy machine, copies would take the faults that a test has scripted for other requests.
        set_hedge_delay(self, PATIENCE_SECONDS)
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

    def output_of(self, process: subprocess.Popen[str], input: str | None = None) -> tuple[str, str]:
        """Waits for the end of a program, and returns its output and its errors."""
        try:
            return process.communicate(input, PATIENCE_SECONDS)
        except subprocess.TimeoutExpired as late:
            raise gave_up(f"the program does not end; its errors: {(late.stderr or b'').decode(errors='replace')}") from None

    def line_of(self, process: subprocess.Popen[str]) -> str:
        """Waits for the next line that a program prints."""
        assert process.stdout
        if not (line := in_background(process.stdout.readline)()):
            raise gave_up(f"the program has ended; its errors: {self.output_of(process)[1]}")
        return line

    def own_server(self, *flags: str, env: dict[str, str] | None = None) -> Server:
        server = start_server(self.folder(), *flags, env=env)
        self.addCleanup(server.kill)
        return server


def in_background(work: Callable[[], T]) -> Callable[[], T]:
    """Runs something in a thread. The returned function waits for its result."""
    results: queue.Queue[tuple[T | None, BaseException | None]] = queue.Queue()

    def run() -> None:
        try:
            results.put((work(), None))
        except BaseException as error:
            results.put((None, error))

    (thread := threading.Thread(target=run, daemon=True)).start()

    def result() -> T:
        try:
            value, error = results.get(timeout=PATIENCE_SECONDS)
        except queue.Empty:
            stack = traceback.format_stack(sys._current_frames().get(thread.ident or 0))
            raise gave_up(f"the thread does not end, and is here:\n{''.join(stack)}") from None
        if error:
            raise error
        return value  # type: ignore[return-value]

    return result


def eventually(condition: Callable[[], T]) -> T:
    """Waits until the result counts as true. An error of the client, such as a stream that is still missing, counts as false."""
    end = time.monotonic() + PATIENCE_SECONDS
    last_error: UrsulaError | None = None
    while True:
        try:
            if result := condition():
                return result
            outcome = repr(result)
        except UrsulaError as error:
            outcome, last_error = "an error", error
        if time.monotonic() > end:
            raise gave_up(f"the condition did not become true; last result: {outcome}; last error: {last_error!r}") from last_error
        time.sleep(0.005)


def take(events: Iterator[T], count: int) -> list[T]:
    return list(itertools.islice(events, count))
