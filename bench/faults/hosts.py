"""The hosts of a trial and their faults. A host is a process with its own name and loopback address."""

import itertools
import os
import signal
import subprocess
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from common import Launcher

NODES = ("storage-node-1", "storage-node-2", "storage-node-3")
GATEWAYS = ("gateway-1", "gateway-2")
BALANCER = "balancer"
# This name has the addresses of both gateways, in their order.
ANY_GATEWAY = "gateways"
SERVERS = (*NODES, *GATEWAYS, BALANCER)
ADDRESSES = {"client": "127.0.0.1"} | {host: f"127.0.0.{number}" for number, host in enumerate(SERVERS, 16)}
GROUP_IDS = {host: number for number, host in enumerate(SERVERS, 60_000)}

# On loopback, every connection comes from 127.0.0.1. The chain `sources` gives it the address of its host instead,
# by the group id of the process. Packets are dropped at the receiver, so that the sender sees no error.
FIREWALL = """
table ip hosts {
    set cut { type ipv4_addr . ipv4_addr; }
    chain sources { type nat hook postrouting priority 100; }
    chain links { type filter hook prerouting priority 0; ct reply ip saddr . ct reply ip daddr @cut drop; }
}
"""


class Hosts(Launcher):
    """Changes the mounts and the firewall of its namespaces. The kernel ends all hosts when the trial ends."""

    def __init__(self, program: Path, folder: Path) -> None:
        if os.getpid() != 1:
            raise SystemExit("a trial needs its own namespaces: run bench/freezes.py")
        super().__init__(program, folder)
        self.data = folder / "data"
        self.data.mkdir(exist_ok=True)
        run("mount", "-t", "tmpfs", "data", self.data)
        run("cc", "-shared", "-fPIC", "-o", self.data / "disk.so", Path(__file__).with_name("disk.c"))

        names = [f"{address} {host}\n" for host, address in ADDRESSES.items()]
        names += [f"{ADDRESSES[host]} {ANY_GATEWAY}\n" for host in GATEWAYS]
        (self.data / "hosts").write_text("".join(names))
        run("mount", "--bind", self.data / "hosts", "/etc/hosts")

        run("ip", "link", "set", "lo", "up")
        rules = [f"add rule hosts sources skgid {GROUP_IDS[host]} snat to {ADDRESSES[host]}" for host in SERVERS]
        run("nft", "\n".join([FIREWALL, *rules]))

    def data_folder(self, name: str) -> Path:
        return self.data / name

    def options(self, name: str) -> dict[str, Any]:
        env = {
            "PATH": os.environ["PATH"],
            "LD_PRELOAD": str(self.data / "disk.so"),
            "SYNC_DELAY_LINK": str(self.data / f"{name}.delay"),
        }
        return {"env": env, "group": GROUP_IDS[name]}

    def wait_until_ready(self, host: str, port: int, path: str = "/ready") -> None:
        self.processes[host].wait_until_ready(f"{ADDRESSES[host]}:{port}", path)

    def kill(self, host: str) -> None:
        self.processes[host].kill()

    def pause(self, host: str, seconds: float) -> None:
        child = self.processes[host].child
        child.send_signal(signal.SIGSTOP)
        time.sleep(seconds)
        child.send_signal(signal.SIGCONT)

    def cut(self, hosts: Iterable[str], others: Iterable[str]) -> None:
        """Drops all packets between the two sides, in both directions."""
        links = set()
        for host, other in itertools.product(hosts, others):
            links.add(f"{ADDRESSES[host]} . {ADDRESSES[other]}")
            links.add(f"{ADDRESSES[other]} . {ADDRESSES[host]}")
        run("nft", f"add element hosts cut {{ {', '.join(links)} }}")

    def silence(self, *hosts: str) -> None:
        self.cut(hosts, ADDRESSES.keys() - hosts)

    def delay_syncs(self, host: str, delay_ms: int) -> None:
        (self.data / f"{host}.delay").symlink_to(str(delay_ms))


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True)
