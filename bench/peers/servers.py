"""The compared servers: how each one is started, and what an acknowledged append guarantees."""

import contextlib
import dataclasses
import http.client
import os
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
OURS = TARGET / "deploy" / "ursula"
PEERS = TARGET / "peers"

# The first is from the Rust crate registry, Redis is from conda-forge, and NATS from Debian.
VERSIONS = {"durable-streams": "0.1.5", "redis-server": "8.8.0", "nats-server": "2.15.1"}
REDIS = PEERS / f"redis-{VERSIONS['redis-server']}" / "bin" / "redis-server"
NATS = PEERS / f"nats-{VERSIONS['nats-server']}" / "usr" / "sbin" / "nats-server"
# Only bench/freezes.py uses etcd, which is from Debian too.
ETCD_VERSION = "3.5.30"
ETCD = PEERS / f"etcd-{ETCD_VERSION}" / "usr" / "bin" / "etcd"
# Client libraries of Redis and NATS, from npm and PyPI.
LIBRARIES = {"node": ("redis@6.4.0", "nats@2.29.3"), "python": ("redis[hiredis]==8.2.1", "nats-py==2.17.0")}

START_SECONDS = 30
DISCARD_SECONDS = 4


@dataclasses.dataclass(frozen=True)
class Server:
    """In commands, files and the URL, {program}, {dir} and {port0} to {port9} are filled in for each run. {port0} serves clients."""

    program: Path
    promise: str
    commands: tuple[str, ...]
    files: dict[str, str] = dataclasses.field(default_factory=dict)
    # Additional arguments of the load generator.
    arguments: tuple[str, ...] = ()
    # The key of a peer in VERSIONS.
    package: str | None = None
    # The name in the summary.
    title: str = ""
    url: str = "http://127.0.0.1:{port0}"
    environment: dict[str, str] = dataclasses.field(default_factory=dict)
    # For the heading of a column, if the promise is too long or leaves out the setup.
    setup: str = ""

    def heading(self) -> str:
        name = self.title if self.package else "Ursula"
        return f"{name}, {self.setup or self.promise}"


def ours(title, promise, command, **environment):
    return Server(OURS, promise, (command,), title=title, environment=environment, setup=f"one process, {promise}")


def our_cluster(groups):
    """A deployed cluster has 8 groups by default, and `cluster local` would choose fewer. The peers have no object store."""
    promise = "synced to disk on two of three nodes"
    command = "{program} cluster local --gateways 1 --dir {dir}/data --listen 127.0.0.1:{port0}"
    title = f"3 nodes, {groups} group{'s' * (groups > 1)}"
    server = ours(title, promise, command, URSULA_NODE_GROUPS=str(groups), URSULA_NODE_STORE="none")
    return dataclasses.replace(server, setup=f"{title}, synced")


def redis(promise, settings):
    """Without snapshots and rewrites of its log, which would fork and take CPU time."""
    config = 'bind 127.0.0.1\nport {port0}\ndir "{dir}"\nsave ""\nauto-aof-rewrite-percentage 0\n' + settings
    command, url = "{program} {dir}/redis.conf", "redis://127.0.0.1:{port0}"
    return Server(REDIS, promise, (command,), {"redis.conf": config}, package="redis-server", title="Redis", url=url)


def nats(streams):
    """Three servers. The streams of a load are subjects of `streams` JetStream streams with three replicas."""
    address = lambda port: f"127.0.0.1:{{port{port}}}"
    routes = ",".join(f"nats://{address(node + 3)}" for node in range(3))
    commands = tuple(
        f"{{program}} --jetstream --store_dir {{dir}}/data-{node} --name node-{node} --addr 127.0.0.1 --port {{port{node}}} "
        f"--cluster_name bench --cluster nats://{address(node + 3)} --routes {routes}"
        for node in range(3)
    )
    arguments = ("--nats-replicas", "3", "--nats-streams", str(streams))
    url = "nats://" + ",".join(map(address, range(3)))
    return Server(NATS, "3 servers, not synced", commands, {}, arguments, "nats-server", "NATS", url)


def nats_synced() -> Server:
    config = 'listen: "127.0.0.1:{port0}"\njetstream {{ store_dir: "{dir}/data", sync_interval: always }}\n'
    command, url = "{program} --config {dir}/nats.conf", "nats://127.0.0.1:{port0}"
    files = {"nats.conf": config}
    return Server(NATS, "synced to disk", (command,), files, package="nats-server", title="NATS", url=url)


def durable_streams(promise, flags=""):
    command = "{program} --port {port0} --data-dir {dir}/data " + flags
    return Server(PEERS / "bin" / "durable-streams-server", promise, (command,), package="durable-streams", title="`durable-streams`")


DEV = "{program} dev --listen 127.0.0.1:{port0} --operations-listen 127.0.0.1:{port1} --node-operations-listen 127.0.0.1:{port2}"
SERVERS = {
    "ours-memory": ours("in memory", "in memory", DEV),
    # Batches fill the default of 2 GiB within seconds. Redis has no limit.
    "ours-memory-8gib": ours("in memory", "in memory", DEV + f" --hot-bytes {8 << 30}"),
    "ours-fsync": ours("synced", "synced to disk", DEV + " --data-dir {dir}/data --store none"),
    **{f"ours-cluster-{groups}": our_cluster(groups) for groups in (1, 8, 32)},
    "redis-memory": redis("in memory", "appendonly no\n"),
    "redis-fsync": redis("synced to disk", "appendonly yes\nappendfsync always\n"),
    "nats-fsync": nats_synced(),
    "nats-3": nats(streams=1),
    "nats-3-streams-3": nats(streams=3),
    "durable-streams-memory": durable_streams("in the page cache", "--durability memory"),
    "durable-streams-fsync": durable_streams("synced to disk"),
}


def free_ports(count):
    """The first of `count` consecutive free ports."""
    for first in range(20000 + os.getpid() % 500 * 20, 32000, 50):
        sockets = [socket.socket() for _ in range(count)]
        try:
            for port, listener in enumerate(sockets, first):
                listener.bind(("127.0.0.1", port))
            return first
        except OSError:
            continue
        finally:
            for listener in sockets:
                listener.close()
    raise SystemExit("no free ports")


@contextlib.contextmanager
def scratch() -> Iterator[str]:
    """A folder for the servers of all rounds of a row. Their files are not removed between measurements: on a file system with
    `discard`, that stops every sync for 100 ms and more, some seconds later."""
    TARGET.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="bench-", dir=TARGET, ignore_cleanup_errors=True) as folder:
        yield folder
    os.sync()
    time.sleep(DISCARD_SECONDS)


class Running:
    """A newly started server with an empty directory on the disk; it ends with the `with` block."""

    def __init__(self, server, folder):
        self.server, self.folder = server, folder

    def __enter__(self):
        self.dir = tempfile.mkdtemp(dir=self.folder)
        first = free_ports(40)
        names = {f"port{n}": first + n for n in range(10)} | {"dir": self.dir, "program": self.server.program}
        self.url = self.server.url.format_map(names)
        for name, text in self.server.files.items():
            Path(self.dir, name).write_text(text.format_map(names))
        self.log = open(Path(self.dir, "log"), "wb+")
        self.processes = []
        try:
            for command in self.server.commands:
                command = command.format_map(names).split()
                environment = os.environ | self.server.environment | {"TMPDIR": self.dir}
                process = subprocess.Popen(
                    command, env=environment, process_group=0, stdout=self.log, stderr=self.log, stdin=subprocess.DEVNULL
                )
                self.processes.append(process)
            self.wait_until_it_serves()
        except BaseException:
            self.__exit__()
            raise
        return self

    def wait_until_it_serves(self):
        late = time.monotonic() + START_SECONDS
        while time.monotonic() < late and all(process.poll() is None for process in self.processes):
            with contextlib.suppress(OSError, http.client.HTTPException):
                if self.serves():
                    return
            time.sleep(0.05)
        self.log.seek(0)
        raise SystemExit(f"{' '.join(self.server.commands)} does not serve:\n{self.log.read().decode(errors='replace')[-2000:]}")

    def serves(self):
        """Redis and NATS only have to listen: the load generator waits until JetStream has its leaders."""
        scheme, addresses = self.url.split("://")
        if scheme == "http":
            with contextlib.closing(http.client.HTTPConnection(addresses, timeout=5)) as connection:
                connection.request("GET", "/v1/stream/none")
                return connection.getresponse().status < 500
        for address in addresses.split(","):
            host, port = address.split(":")
            socket.create_connection((host, int(port)), timeout=5).close()
        return True

    def pids(self):
        """The processes of the server, with their children."""
        found = [process.pid for process in self.processes]
        for pid in found:
            for children in Path(f"/proc/{pid}/task").glob("*/children"):
                found += map(int, children.read_text().split())
        return found

    def __exit__(self, *_):
        for process in self.processes:
            # Each process leads a process group, so this also ends its children.
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        self.log.close()
