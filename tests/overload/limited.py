"""Runs servers as a container would: in a control group with a limit of memory, and with few descriptors."""

import contextlib
import dataclasses
import os
import re
import resource
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2] / "clients/testing"))
from launcher import BUCKET, STORE_VARIABLES, Launcher, Process  # noqa: E402

MEMORY_BYTES = 512 << 20
DESCRIPTORS = 1024


class NoControlGroupsError(Exception):
    """This user cannot create a control group with a limit of memory."""


class Deployment(Launcher):
    """Its servers have default settings, whatever the environment says. Its methods return the address of the gateway."""

    def __init__(self, program: Path) -> None:
        super().__init__(program)
        self._unlimited = {"minio"}

    def start_single(self) -> str:
        return self.single(f"--data-dir={self.folder}/data").address

    def start_cluster(self, minio: Path, is_gateway_limited: bool) -> str:
        if not is_gateway_limited:
            self._unlimited.add("gateway-1")

        store = self.minio(minio)
        cluster = self.cluster(f"--store=s3://{BUCKET}/main", f"--store-endpoint=http://{store}", "--store-path-style=true")
        return cluster.gateways[0].address

    def options(self, name: str) -> dict[str, Any]:
        env = {"PATH": os.environ["PATH"], "NO_COLOR": "1", **STORE_VARIABLES}
        if name in self._unlimited:
            return {"env": env}

        group = self.cleanup.enter_context(control_group(name))

        def limit() -> None:
            (group / "cgroup.procs").write_text(str(os.getpid()))
            resource.setrlimit(resource.RLIMIT_NOFILE, (DESCRIPTORS, DESCRIPTORS))

        return {"env": env, "preexec_fn": limit}

    def servers(self) -> list["Usage"]:
        return [Usage(process) for name, process in self.processes.items() if name != "minio"]


@dataclasses.dataclass
class Usage:
    process: Process
    peak_memory_bytes: int = 0
    peak_descriptors: int = 0

    def sample(self) -> None:
        """Notes what the process uses. The limit also counts the file cache, but that gives way."""
        with contextlib.suppress(OSError):
            found = re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())
            self.peak_memory_bytes = max(self.peak_memory_bytes, int(found[1]) << 10 if found else 0)
            self.peak_descriptors = max(self.peak_descriptors, len(os.listdir(f"/proc/{self.process.pid}/fd")))


@contextlib.contextmanager
def control_group(name: str) -> Iterator[Path]:
    """In version 1 it is a child of our own group. Version 2 allows no children with limits there, so it is a sibling."""
    own = Path("/proc/self/cgroup").read_text()
    if found := re.search(r"^\d+:memory:/(.*)$", own, re.M):
        parent, limit = Path("/sys/fs/cgroup/memory", found[1]), "memory.limit_in_bytes"
    else:
        parent, limit = Path("/sys/fs/cgroup", os.path.dirname(own.partition("0::/")[2].strip())), "memory.max"

    group = parent / f"ursula-{name}-{os.getpid()}"
    with contextlib.ExitStack() as stack:
        try:
            group.mkdir()
            stack.callback(group.rmdir)
            (group / limit).write_text(str(MEMORY_BYTES))
        except OSError as error:
            raise NoControlGroupsError(error) from error
        yield group
