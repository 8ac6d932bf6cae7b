"""Starts, stops, kills and restarts the servers of all tests and benchmarks in Python. Uses only the standard library."""

from __future__ import annotations

import contextlib
import http.client
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")
L = TypeVar("L", bound="Launcher")
P = TypeVar("P", bound="Process")
Variables = Mapping[str, str]

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
PROGRAM = Path(os.environ.get("URSULA_PROGRAM", TARGET / "debug/ursula"))

ANY_PORT = "127.0.0.1:0"
WAIT_SECONDS = 180
LOG_LINES = 40
# `ursula cluster local` uses so many ports, from that of its first gateway.
LOCAL_CLUSTER_PORTS = 40

BUCKET = "history"
# MinIO and its clients need these.
STORE_VARIABLES = {
    "AWS_ACCESS_KEY_ID": "launcher",
    "AWS_SECRET_ACCESS_KEY": "launcher",
    "AWS_REGION": "us-east-1",
    "AWS_EC2_METADATA_DISABLED": "true",
    "MINIO_ROOT_USER": "launcher",
    "MINIO_ROOT_PASSWORD": "launcher",
    "MINIO_BROWSER": "off",
    "MINIO_CALLHOME_ENABLE": "off",
    "MINIO_UPDATE": "off",
}


class Launcher:
    """Owns processes, and kills them at the end of its `with` block. After a failure it first prints their logs.

    `folder` gets the logs and the data of nodes. By default it is temporary. `env` adds to the environment of a process.
    """

    def __init__(self, program: Path = PROGRAM, folder: Path | None = None) -> None:
        self.program = program
        self.cleanup = contextlib.ExitStack()
        self.folder = folder or Path(self.cleanup.enter_context(tempfile.TemporaryDirectory()))
        self.processes: dict[str, Process] = {}

    def __enter__(self: L) -> L:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        with self.cleanup:
            if isinstance(error, Exception | SystemExit):
                print(self.logs(), file=sys.stderr)

    def single(self, *flags: str, name: str = "server", env: Variables | None = None) -> Single:
        """Starts `ursula dev`, which is in memory unless the flags say otherwise."""
        listeners = [f"--{flag}={ANY_PORT}" for flag in ("listen", "operations-listen", "node-operations-listen")]
        return self._start(Single, name, [self.program, "dev", *listeners, *flags], env)

    def local_cluster(self, *flags: str, env: Variables | None = None) -> LocalCluster:
        """Starts `ursula cluster local`. Prefer it, unless single members get flags, faults or measurements."""
        listen = f"127.0.0.1:{free_ports(LOCAL_CLUSTER_PORTS)}"
        command = ["cluster", "local", f"--dir={self.folder / 'cluster'}", f"--listen={listen}", *flags]
        return self._start(LocalCluster, "cluster", [self.program, *command], env)

    def cluster(self, *node_flags: str, nodes: int = 3, gateways: int = 1) -> Cluster:
        """Starts each member of a new cluster by itself. Members that differ need the three steps below."""
        members = [self.node(number, *node_flags) for number in range(1, nodes + 1)]
        self.init(members)
        return Cluster(members, [self.gateway(number, members) for number in range(1, gateways + 1)])

    def node(self, number: int, *flags: str, listen: str = ANY_PORT, operations: str = ANY_PORT) -> Member:
        name = f"storage-node-{number}"
        command = ["storage-node", f"--node-id={number}", f"--data-dir={self.data_folder(name)}", *flags]
        return self._start_member(name, command, listen, operations)

    def init(self, nodes: Sequence[Member]) -> None:
        """Creates a cluster of the nodes with the numbers from 1."""
        self.ursula("cluster", "init", *(f"--node={number}={node.address}" for number, node in enumerate(nodes, 1)))

    def gateway(self, number: int, nodes: Sequence[Member], *flags: str, listen: str = ANY_PORT, operations: str = ANY_PORT) -> Member:
        command = ["gateway", *(f"--node={node.address}" for node in nodes), *flags]
        gateway = self._start_member(f"gateway-{number}", command, listen, operations)
        gateway.wait_until_ready(gateway.operations)
        return gateway

    def minio(self, program: Path) -> str:
        """Starts an object store that has `BUCKET`, and returns its address."""
        data = self.data_folder("minio")
        (data / BUCKET).mkdir(parents=True)

        address = f"127.0.0.1:{free_ports(1)}"
        variables = {**STORE_VARIABLES, "HOME": str(self.folder)}
        store = self.start("minio", [program, "server", f"--address={address}", data], variables)
        store.wait_until_ready(address, "/minio/health/cluster")
        return address

    def start(self, name: str, command: Sequence[str | Path], env: Variables | None = None) -> Process:
        """Starts any other program, and waits for nothing."""
        return self._start(Process, name, command, env)

    def ursula(self, *arguments: str) -> str:
        """Runs a command to its end, and returns its output."""
        done = subprocess.run([self.program, *arguments], capture_output=True, text=True)
        if done.returncode:
            raise RuntimeError(f"`ursula {' '.join(arguments)}` has failed:\n{done.stdout}{done.stderr}")
        return done.stdout

    def logs(self) -> str:
        """The end of the log of each process, except those that were stopped or killed on purpose."""
        return "".join(process.report() for process in self.processes.values() if process.should_run)

    def data_folder(self, name: str) -> Path:
        return self.folder / name

    def options(self, name: str) -> dict[str, Any]:
        """The arguments of `Popen` for the process with this name, among them `env`. Subclasses confine processes here."""
        return {"env": os.environ}

    def _start_member(self, name: str, command: list[str], listen: str, operations: str) -> Member:
        # The addresses are read from the log.
        variables = {"RUST_LOG": "info", "NO_COLOR": "1"}
        listeners = [f"--listen={listen}", f"--operations-listen={operations}"]
        return self._start(Member, name, [self.program, *command, *listeners], variables)

    def _start(self, kind: type[P], name: str, command: Sequence[str | Path], env: Variables | None) -> P:
        options = self.options(name)
        options["env"] = {**options["env"], **(env or {})}

        process = kind(command, self.folder / f"{name}.log", options)
        self.processes[name] = process
        self.cleanup.callback(process.kill)
        process.start()
        return process


class Process:
    """A program with a log. It also ends with the thread that has started it, so a killed test leaves nothing behind."""

    child: subprocess.Popen[bytes]

    def __init__(self, command: Sequence[str | Path], log: Path, options: dict[str, Any]) -> None:
        self.name = log.stem
        self.should_run = False
        self._command = list(command)
        self._options = options
        self._log = log
        log.write_bytes(b"")

    def __str__(self) -> str:
        return self.name

    @property
    def pid(self) -> int:
        return self.child.pid

    def pids(self) -> list[int]:
        """Its own id, and those of its descendants."""
        found = [self.pid]
        for pid in found:
            for children in Path(f"/proc/{pid}/task").glob("*/children"):
                # A thread may end at any time.
                with contextlib.suppress(OSError):
                    found += map(int, children.read_text().split())
        return found

    def start(self) -> None:
        setpriv = shutil.which("setpriv")
        wrapper = [setpriv, "--pdeathsig=KILL", "--"] if setpriv else []

        with self._log.open("ab") as log:
            self._output_start = log.tell()
            self.child = subprocess.Popen([*wrapper, *self._command], stdin=subprocess.DEVNULL, stdout=log, stderr=log, **self._options)
        self.should_run = True

    def stop(self) -> None:
        """Sends SIGTERM, and waits for the end."""
        self.child.terminate()
        self.child.wait(WAIT_SECONDS)
        self.should_run = False

    def kill(self) -> None:
        """Sends SIGKILL, and waits for the end."""
        if self.should_run:
            self.child.kill()
            self.child.wait()
        self.should_run = False

    def restart(self, env: Variables | None = None) -> None:
        """Kills the process unless it has ended, and starts it again."""
        self.kill()
        self._options["env"].update(env or {})
        self.start()

    def output(self) -> str:
        """What it has printed since its last start."""
        return self._log.read_bytes()[self._output_start :].decode(errors="replace")

    def report(self) -> str:
        return f"\n--- {self}, exit code {self.child.poll()}\n{last_lines(self._log)}"

    def wait_for(self, what: str, condition: Callable[[], T | None]) -> T:
        """Fails at once if the process ends before the condition holds."""

        def check() -> T | None:
            has_ended = self.child.poll() is not None
            result = condition()
            if has_ended and not result:
                raise RuntimeError(f"{self.name} has ended during the wait for {what}{self.report()}")
            return result

        return wait_for(f"{what} of {self.name}", check)

    def wait_for_output(self, pattern: str) -> re.Match[str]:
        return self.wait_for(f"the output /{pattern}/", lambda: re.search(pattern, self.output(), re.DOTALL))

    def wait_until_ready(self, address: str, path: str = "/ready") -> None:
        self.wait_for(f"the status 200 at {path}", lambda: status_of(address, path) == 200)


class Server(Process):
    """A process of Ursula. Addresses are `host:port`, and `operations` has the metrics."""

    address = ""
    operations = ""
    scheme = "http"

    def __str__(self) -> str:
        return f"{self.name} at {self.url}"

    @property
    def url(self) -> str:
        return f"{self.scheme}://{self.address}"


class Single(Server):
    """A node and a gateway in one process. Each start takes new ports, because another program may have the old ones."""

    def start(self) -> None:
        super().start()
        banner = self.wait_for_output(r"streams on (\w+)://(\S+).*http://(\S+)/metrics \(gateway\), http://(\S+)/metrics")
        self.scheme, self.address, self.operations, self.node_operations = banner.groups()
        self.wait_until_ready(self.operations)


class Member(Server):
    """A storage node or a gateway. It keeps its address through restarts, because the others know it."""

    def start(self) -> None:
        super().start()
        self.address, self.operations = self.wait_for_output(r" listen=(\S+) operations=(\S+)\s").groups()
        self._command = [f"--listen={self.address}" if word == f"--listen={ANY_PORT}" else word for word in self._command]


class LocalCluster(Server):
    """The parent of all members. `urls` are those of its gateways."""

    urls: Sequence[str] = ()

    def start(self) -> None:
        super().start()
        self.urls = self.wait_for_output(r"streams on ([^\n]+)\n")[1].split(" and ")

        addresses = [url.removeprefix("http://") for url in self.urls]
        self.address = addresses[0]
        for address in addresses:
            self.wait_until_ready(address)

    def kill(self) -> None:
        """Kills the members first. Otherwise they could still write while their folder is removed."""
        if self.should_run and self.urls and self.child.poll() is None:
            for member in self.pids()[1:]:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(member, signal.SIGKILL)
            self.wait_for("the end of the members", lambda: len(self.pids()) == 1)
        super().kill()

    def report(self) -> str:
        logs = sorted(self._log.with_suffix("").glob("*.log"))
        return super().report() + "".join(f"\n--- {log.stem}\n{last_lines(log)}" for log in logs)


@dataclass(frozen=True)
class Cluster:
    nodes: list[Member]
    gateways: list[Member]

    def start(self) -> None:
        """Brings all members back after `stop` or `kill`."""
        for member in (*self.nodes, *self.gateways):
            member.start()
        for gateway in self.gateways:
            gateway.wait_until_ready(gateway.operations)

    def stop(self) -> None:
        for member in (*self.gateways, *self.nodes):
            member.stop()

    def kill(self) -> None:
        for member in (*self.gateways, *self.nodes):
            member.kill()


def wait_for(what: str, condition: Callable[[], T | None]) -> T:
    """Returns the first result that counts as true."""
    deadline = time.monotonic() + WAIT_SECONDS
    pause = 0.005

    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited in vain for {what}")
        time.sleep(pause)
        pause = min(pause * 1.5, 0.05)

    return result


def status_of(address: str, path: str) -> int | None:
    """The status of a GET, or nothing without a response."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=5)) as connection:
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        except (OSError, http.client.HTTPException):
            return None


def free_ports(count: int) -> int:
    """The first of `count` consecutive free ports, for a program that cannot choose its own. Linux assigns only higher ones."""
    for first in range(20_000 + os.getpid() % 500 * 20, 32_000, 50):
        with contextlib.suppress(OSError), contextlib.ExitStack() as listeners:
            for port in range(first, first + count):
                listeners.enter_context(socket.create_server(("127.0.0.1", port)))
            return first

    raise RuntimeError(f"there are no {count} consecutive free ports")


def last_lines(log: Path) -> str:
    lines = log.read_text(errors="replace").splitlines(keepends=True)
    return "".join(lines[-LOG_LINES:])
