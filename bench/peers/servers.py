"""The compared servers: how each one is started, and what an acknowledged append guarantees."""

import contextlib
import dataclasses
import functools
import os
import socket
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import SplitResult, urlsplit

sys.path.append(str(Path(__file__).resolve().parents[2] / "clients/testing"))
from launcher import ROOT, TARGET, Launcher, Process, free_ports, status_of  # noqa: E402, F401

OURS = TARGET / "release" / "ursula"
PEERS = TARGET / "peers"

# The first two are crates, Redis is from conda-forge, and NATS from Debian. The crate `ursula` is Tonbo's server.
VERSIONS = {"durable-streams": "0.1.5", "ursula": "0.11.5", "redis-server": "8.8.0", "nats-server": "2.15.1"}
REDIS = PEERS / f"redis-{VERSIONS['redis-server']}" / "bin" / "redis-server"
NATS = PEERS / f"nats-{VERSIONS['nats-server']}" / "usr" / "sbin" / "nats-server"
# Only bench/freezes.py uses etcd, which is from Debian too.
ETCD_VERSION = "3.5.30"
ETCD = PEERS / f"etcd-{ETCD_VERSION}" / "usr" / "bin" / "etcd"
# Client libraries of Redis and NATS, from npm and PyPI.
LIBRARIES = {"node": ("redis@6.4.0", "nats@2.29.3"), "python": ("redis[hiredis]==8.2.1", "nats-py==2.17.0", "aiohttp==3.14.5")}

DISCARD_SECONDS = 4


@dataclasses.dataclass(frozen=True)
class Server:
    """In commands, files and the URL, {program}, {dir} and {port0} to {port9} are filled in for each run.

    A peer serves clients at {port0}. Our server gets its addresses from the launcher.
    """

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
    # A URL for each command that answers once it is ready. By default, the addresses in `url`.
    probes: tuple[str, ...] = ()

    def heading(self) -> str:
        name = self.title if self.package else "Ursula"
        return f"{name}, {self.setup or self.promise}"


def ours(title, promise, command, **environment):
    return Server(OURS, promise, (command,), title=title, environment=environment, setup=f"one process, {promise}")


def our_cluster(groups):
    """A deployed cluster has 8 groups by default, and `cluster local` would choose fewer. The peers have no object store."""
    promise = "synced to disk on two of three nodes"
    command = "{program} cluster local --gateways 1"
    title = f"3 nodes, {groups} group{'s' * (groups > 1)}"
    server = ours(title, promise, command, URSULA_NODE_GROUPS=str(groups), URSULA_NODE_STORE="none")
    return dataclasses.replace(server, setup=f"{title}, synced")


def redis(promise, settings):
    """Without snapshots and rewrites of its log, which would fork and take CPU time."""
    config = 'bind 127.0.0.1\nport {port0}\ndir "{dir}"\nsave ""\nauto-aof-rewrite-percentage 0\n' + settings
    command, url = "{program} {dir}/redis.conf", "redis://127.0.0.1:{port0}"
    return Server(REDIS, promise, (command,), {"redis.conf": config}, package="redis-server", title="Redis", url=url)


def nats(streams: int, is_synced: bool = False) -> Server:
    """Three servers. The streams of a load are subjects of `streams` JetStream streams with three replicas."""
    address = lambda port: f"127.0.0.1:{{port{port}}}"
    routes = ",".join(f"nats://{address(node + 3)}" for node in range(3))
    commands = tuple(
        f"{{program}} --config {{dir}}/nats.conf --store_dir {{dir}}/data-{node} --name node-{node} "
        f"--addr 127.0.0.1 --port {{port{node}}} --cluster_name bench --cluster nats://{address(node + 3)} --routes {routes}"
        for node in range(3)
    )
    arguments = ("--nats-replicas", "3", "--nats-streams", str(streams))
    url = "nats://" + ",".join(map(address, range(3)))

    promise, settings = ("3 servers, synced", "sync_interval: always") if is_synced else ("3 servers, not synced", "")
    files = {"nats.conf": "jetstream {{ " + settings + " }}\n"}
    return Server(NATS, promise, commands, files, arguments, "nats-server", "NATS", url)


def tonbo(groups: int) -> Server:
    """Three nodes behind its gateway. Without an object store, a group must have room for all appends."""
    nodes = (1, 2, 3)
    address = lambda port: f"127.0.0.1:{{port{port}}}"

    def settings(node: int) -> str:
        lines = ["[server]", 'cluster_id = "bench"', f'listen = "{address(node)}"']
        lines += [f'cluster_listen = "{address(node + 3)}"', f'admin_listen = "{address(node + 6)}"']
        lines += ["[storage.cold]", 'max_hot_size_per_group = "4GiB"']
        lines += ["[raft]", f"node_id = {node}", f"group_count = {groups}"]
        lines += ["[raft.wal]", f'path = "{{dir}}/data-{node}"', 'fsync = "always"']

        for peer in nodes:
            lines += ["[[raft.peers]]", f"node_id = {peer}", f'url = "http://{address(peer + 3)}"']
            lines += [f'client_url = "http://{address(peer)}"']
        return "\n".join(lines)

    upstreams = " ".join(f"--upstream http://{address(node)}" for node in nodes)
    gateway = f"{{program}} gateway --listen {address(0)} {upstreams} --raft-group-count {groups}"

    return Server(
        PEERS / "bin" / "ursula",
        "3 nodes, synced",
        commands=(*(f"{{program}} server --config {{dir}}/{node}.toml" for node in nodes), gateway),
        files={f"{node}.toml": settings(node) for node in nodes},
        arguments=("--root", "/bench", "--create-bucket"),
        package="ursula",
        title="Tonbo's server",
        environment={"RUST_LOG": "warn"},
        probes=(*(f"http://{address(node)}/__ursula/ready" for node in nodes), f"tcp://{address(0)}"),
    )


def nats_synced() -> Server:
    config = 'listen: "127.0.0.1:{port0}"\njetstream {{ store_dir: "{dir}/data", sync_interval: always }}\n'
    command, url = "{program} --config {dir}/nats.conf", "nats://127.0.0.1:{port0}"
    files = {"nats.conf": config}
    return Server(NATS, "synced to disk", (command,), files, package="nats-server", title="NATS", url=url)


def durable_streams(promise, flags=""):
    command = "{program} --port {port0} --data-dir {dir}/data " + flags
    return Server(PEERS / "bin" / "durable-streams-server", promise, (command,), package="durable-streams", title="`durable-streams`")


DEV = "{program} dev"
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
    "nats-3-fsync": nats(streams=1, is_synced=True),
    "nats-3-fsync-streams-3": nats(streams=3, is_synced=True),
    **{f"tonbo-{groups}": tonbo(groups) for groups in (1, 8)},
    "durable-streams-memory": durable_streams("in the page cache", "--durability memory"),
    "durable-streams-fsync": durable_streams("synced to disk"),
}


@contextlib.contextmanager
def scratch() -> Iterator[str]:
    """A folder for the servers of all rounds of a row. Their files are not removed between measurements: on a file system with
    `discard`, that stops every sync for 100 ms and more, some seconds later."""
    TARGET.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="bench-", dir=TARGET, ignore_cleanup_errors=True) as folder:
        yield folder
    os.sync()
    time.sleep(DISCARD_SECONDS)


@dataclasses.dataclass(frozen=True)
class Running:
    url: str
    processes: list[Process]

    def pids(self) -> list[int]:
        return [pid for process in self.processes for pid in process.pids()]


@contextlib.contextmanager
def start(server: Server, parent: str) -> Iterator[Running]:
    """A new server with an empty directory on the disk."""
    folder = Path(tempfile.mkdtemp(dir=parent))
    first = free_ports(10)
    names = {f"port{n}": first + n for n in range(10)} | {"dir": folder, "program": server.program}
    for name, text in server.files.items():
        (folder / name).write_text(text.format_map(names))

    commands = [command.format_map(names).split() for command in server.commands]
    env = server.environment | {"TMPDIR": str(folder)}

    with Launcher(server.program, folder) as launcher:
        match commands:
            case [[_, "dev", *flags]]:
                url = launcher.single(*flags, env=env).url
            case [[_, "cluster", "local", *flags]]:
                url = launcher.local_cluster(*flags, env=env).url
            case _:
                url = server.url.format_map(names)
                start_peer(launcher, commands, env, [probe.format_map(names) for probe in server.probes] or probes_of(url))

        yield Running(url, list(launcher.processes.values()))


def probes_of(url: str) -> list[str]:
    """Redis and NATS only have to listen: the load generator waits until JetStream has its leaders."""
    scheme, addresses = url.split("://")
    return [f"{url}/v1/stream/none"] if scheme == "http" else [f"tcp://{address}" for address in addresses.split(",")]


def start_peer(launcher: Launcher, commands: list[list[str]], env: dict[str, str], probes: list[str]) -> None:
    processes = [launcher.start(f"peer-{number}", command, env) for number, command in enumerate(commands)]

    for process, probe in zip(processes, probes, strict=True):
        process.wait_for("a response", functools.partial(serves, urlsplit(probe)))


def serves(probe: SplitResult) -> bool:
    if probe.scheme == "http":
        status = status_of(probe.netloc, probe.path)
        return status is not None and status < 500

    with socket.socket() as connection:
        return connection.connect_ex((probe.hostname, probe.port)) == 0
