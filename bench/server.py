"""A storage node and a gateway for the benchmarks in this folder, with a client that measures its requests."""

import contextlib
import dataclasses
import http.client
import os
import re
import socket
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
SEGMENT_BYTES = 24 << 20
LOG_BYTES = 4 * SEGMENT_BYTES
# A command after this has only loopback, and all of its processes end with it or with this program.
ISOLATE = ["setpriv", "--pdeathsig=KILL", "unshare", "--net", "--pid", "--mount-proc", "--kill-child"]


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
    """Addresses, as host:port. The node within a single process has none."""

    gateway: str
    node: str
    node_operations: str
    gateway_operations: str = ""
    # Only a single process has this.
    pid: int = 0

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


def ursula(*arguments: str, program: Path = URSULA) -> str:
    """Runs a command, and returns its output."""
    done = subprocess.run([program, *arguments], capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(done.stdout + done.stderr)
    return done.stdout


def free_port() -> int:
    """A port from the kernel, for a program that cannot say which one it has got."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


@dataclasses.dataclass(frozen=True)
class Child:
    process: subprocess.Popen[bytes]
    log: Path

    def wait_until_ready(self, address: str, path: str = "/ready") -> None:
        def is_ready() -> bool:
            if self.process.poll() is not None:
                raise SystemExit(f"{self.log.stem} has ended: {self.log.read_text()}")
            try:
                return Client(address).attempt("GET", path).status == 200
            except OSError:
                return False

        wait_for(self.log.stem, is_ready)


@contextlib.contextmanager
def running(command: list[str], log: Path) -> Iterator[Child]:
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            yield Child(process, log)
        finally:
            process.kill()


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
            ursula("cluster", "init", "--node", f"1={node}", program=URSULA)
            saved.write_text(node)
        with process(ANY_PORT, "gateway", "--node", node) as (gateway, _):
            wait_for("the gateway", lambda: Client(gateway).attempt("GET", "/ready").status == 200)
            yield Server(gateway, node, operations)


@contextlib.contextmanager
def serve_alone(program: Path, *flags: str) -> Iterator[Server]:
    """Runs `ursula dev`: only a single process can have a directory as its store. Its log has small segments."""
    listen = [word for flag in ("listen", "operations-listen", "node-operations-listen") for word in (f"--{flag}", ANY_PORT)]
    command, env = [str(program), "dev", *listen, *flags], {**os.environ, "URSULA_DEV_NODE": f"{{segment_bytes={SEGMENT_BYTES}}}"}
    with tempfile.NamedTemporaryFile() as log, subprocess.Popen(command, stdout=log, stderr=log, env=env) as child:
        try:
            output = Path(log.name).read_text
            addresses = r"streams on https?://(\S+).*http://(\S+)/metrics \(gateway.*http://(\S+)/metrics \(storage"
            banner = lambda: re.search(addresses, output(), re.S)
            wait_for(str(program), lambda: banner() or child.poll() is not None)
            if not (found := banner()):
                raise SystemExit(output())
            wait_for("the server", lambda: Client(found[2]).attempt("GET", "/ready").status == 200)
            yield Server(found[1], "", found[3], found[2], child.pid)
        finally:
            child.terminate()


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def server_seconds() -> float:
    """The CPU time of the storage node and the gateway, which are the only children of this process."""
    children = Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()
    return sum(cpu_seconds(int(child)) for child in children)


def conclude(are_goals_met: bool) -> None:
    """A missed goal is a result, so it does not fail the benchmark."""
    print("all goals are met" if are_goals_met else "a goal is MISSED")
