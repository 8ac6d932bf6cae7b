"""What the benchmarks in this folder share: the launcher, a client that measures its requests, and the figures of processes."""

import contextlib
import dataclasses
import http.client
import os
import re
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "clients/testing"))
from launcher import BUCKET, ROOT, STORE_VARIABLES, TARGET, WAIT_SECONDS, Cluster, Launcher, Process, Single, wait_for  # noqa: E402, F401

URSULA = TARGET / "release" / "ursula"
JSON = {"Content-Type": "application/json"}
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


@contextlib.contextmanager
def launch(program: Path, directory: Path | None = None) -> Iterator[Launcher]:
    """A launcher with a temporary folder in this directory, whose disk is thus measured."""
    if directory:
        directory.mkdir(parents=True, exist_ok=True)

    with tempfile.TemporaryDirectory(dir=directory) as folder, Launcher(program, Path(folder)) as launcher:
        yield launcher


def metric(address: str, name: str) -> float:
    """The sum over all labels."""
    text = Client(address).send("GET", "/metrics").body.decode()
    return sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)$", text, re.M)))


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def conclude(are_goals_met: bool) -> None:
    """A missed goal is a result, so it does not fail the benchmark."""
    print("all goals are met" if are_goals_met else "a goal is MISSED")
