"""Measures the spans a second that one durable process stores through OTLP, beside the same events as appends to many streams.
Fails if a span is missing.
"""

import argparse
import itertools
import json
import os
import statistics
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from server import TARGET, URSULA, Client, metric, serve_alone

SENDERS = 4
# The batch of the SDKs.
SPANS = 512
# Stands for the first half of the trace ids of a request.
MARK = b"@@@@@@@@"
WORDS = "The parcel left the depot in Linz at noon, and reaches Vienna on Monday. " * 5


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


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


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


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--requests", type=int, default=600, help=f"in each run, with {SPANS} spans each")
    parser.add_argument("--spans-of-trace", type=int, default=8, choices=[1, 2, 4, 8, 16, 32, 64])
    options = parser.parse_args()
    print(f"a span has {len(request(options.spans_of_trace)) // SPANS} bytes")
    runs = [[measure(is_otlp, options.spans_of_trace, options.requests) for is_otlp in (True, False)] for _ in range(3)]
    for name, results in zip(("OTLP", "appends to many streams"), zip(*runs, strict=True), strict=True):
        rate, cpu = map(statistics.median, zip(*results, strict=True))
        print(f"{name:<24} {rate:7,.0f} spans/s, {cpu:4.1f} us of CPU each; runs: {', '.join(f'{one:,.0f}' for one, _ in results)}")


if __name__ == "__main__":
    main()
