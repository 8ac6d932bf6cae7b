"""Measures the spans a second that one durable process stores through OTLP, beside the same events as appends to many streams.
Fails if a span is missing.

With --large, it sends requests of 60 MiB at once to a gateway of its own instead, beside small appends to the same
bucket. That also fails if an append is refused, or if the gateway's memory grows by more than its budget for bodies.
"""

import argparse
import itertools
import json
import os
import statistics
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

from server import JSON, TARGET, URSULA, WAIT_SECONDS, Client, cpu_seconds, metric, serve, serve_alone

SENDERS = 4
# The batch of the SDKs.
SPANS = 512
# Stands for the first half of the trace ids of a request.
MARK = b"@@@@@@@@"
WORDS = "The parcel left the depot in Linz at noon, and reaches Vienna on Monday. " * 5
MIB = 1 << 20
LARGE_TRACES = 8
# With a history of this size in each span, a batch has 60 MiB.
HISTORY_BYTES = 60 * MIB // SPANS
# The default of `upload_bytes_max`.
BUDGET_BYTES = 512 * MIB
# Exporters wait this long by default.
EXPORT_TIMEOUT_SECONDS = 10


def field(number: int, *parts: bytes) -> bytes:
    """A field of protobuf with a length below 2^21."""
    size = sum(map(len, parts))
    return bytes([number << 3 | 2, size & 127 | 128, size >> 7 & 127 | 128, size >> 14]) + b"".join(parts)


def attributes(number: int, pairs: dict[str, str]) -> bytes:
    return b"".join(field(number, field(1, key.encode()), field(2, field(1, text.encode()))) for key, text in pairs.items())


def request(of_trace: int) -> bytes:
    """The last span of each trace is its root."""
    messages = json.dumps([{"role": "user", "parts": [{"type": "text", "content": WORDS}]}])
    own = {"gen_ai.operation.name": "chat", "gen_ai.request.model": "small", "gen_ai.conversation.id": "chat-7"}
    own |= {"gen_ai.input.messages": messages, "gen_ai.output.messages": messages[:330]}
    times = b"\x39" + time.time_ns().to_bytes(8, "little") + b"\x41" + time.time_ns().to_bytes(8, "little")
    spans = []
    for trace, span in itertools.product(range(SPANS // of_trace), range(1, of_trace + 1)):
        ids = field(1, MARK, trace.to_bytes(8)) + field(2, span.to_bytes(8)) + (field(4, of_trace.to_bytes(8)) if span < of_trace else b"")
        spans.append(field(2, ids, field(5, b"chat small"), times, attributes(9, own)))
    return field(1, field(1, attributes(1, {"service.name": "bench"})), field(2, *spans))


def as_lines(client: Client, body: bytes) -> bytes:
    """The events and attributes that the server makes of a request."""
    client.send("POST", "/default/__ds/otlp/sample/v1/traces", body, {"Content-Type": "application/x-protobuf"})
    lines: list[str] = []
    for stream in json.loads(client.send("GET", "/default?list&order=recent&prefix=sample/").body)["streams"]:
        data = json.loads(client.send("GET", f"/default/{stream['name']}").body)
        line = {"stream": f"lines/{MARK.decode()}{len(lines)}", "data": data, "create": {"attributes": stream["attributes"]}}
        lines.append(json.dumps(line, separators=(",", ":")))
    return "\n".join(lines).encode()


def measure(is_otlp: bool, of_trace: int, requests: int) -> tuple[float, float]:
    """Spans a second, and microseconds of the server's CPU for each."""
    with tempfile.TemporaryDirectory(dir=TARGET) as folder, serve_alone(URSULA, "--data-dir", folder) as server:
        lines = as_lines(Client(server.gateway), body := request(of_trace))
        path, body = ("/default/__ds/otlp/v1/traces", body) if is_otlp else ("/default/__ds/append", lines)

        def send(sender: int) -> None:
            client = Client(server.gateway)
            for number in range(sender, requests, SENDERS):
                client.send("POST", path, body.replace(MARK, b"%08d" % number), {"Content-Type": "application/x-protobuf"})

        name, expected = ("otlp_stored", requests * SPANS) if is_otlp else ("appends", requests * SPANS // of_trace)
        stored: Callable[[], float] = lambda: metric(server.gateway_operations, f"ursula_gateway_{name}_total")
        before, began, cpu = stored(), time.perf_counter(), cpu_seconds(server.pid)
        with ThreadPoolExecutor(SENDERS) as pool:
            list(pool.map(send, range(SENDERS)))
        seconds, cpu = time.perf_counter() - began, cpu_seconds(server.pid) - cpu
        if stored() - before != expected:
            raise SystemExit("some spans are not stored")
        return requests * SPANS / seconds, cpu * 1e6 / requests / SPANS


def large_request() -> bytes:
    """Each span has a resource of its own, which keeps the fields short enough for `field`."""
    history = (WORDS * (HISTORY_BYTES // len(WORDS) + 1))[:HISTORY_BYTES]
    messages = json.dumps([{"role": "user", "parts": [{"type": "text", "content": history}]}])
    own = attributes(9, {"gen_ai.operation.name": "chat", "gen_ai.input.messages": messages})
    resource = field(1, attributes(1, {"service.name": "bench"}))
    root = SPANS // LARGE_TRACES
    resources = []
    for span, trace in itertools.product(range(1, root + 1), range(LARGE_TRACES)):
        ids = field(1, MARK, trace.to_bytes(8)) + field(2, span.to_bytes(8))
        parent = field(4, root.to_bytes(8)) if span < root else b""
        encoded = field(2, ids, parent, field(5, b"chat large"), own)
        resources.append(field(1, resource, field(2, encoded)))
    return b"".join(resources)


def export(address: str, pieces: list[bytes], number: int) -> tuple[float, int]:
    """Sends a request that was split at MARK, and retries as an exporter does. Returns its seconds and retries."""
    body = [part for piece in pieces for part in (b"%08d" % number, piece)][1:]
    headers = {"Content-Type": "application/x-protobuf", "Content-Length": str(sum(map(len, body)))}
    began = time.perf_counter()
    retries = 0
    while time.perf_counter() - began < WAIT_SECONDS:
        with closing(HTTPConnection(address, timeout=WAIT_SECONDS)) as connection, suppress(ConnectionError):
            connection.request("POST", "/default/__ds/otlp/v1/traces", body, headers)
            response = connection.getresponse()
            if response.status == 200:
                return time.perf_counter() - began, retries
            if response.status not in (429, 503):
                raise SystemExit(f"a large request is refused: {response.status} {response.read()!r}")
        retries += 1
        time.sleep(1)
    raise SystemExit(f"a large request is still refused after {retries} retries")


def gateway_peak_bytes() -> int:
    """The peak resident memory of the gateway, which is a child of this process."""
    children = Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()
    (gateway,) = (pid for pid in children if "\0gateway\0" in Path(f"/proc/{pid}/cmdline").read_text())
    status = Path(f"/proc/{gateway}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) * 1024


def count_stored_spans(client: Client, requests: int) -> int:
    """Reads the traces of the large requests. A span that a retry has repeated counts once."""
    ids: set[tuple[str, str]] = set()
    for number, trace in itertools.product(range(requests), range(LARGE_TRACES)):
        trace_id = (b"%08d" % number + trace.to_bytes(8)).hex()
        offset = "-1"
        while True:
            page = client.send("GET", f"/default/traces/{trace_id}?offset={offset}")
            ids.update((trace_id, span["span_id"]) for span in json.loads(page.body))
            if "Stream-Up-To-Date" in page.headers:
                break
            offset = page.headers["Stream-Next-Offset"]
    return len(ids)


def measure_large(requests: int) -> None:
    pieces = large_request().split(MARK)
    with tempfile.TemporaryDirectory(dir=TARGET) as folder, serve(Path(folder) / "node") as server:
        client = Client(server.gateway)
        client.send("PUT", "/default/small", headers=JSON)
        idle_bytes = gateway_peak_bytes()
        waits_ms = []
        with ThreadPoolExecutor(requests) as pool:
            exports = [pool.submit(export, server.gateway, pieces, number) for number in range(requests)]
            while wait(exports, timeout=0.01).not_done:
                waits_ms.append(client.send("POST", "/default/small", '{"text":"hello"}', JSON).ms)
        seconds, retries = zip(*(one.result() for one in exports), strict=True)
        peak_bytes = gateway_peak_bytes()
        stored = count_stored_spans(client, requests)
    late = sum(one > EXPORT_TIMEOUT_SECONDS for one in seconds)
    print(f"{requests} requests of 60 MiB: slowest {max(seconds):.1f} s, {sum(retries)} retries")
    print(f"{late} took longer than the {EXPORT_TIMEOUT_SECONDS} s that an exporter waits by default")
    print(f"{stored:,} of {requests * SPANS:,} spans are stored")
    print(f"gateway: idle {idle_bytes // MIB} MiB, peak {peak_bytes // MIB} MiB, budget {BUDGET_BYTES // MIB} MiB")
    print(f"{len(waits_ms)} small appends: median {statistics.median(waits_ms):.1f} ms, longest {max(waits_ms):.1f} ms")
    if stored != requests * SPANS:
        raise SystemExit("some spans are not stored")
    if peak_bytes - idle_bytes > BUDGET_BYTES:
        raise SystemExit("the gateway has exceeded its budget")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--requests", type=int, default=600, help=f"in each run, with {SPANS} spans each")
    parser.add_argument("--spans-of-trace", type=int, default=8, choices=[1, 2, 4, 8, 16, 32, 64])
    parser.add_argument("--large", type=int, nargs="?", const=20, metavar="COUNT", help="20 without a count")
    options = parser.parse_args()
    if options.large:
        measure_large(options.large)
        return
    print(f"a span has {len(request(options.spans_of_trace)) // SPANS} bytes")
    runs = [[measure(is_otlp, options.spans_of_trace, options.requests) for is_otlp in (True, False)] for _ in range(3)]
    for name, results in zip(("OTLP", "appends to many streams"), zip(*runs, strict=True), strict=True):
        rate, cpu = map(statistics.median, zip(*results, strict=True))
        print(f"{name:<24} {rate:7,.0f} spans/s, {cpu:4.1f} us of CPU each; runs: {', '.join(f'{one:,.0f}' for one, _ in results)}")


if __name__ == "__main__":
    main()
