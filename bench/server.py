"""A storage node and a gateway for the benchmarks in this folder, with a client that measures its requests."""

import contextlib
import dataclasses
import http.client
import os
import re
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
URSULA = TARGET / os.environ.get("PROFILE", "release") / "ursula"
JSON = {"Content-Type": "application/json"}
ANY_PORT = "127.0.0.1:0"
WAIT_SECONDS = 180


@dataclasses.dataclass(frozen=True)
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes
    ms: float


class Client:
    """One connection."""

    def __init__(self, address: str) -> None:
        self.connection = http.client.HTTPConnection(address, timeout=60)

    def attempt(self, method: str, path: str, body: bytes | str = b"", headers: dict[str, str] | None = None) -> Response:
        began = time.perf_counter()
        self.connection.request(method, path, body or None, headers or {})
        response = self.connection.getresponse()
        return Response(response.status, response.headers, response.read(), (time.perf_counter() - began) * 1000)

    def send(self, method: str, path: str, body: bytes | str = b"", headers: dict[str, str] | None = None) -> Response:
        """Ends the benchmark unless the request succeeds."""
        response = self.attempt(method, path, body, headers)
        if response.status >= 300:
            raise SystemExit(f"{method} {path}: {response.status} {response.body.decode(errors='replace')}")
        return response


@dataclasses.dataclass(frozen=True)
class Server:
    """Addresses, as host:port."""

    gateway: str
    node: str
    node_operations: str

    def node_metric(self, name: str) -> float:
        return metric(self.node_operations, name)


def metric(address: str, name: str) -> float:
    """The sum over all labels."""
    text = Client(address).send("GET", "/metrics").body.decode()
    return sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)$", text, re.M)))


def wait_for(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"waited in vain for {what}")
        time.sleep(0.05)


def ursula(*arguments: str) -> str:
    """Runs a command, and returns its output."""
    done = subprocess.run([URSULA, *arguments], capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(done.stdout + done.stderr)
    return done.stdout


@contextlib.contextmanager
def process(address: str, *arguments: str) -> Iterator[tuple[str, str]]:
    """Runs one tier. Yields its address and its operations address."""
    listen = ["--listen", address, "--operations-listen", ANY_PORT]
    with tempfile.NamedTemporaryFile() as log, subprocess.Popen([URSULA, *arguments, *listen], stdout=log, stderr=log) as child:
        try:
            output = Path(log.name).read_text
            addresses = lambda: re.search(r" listen=(\S+).* operations=(\S+)", output())
            wait_for(arguments[0], lambda: addresses() or child.poll() is not None)
            if not (found := addresses()):
                raise SystemExit(output())
            yield found[1], found[2]
        finally:
            child.terminate()


@contextlib.contextmanager
def serve(folder: Path, *node_flags: str) -> Iterator[Server]:
    """Runs a cluster of one node with this data directory. The first call creates the cluster."""
    saved = folder.with_suffix(".address")
    address = saved.read_text() if saved.exists() else ANY_PORT
    with process(address, "storage-node", "--node-id", "1", "--data-dir", str(folder), *node_flags) as (node, operations):
        if not saved.exists():
            ursula("cluster", "init", "--node", f"1={node}")
            saved.write_text(node)
        with process(ANY_PORT, "gateway", "--node", node) as (gateway, _):
            wait_for("the gateway", lambda: Client(gateway).attempt("GET", "/ready").status == 200)
            yield Server(gateway, node, operations)


def report(name: str, times_ms: list[float], goal_ms: float) -> bool:
    """Prints a line. Returns whether the slowest request meets the goal."""
    print(f"{name:<58} median {statistics.median(times_ms):6.1f} ms, slowest {max(times_ms):6.1f} ms, goal {goal_ms:g}", flush=True)
    return max(times_ms) <= goal_ms
