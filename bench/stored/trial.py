"""The programs under comparison, their servers and their figures."""

import contextlib
import json
import os
import statistics
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from common import BUCKET, JSON, LOG_BYTES, SEGMENT_BYTES, Client, Launcher, Single, cpu_seconds, wait_for

from .store import Relay, round_trips

BINARY = {"Content-Type": "application/octet-stream"}
FILLER_BYTES = 4 << 20
# Three times the interval in which compaction looks for work.
IDLE_SECONDS = 1.5
IDLE_CPU_SECONDS = 0.1
NEWEST = "/default/newest"


class Subject:
    """A program with its own relay. Each of its data sets has a name, a directory and a prefix in the store."""

    def __init__(self, program: Path, folder: Path, store: str) -> None:
        self.program = program
        self.folder = folder
        self.relay = Relay(store)
        self.figures: dict[str, list[float]] = {}
        folder.mkdir()

    def note(self, figure: str, value: float) -> None:
        self.figures.setdefault(figure, []).append(value)
        print(f"{self.program}: {figure}: {number(value)}", file=sys.stderr)

    def note_gets(self, name: str) -> None:
        gets = self.relay.gets()
        if not gets:
            raise SystemExit(f"{name}: nothing came from the store")
        self.note(f"{name}: round trips", round_trips(gets))
        self.note(f"{name}: GETs", len(gets))
        self.note(f"{name}: kB fetched", sum(get.received_bytes for get in gets) / 1000)

    def config(self, data: str, **settings: object) -> str:
        """Settings of a storage node as TOML."""
        defaults = {
            "data_dir": str(self.folder / data),
            "store": f"s3://{BUCKET}/{self.folder.name}/{data}",
            "store_endpoint": self.relay.url,
            "store_path_style": True,
            "cores": 1,
            "segment_bytes": SEGMENT_BYTES,
            "log_retain_bytes": LOG_BYTES,
            "log_scrub_bytes_per_second": 0,
            "scrub_interval_ms": 0,
        }
        return "\n".join(f"{name} = {json.dumps(value)}" for name, value in (defaults | settings).items())

    @contextlib.contextmanager
    def serve(self, data: str, **settings: object) -> Iterator[Single]:
        """A single process with one group. It does not offload by time, so a slow machine makes the same packs."""
        is_new = not (self.folder / data).exists()
        file = self.folder / "dev.toml"
        file.write_text("[node]\n" + self.config(data, groups=1, offload_interval_ms=3_600_000, **settings))
        self.relay.delay_seconds = 0
        with Launcher(self.program, self.folder) as launcher:
            server = launcher.single("--config", str(file))
            if is_new:
                client = Client(server.address)
                client.send("PUT", "/offloads", headers={"Bucket-Ack": "offloaded"})
                client.send("PUT", "/offloads/filler", headers=BINARY)
            yield server
            server.stop()

    @contextlib.contextmanager
    def serve_cold(self, data: str, **settings: object) -> Iterator[Single]:
        """A server with an empty cache, whose own requests have ended. The relay delays and counts from here."""
        with self.serve(data, **settings) as server:
            settle({self: server})
            self.relay.begin()
            yield server

    def evict(self, data: str, **settings: object) -> None:
        """Pushes all streams out of the log. That is trimmed in order, so the newest record proves it for all."""
        with self.serve(data, **settings) as server:
            Client(server.address).send("PUT", NEWEST, "1", JSON)
            offload(server)
            # Bytes that do not shrink leave the same objects with every program.
            for _ in range((LOG_BYTES + 2 * SEGMENT_BYTES) // FILLER_BYTES):
                offload(server, os.urandom(FILLER_BYTES))
            settle({self: server})
        with self.serve_cold(data, **settings) as server:
            Client(server.address).send("GET", NEWEST)
            if not self.relay.gets():
                raise SystemExit(f"{self.program} still reads `{data}` from its log")


class Trial:
    def __init__(self, programs: list[Path], folder: Path, store: str, runs: int, messages: int, rounds: int) -> None:
        self.subjects = [Subject(program, folder / f"program-{at}", store) for at, program in enumerate(programs)]
        self.runs = runs
        self.messages = messages
        self.rounds = rounds

    def order(self, turn: int) -> list[Subject]:
        return self.subjects[::-1] if turn % 2 else self.subjects

    def turns(self) -> Iterator[Subject]:
        """Each program once for each round: A B B A A B."""
        for turn in range(self.rounds):
            yield from self.order(turn)

    def table(self) -> str:
        rows = [["", *(f"`{subject.program}`" for subject in self.subjects)], ["---"] * (len(self.subjects) + 1)]
        for figure in dict.fromkeys(figure for subject in self.subjects for figure in subject.figures):
            rows.append([figure, *(cell(subject.figures.get(figure, [])) for subject in self.subjects)])
        return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def cell(values: list[float]) -> str:
    if not values:
        return ""
    median = number(statistics.median(values))
    least = number(min(values))
    most = number(max(values))
    return median if least == most else f"{median} ({least} to {most})"


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def append(client: Client, lines: list[bytes]) -> None:
    response = client.send("POST", "/default/__ds/append", b"\n".join(lines), {"Content-Type": "application/x-ndjson"})
    if response.body.count(b'"status":20') != len(lines):
        refusals = [line for line in response.body.splitlines() if b'"error"' in line]
        raise SystemExit(f"appends have failed: {refusals[:1]}")


def offload(server: Single, filler: bytes = b"1") -> None:
    """Returns when the store has all earlier appends."""
    Client(server.address).send("POST", "/offloads/filler", filler, BINARY)


def settle(servers: dict[Subject, Single]) -> None:
    """Waits for the end of all merges: no server computes, or asks the store for packs."""

    def is_idle() -> bool:
        began = time.monotonic()
        before = {server.pid: cpu_seconds(server.pid) for server in servers.values()}
        time.sleep(IDLE_SECONDS)
        computes = any(cpu_seconds(pid) - seconds > IDLE_CPU_SECONDS for pid, seconds in before.items())
        return not computes and all(subject.relay.is_idle_since(began) for subject in servers)

    wait_for("the end of compaction", is_idle)
