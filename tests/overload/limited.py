"""Runs servers as a container would: in a control group with a limit of memory, and with few descriptors."""

import contextlib
import dataclasses
import os
import re
import resource
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

MEMORY_BYTES = 512 << 20
DESCRIPTORS = 1024


class NoControlGroupsError(Exception):
    """This user cannot create a control group with a limit of memory."""


@dataclasses.dataclass
class Server:
    name: str
    process: subprocess.Popen[bytes]
    log: Path
    peak_memory_bytes: int = 0
    peak_descriptors: int = 0

    def sample(self) -> None:
        """Notes what the process uses. The limit also counts the file cache, but that gives way."""
        with contextlib.suppress(OSError):
            found = re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())
            self.peak_memory_bytes = max(self.peak_memory_bytes, int(found[1]) << 10 if found else 0)
            self.peak_descriptors = max(self.peak_descriptors, len(os.listdir(f"/proc/{self.process.pid}/fd")))


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port: int = listener.getsockname()[1]
        return port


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


@contextlib.contextmanager
def running(name: str, command: list[str], folder: Path, environment: dict[str, str], is_limited: bool) -> Iterator[Server]:
    with contextlib.ExitStack() as stack:
        group = stack.enter_context(control_group(name)) if is_limited else None

        def limit() -> None:
            if group:
                (group / "cgroup.procs").write_text(str(os.getpid()))
                resource.setrlimit(resource.RLIMIT_NOFILE, (DESCRIPTORS, DESCRIPTORS))

        log = folder / f"{name}.log"
        output = stack.enter_context(log.open("w"))
        process = stack.enter_context(subprocess.Popen(command, stdout=output, stderr=output, env=environment, preexec_fn=limit))
        stack.callback(process.kill)
        yield Server(name, process, log)
