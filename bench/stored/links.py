"""The TCP payload that tokens cause between three nodes in three zones, and between them and a gateway."""

import collections
import contextlib
import dataclasses
import http.client
import itertools
import json
import re
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from common import JSON, Client, Launcher, wait_for

from . import load
from .load import Run
from .trial import Subject, Trial, append

GROUPS = 8
TOKENS_PER_SECOND = 40
# Of each run. The shortest run has more.
EVENTS = 160
IDLE_SECONDS = 3
LINKS = ("between nodes", "between gateway and nodes")


@dataclasses.dataclass(frozen=True)
class Shape:
    name: str
    runs: int
    shares_requests: bool = True
    has_readers: bool = False


SHAPES = [
    Shape("shared requests", 1000),
    Shape("shared requests", 100),
    Shape("shared requests", 10),
    Shape("single appends", 100, shares_requests=False),
    Shape("single appends", 10, shares_requests=False),
    Shape("shared requests and live readers", 100, has_readers=True),
]


@dataclasses.dataclass(frozen=True)
class Cluster:
    gateway: str
    gateway_pid: int
    nodes: list[str]

    def payloads(self) -> dict[tuple[str, str, str], int]:
        """Bytes in both directions of each connection to a node, by its kind of link and its addresses."""
        payloads = {}
        command = ["ss", "--tcp", "--info", "--numeric", "--processes", "--oneline", "state", "established"]
        for line in subprocess.check_output(command, text=True).splitlines():
            source, target = line.split()[2:4]
            if target in self.nodes:
                link = LINKS[1] if f"pid={self.gateway_pid}," in line else LINKS[0]
                payloads[link, source, target] = sum(map(int, re.findall(r"bytes_(?:acked|received):(\d+)", line)))
        return payloads

    @contextlib.contextmanager
    def counting(self) -> Iterator[dict[str, int]]:
        """Yields the bytes by the kind of link, which it fills in at the end."""
        totals = dict.fromkeys(LINKS, 0)
        before = self.payloads()
        yield totals
        after = self.payloads()
        if closed := before.keys() - after.keys():
            raise SystemExit(f"connections have closed, and their bytes are unknown: {closed}")
        for connection, size in after.items():
            totals[connection[0]] += size - before.get(connection, 0)


def measure(trial: Trial) -> None:
    for subject in trial.subjects:
        numbers = itertools.count()
        with start(subject) as cluster:
            with cluster.counting() as totals:
                time.sleep(IDLE_SECONDS)
            for link, size in totals.items():
                subject.note(f"no appends: bytes a second {link}", size / IDLE_SECONDS)
            for shape in SHAPES:
                if shape.runs <= trial.runs:
                    measure_shape(subject, cluster, shape, [load.run(next(numbers)) for _ in range(shape.runs)])


def measure_shape(subject: Subject, cluster: Cluster, shape: Shape, runs: list[Run]) -> None:
    client = Client(cluster.gateway)
    append(client, [run.line(0) for run in runs])
    with ThreadPoolExecutor(len(runs)) as pool:
        readers = [pool.submit(follow, subscribe(cluster, run), run) for run in runs if shape.has_readers]
        with cluster.counting() as totals:
            began = time.monotonic()
            if shape.shares_requests:
                for seq in paced(began):
                    append(client, [run.line(seq) for run in runs])
            else:
                starts = [began + at / len(runs) / TOKENS_PER_SECOND for at in range(len(runs))]
                list(pool.map(append_alone, itertools.repeat(cluster), runs, starts))
            for reader in readers:
                reader.result()
            seconds = time.monotonic() - began

    for run in runs:
        if client.send("GET", run.path).body != b"[%b]" % b",".join(run.events[: EVENTS + 1]):
            raise SystemExit(f"{run.path} has other events")
    name = f"{shape.runs:,} runs, {shape.name}"
    appends = EVENTS * len(runs)
    appended_bytes = sum(load.stream_bytes(run.events[1 : EVENTS + 1]) for run in runs)
    subject.note(f"{name}: tokens a second", appends / seconds)
    subject.note(f"{name}: bytes appended for a token", appended_bytes / appends)
    for link, size in totals.items():
        subject.note(f"{name}: bytes for a token {link}", size / appends)


def paced(began: float) -> Iterator[int]:
    """Yields the number of each event when it is due."""
    for seq in range(1, EVENTS + 1):
        time.sleep(max(0, began + seq / TOKENS_PER_SECOND - time.monotonic()))
        yield seq


def append_alone(cluster: Cluster, run: Run, began: float) -> None:
    client = Client(cluster.gateway)
    headers = {**JSON, "Producer-Id": run.producer.decode(), "Producer-Epoch": "0"}
    for seq in paced(began):
        client.send("POST", run.path, run.events[seq], {**headers, "Producer-Seq": str(seq)})


def subscribe(cluster: Cluster, run: Run) -> http.client.HTTPResponse:
    connection = Client(cluster.gateway).connection
    connection.request("GET", f"{run.path}?offset=-1&live=sse")
    return connection.getresponse()


def follow(response: http.client.HTTPResponse, run: Run) -> None:
    events = []
    with response:
        for line in response:
            # Control events are objects.
            data = line.removeprefix(b"data:").strip()
            if data.startswith(b"["):
                events += json.loads(data)
            if len(events) > EVENTS:
                break
    if list(map(load.encode, events)) != run.events[: EVENTS + 1]:
        raise SystemExit(f"the live reader of {run.path} has got other events")


@contextlib.contextmanager
def start(subject: Subject) -> Iterator[Cluster]:
    file = subject.folder / "node.toml"
    file.write_text(subject.config("links", groups=GROUPS))
    subject.relay.begin()

    with Launcher(subject.program, subject.folder) as launcher:
        nodes = [launcher.node(number, f"--config={file}", f"--zone={zone}") for number, zone in enumerate("abc", 1)]
        launcher.init(nodes)
        gateway = launcher.gateway(1, nodes)

        wait_for("leaders on all nodes", lambda: is_balanced(launcher, nodes[0].address))
        probe = lambda: Client(gateway.address).attempt("PUT", "/default/first", headers={"Stream-Attributes": "{}"})
        wait_for("the feature level", lambda: probe().status < 300)
        yield Cluster(gateway.address, gateway.pid, [node.address for node in nodes])


def is_balanced(launcher: Launcher, node: str) -> bool:
    time.sleep(0.5)
    status = json.loads(launcher.ursula("cluster", "status", "--output=json", f"--address={node}"))
    leaders = collections.Counter(group.get("leader") for group in status["groups"] if group["id"] != 0)
    return all(leaders) and sorted(leaders.values()) == [2, 3, 3]
