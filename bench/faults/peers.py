"""NATS and etcd in a trial, at their best: writers use a surviving server and retry early, and no reader is needed."""

import base64
import contextlib
import http.client
import itertools
import json
import socket
import statistics
import time
import uuid
from pathlib import Path
from typing import Any, Protocol

from common import Client, metric, wait_for

from .hosts import ADDRESSES, NODES, Hosts
from .tokens import RUNS, Arrivals

TIMEOUT_SECONDS = 0.2
RETRY_SECONDS = 0.05


class Peer(Protocol):
    # The server that leads the most runs.
    victim: str

    def append(self, run: int, token: int) -> bool:
        """Makes one attempt, and returns whether it was acknowledged."""


def write(peer: Peer, run: int, arrivals: Arrivals) -> None:
    for token in itertools.count():
        time.sleep(max(0, arrivals.due(token) - time.monotonic()))
        while not peer.append(run, token):
            time.sleep(RETRY_SECONDS)
        arrivals.record(run, token)


def survivor(victim: str) -> str:
    return next(host for host in NODES if host != victim)


class Nats:
    """Each run has a JetStream stream with three replicas, and so its own Raft group."""

    def __init__(self, hosts: Hosts, program: Path) -> None:
        routes = {host: f"nats://{ADDRESSES[host]}:6222" for host in NODES}
        for host in NODES:
            command = [str(program), "--jetstream", f"--store_dir={hosts.data / host}", f"--name={host}"]
            command += [f"--addr={ADDRESSES[host]}", "--http_port=8222", "--cluster_name=bench"]
            command += [f"--cluster={routes[host]}", f"--routes={','.join(routes.values())}"]
            hosts.start(host, command)
        for host in NODES:
            hosts.wait_until_ready(host, 8222, "/healthz")
        self._leaders: list[str] = []
        for _ in range(RUNS):
            wait_for("a stream", self._create_next_stream)
        self.victim = statistics.mode(self._leaders)

    def append(self, run: int, token: int) -> bool:
        reply = self._request(survivor(self.victim), f"run-{run}", {"token": token}, TIMEOUT_SECONDS)
        return "seq" in reply and "error" not in reply

    def _create_next_stream(self) -> bool:
        name = f"run-{len(self._leaders)}"
        settings = {"name": name, "storage": "file", "num_replicas": len(NODES)}
        reply = self._request(NODES[0], f"$JS.API.STREAM.CREATE.{name}", settings, timeout=2)
        leader = reply.get("cluster", {}).get("leader")
        if leader:
            self._leaders.append(leader)
        return bool(leader)

    def _request(self, host: str, subject: str, message: object, timeout: float) -> dict[str, Any]:
        """The reply, which is empty after a timeout. A new connection cannot get the reply to an earlier attempt."""
        inbox = f"_INBOX.{uuid.uuid4().hex}"
        body = json.dumps(message)
        commands = ['CONNECT {"verbose":false}', f"SUB {inbox} 1", f"PUB {subject} {inbox} {len(body)}", body, ""]
        with contextlib.suppress(OSError), socket.create_connection((ADDRESSES[host], 4222), timeout) as connection:
            connection.sendall("\r\n".join(commands).encode())
            with connection.makefile("rb") as lines:
                for line in lines:
                    if line.startswith(b"MSG "):
                        length = int(line.split()[-1])
                        return dict(json.loads(lines.read(length)))
        return {}


class Etcd:
    """Each run has a key, in the only Raft group."""

    def __init__(self, hosts: Hosts, program: Path) -> None:
        members = {host: f"http://{ADDRESSES[host]}:2380" for host in NODES}
        cluster = ",".join(f"{host}={url}" for host, url in members.items())
        for host in NODES:
            url = f"http://{ADDRESSES[host]}:2379"
            command = [str(program), f"--name={host}", f"--data-dir={hosts.data / host}"]
            command += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--initial-cluster={cluster}"]
            command += [f"--listen-peer-urls={members[host]}", f"--initial-advertise-peer-urls={members[host]}"]
            hosts.start(host, command)
        for host in NODES:
            hosts.wait_until_ready(host, 2379, "/health")
        self.victim = next(host for host in NODES if metric(f"{ADDRESSES[host]}:2379", "etcd_server_is_leader"))
        self._clients = [Client(f"{ADDRESSES[survivor(self.victim)]}:2379") for _ in range(RUNS)]
        for client in self._clients:
            client.connection.timeout = TIMEOUT_SECONDS

    def append(self, run: int, token: int) -> bool:
        key = base64.b64encode(f"run-{run}".encode()).decode()
        value = base64.b64encode(str(token).encode()).decode()
        client = self._clients[run]
        try:
            return client.attempt("POST", "/v3/kv/put", json.dumps({"key": key, "value": value})).status == 200
        except (OSError, http.client.HTTPException):
            # The next attempt connects again.
            client.connection.close()
            return False
