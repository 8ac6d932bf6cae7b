"""Runs and traces in one group: the cost of storing them, and the speed of a cold search and export."""

import contextlib
import json
import os
import subprocess
import tempfile
import time
import urllib.parse
from collections.abc import Iterable
from pathlib import Path

from common import JSON, Client, Single, cpu_seconds, metric

from . import load
from .load import Run
from .trial import Subject, Trial, append, offload, settle

# The share of one of eight groups in 10,000 live runs.
LIVE_RUNS = 1250
LINES = 625
EXPORT_SECONDS_MAX = 15
# The data of the first round of appends.
SCANNED = "runs-0"


def measure_appends(trial: Trial) -> None:
    runs = [load.run(number) for number in range(trial.runs)]
    for turn in range(trial.rounds):
        write(trial, runs, f"runs-{turn}")


def write(trial: Trial, runs: list[Run], data: str) -> None:
    """All programs get each request in turn on one processor, so a machine whose speed varies slows them alike."""
    with contextlib.ExitStack() as stack:
        servers = {subject: stack.enter_context(subject.serve(data)) for subject in trial.subjects}
        clients = {subject: Client(server.address) for subject, server in servers.items()}
        settle(servers)
        for subject, server in servers.items():
            pin(server)
            subject.relay.begin()
        before = {subject: cpu_seconds(server.pid) for subject, server in servers.items()}
        for turn, lines in enumerate(load.interleave(runs, LIVE_RUNS)):
            for start in range(0, len(lines), LINES):
                for subject in trial.order(turn):
                    append(clients[subject], lines[start : start + LINES])
        for server in servers.values():
            offload(server)
        settle(servers)

        used = {subject: cpu_seconds(server.pid) - before[subject] for subject, server in servers.items()}
        appends = sum(len(run.events) for run in runs)
        tokens = sum(run.tokens for run in runs)
        for subject, server in servers.items():
            subject.note("an append with offload and merges: µs of CPU", used[subject] / appends * 1e6)
            subject.note("the same against the first program", used[subject] / used[trial.subjects[0]])
            subject.note("a token: bytes appended", sum(load.stream_bytes(run.events) for run in runs) / tokens)
            subject.note("a token: bytes in the store", stored_bytes(server) / tokens)
            subject.note("a token: bytes in PUTs", sum(put.sent_bytes for put in subject.relay.requests) / tokens)
            subject.note("a run: bytes in the store", stored_bytes(server) / len(runs))


def pin(server: Single) -> None:
    processor = max(os.sched_getaffinity(0))
    for thread in Path(f"/proc/{server.pid}/task").iterdir():
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread.name), {processor})


def stored_bytes(server: Single) -> float:
    """Without replaced objects that wait for their deletion."""
    return metric(server.node_operations, "ursula_node_store_bytes")


def measure_traces(trial: Trial) -> None:
    traces = [load.trace(number) for number in range(max(1, trial.runs // 5))]
    for subject in trial.subjects:
        with subject.serve("traces") as server:
            client = Client(server.address)
            appended_bytes = 0
            for spans in traces:
                request = {"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]}
                client.send("POST", "/default/__ds/otlp/v1/traces", load.encode(request), JSON)
                body = client.send("GET", f"/default/traces/{spans[0]['traceId']}").body
                if sorted(span["span_id"] for span in json.loads(body)) != sorted(span["spanId"] for span in spans):
                    raise SystemExit(f"{subject.program} has stored other spans")
                appended_bytes += len(body)
            offload(server)
            settle({subject: server})
            subject.note("a trace: bytes appended", appended_bytes / len(traces))
            subject.note("a trace: bytes in the store", stored_bytes(server) / len(traces))


def measure_scans(trial: Trial) -> None:
    runs = [load.run(number) for number in range(trial.runs)]
    if not (trial.subjects[0].folder / SCANNED).exists():
        write(trial, runs, SCANNED)
    for subject in trial.subjects:
        subject.evict(SCANNED)
    os.sync()
    for subject in trial.turns():
        for name, scan in (("search", search), ("export", export)):
            with subject.serve_cold(SCANNED) as server:
                before = cpu_seconds(server.pid)
                count, seconds = scan(subject, server, runs)
                subject.note(f"{name}: cold runs a second", count / seconds)
                subject.note(f"{name}: runs", count)
                subject.note(f"{name}: µs of server CPU for a run", (cpu_seconds(server.pid) - before) / count * 1e6)
                subject.note_gets(name)


def search(subject: Subject, server: Single, runs: list[Run]) -> tuple[int, float]:
    """Returns the number of runs, and the seconds."""
    client = Client(server.address)
    query = {"prefix": "runs/", "contains": load.NEEDLE.upper(), "ignore-case": "true"}
    found = []
    began = time.monotonic()
    while True:
        page = client.send("GET", f"/default?{urllib.parse.urlencode(query)}")
        found += [json.loads(line)["stream"].encode() for line in page.body.splitlines()]
        if page.headers["Stream-Has-More"] == "false":
            break
        query["after"] = page.headers["Stream-Next-Page"]
    seconds = time.monotonic() - began
    if sorted(found) != sorted(run.name for run in runs if run.has_needle):
        raise SystemExit(f"the search of {subject.program} has found other runs: {found}")
    return len(runs), seconds


def export(subject: Subject, server: Single, runs: list[Run]) -> tuple[int, float]:
    """Returns the number of complete runs, and the seconds. A slow export is stopped."""
    command = [str(subject.program), "stream", "export", "--prefix=runs/", f"--url={server.url}"]
    with tempfile.TemporaryFile(dir=subject.folder) as file:
        began = time.monotonic()
        try:
            subprocess.run(command, stdout=file, check=True, timeout=EXPORT_SECONDS_MAX)
            count_min = len(runs)
        except subprocess.TimeoutExpired:
            count_min = 1
        seconds = time.monotonic() - began
        file.seek(0)
        count = count_exported(file, runs)
    if count < count_min:
        raise SystemExit(f"the export of {subject.program} has {count} of {len(runs)} runs")
    return count, seconds


def count_exported(lines: Iterable[bytes], runs: list[Run]) -> int:
    """Compares each record with its append, byte for byte. Parsing them all would take longer than the export."""
    missing = {run.name: run.events[::-1] for run in runs}
    for line in lines:
        if line.startswith(b'{"kind":"record"') and line.endswith(b"\n"):
            name = line.partition(b'"stream":"')[2].partition(b'"')[0]
            events = missing.get(name)
            if not events or not line.endswith(b'"data":%b}\n' % events.pop()):
                raise SystemExit(f"the export has a wrong record: {line!r}")
    return sum(not events for events in missing.values())
