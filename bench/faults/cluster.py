"""Ursula in a trial: three nodes, two gateways and a balancer, and a stream in each group."""

import collections
import json
import time
from pathlib import Path
from typing import Any

from common import JSON, ROOT, SEGMENT_BYTES, Client, wait_for

from .hosts import ADDRESSES, ANY_GATEWAY, BALANCER, GATEWAYS, NODES, Hosts
from .plan import Setup
from .tokens import RUNS

BALANCER_FILES = {
    Setup.COMPOSE: ROOT / "compose/load-balancer/haproxy.cfg",
    Setup.ALB: Path(__file__).with_name("alb.cfg"),
}
NODE_ADDRESSES = {host: f"{ADDRESSES[host]}:4438" for host in NODES}


class Cluster:
    def __init__(self, hosts: Hosts, setup: Setup) -> None:
        self._hosts = hosts
        self._start_members()
        wait_for("leaders on all nodes", self._is_balanced)
        if setup == Setup.DIRECT:
            self.address = f"{ANY_GATEWAY}:4437"
        else:
            self._start_balancer(BALANCER_FILES[setup])
            self.address = f"{ADDRESSES[BALANCER]}:4437"

        streams = self._create_streams()
        # Both have an item for each run.
        self._groups = list(streams)
        self.streams = list(streams.values())

    def leaders(self) -> list[str | None]:
        """The host that leads each run now."""
        leaders = self._leaders()
        return [leaders.get(group) for group in self._groups]

    def terms(self) -> int:
        """The sum over all groups. Each election adds to it."""
        return sum(group["term"] for group in self._ask("status")["groups"])

    def _start_members(self) -> None:
        """The launcher gives them the names of their hosts."""
        flags = [f"--groups={RUNS}", f"--segment-bytes={SEGMENT_BYTES}"]
        nodes = []
        for number, host in enumerate(NODES, 1):
            operations = f"{ADDRESSES[host]}:4439"
            nodes.append(self._hosts.node(number, f"--zone={host}", *flags, listen=NODE_ADDRESSES[host], operations=operations))
        self._hosts.init(nodes)

        for number, host in enumerate(GATEWAYS, 1):
            listen, operations = f"{ADDRESSES[host]}:4437", f"{ADDRESSES[host]}:4436"
            self._hosts.gateway(number, nodes, f"--allowed-host={ANY_GATEWAY}", listen=listen, operations=operations)

    def _start_balancer(self, source: Path) -> None:
        # Names come from /etc/hosts, and the balancer shares its ports with the gateways.
        text = source.read_text().replace(" resolvers docker", "")
        text = text.replace("bind :", f"bind {ADDRESSES[BALANCER]}:")
        config = self._hosts.folder / "haproxy.cfg"
        config.write_text(text)
        self._hosts.start(BALANCER, ["haproxy", "-n", "500", "-f", str(config)], {"URSULA_IS_OPEN": "1"})
        self._hosts.wait_until_ready(BALANCER, 4437)

    def _create_streams(self) -> dict[int, str]:
        """One name for each group."""
        streams: dict[int, str] = {}
        number = 0
        while len(streams) < RUNS:
            name = f"run-{number}"
            streams.setdefault(self._ask("find", name)["group"], name)
            number += 1
        for name in streams.values():
            Client(self.address).send("PUT", f"/v1/stream/{name}", headers=JSON)
        return streams

    def _is_balanced(self) -> bool:
        # Each question starts a process, which takes CPU time from the other trials.
        time.sleep(0.3)
        counts = collections.Counter(self._leaders().values())
        return counts.total() == RUNS and max(counts.values()) - min(counts[host] for host in NODES) <= 1

    def _leaders(self) -> dict[int, str]:
        """The host that leads each group, without the meta group."""
        status = self._ask("status")
        by_address = {address: host for host, address in NODE_ADDRESSES.items()}
        by_id = {node["id"]: by_address[node["address"]] for node in status["nodes"]}
        groups = [group for group in status["groups"] if group["id"] != 0 and group.get("leader")]
        return {group["id"]: by_id[group["leader"]] for group in groups}

    def _ask(self, *command: str) -> Any:
        flags = ["--output=json", f"--address={NODE_ADDRESSES[NODES[0]]}"]
        return json.loads(self._hosts.ursula("cluster", *command, *flags))
