"""Measures reads of the states of a stream with 100,000 events, and appends while harmful modules run in the same gateway.
Needs wat2wasm, which is part of wabt.
"""

import itertools
import json
import random
import statistics
import subprocess
import tempfile
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from server import JSON, ROOT, TARGET, Client, Server, conclude, report, serve, ursula

FOLDS = "/v1/stream/__ds/folds"
ROUNDS = 5
GROW = "(loop $more (br_if $more (i32.ne (memory.grow (i32.const 1)) (i32.const -1))))"
ALL_BYTES = "(i32.mul (memory.size) (i32.const 65536))"
# Parts of adder.wat, and what replaces them: for the digit 9, as the result of `save`, and as that of `alloc`.
HARMS = {
    "(nop)": [
        "(loop $l (br $l))",
        "(call $again)",
        "unreachable",
        "(return (i32.const 1))",
        "(drop (i32.load (i32.const -4)))",
        "(i64.store (i32.const 131069) (i64.const 1))",
        "(drop (i32.div_u (i32.const 1) (i32.const 0)))",
        "(call_indirect (type $callback) (i32.const 9))",
        f"{GROW} unreachable",
        f"{GROW} (loop $l (memory.fill (i32.const 0) (i32.const 1) {ALL_BYTES}) (br $l))",
        "(loop $l (drop (memory.grow (i32.const 60000))) (br $l))",
    ],
    "(i64.const 0x10_0000_0004)": ["(loop $l (br $l)) (i64.const 0)", "(i64.const -1)", f"{GROW} (i64.const 0x300_0000)"],
    "(i32.const 1024)": ["(loop $l (br $l)) (i32.const 0)", "(i32.const -1)"],
}


def read_states(client: Client) -> bool:
    path = "/v1/stream/orders"
    client.send("PUT", f"{FOLDS}/orders?prefix=orders", "sum /cents by /customer")
    client.send("PUT", path, headers=JSON)
    for first in range(0, 100_000, 100):
        events = [{"customer": f"c{n % 1000:03}", "cents": 1000 + n % 9000, "note": "x" * 57} for n in range(first, first + 100)]
        client.send("POST", path, json.dumps(events), JSON)
    times = [json.loads(line)["time"] for line in client.send("GET", f"{path}?format=records").body.splitlines()]
    earlier = [client.send("GET", f"{path}/state?at={at}").ms for at in random.Random(1).sample(times, 100)]
    client.send("GET", f"{path}/state")
    current = [client.send("GET", f"{path}/state").ms for _ in range(100)]
    return report("current state", current, 5) & report("state at a time", earlier, 500)


def push_harmful(client: Client) -> list[str]:
    adder = (ROOT / "gateway/folds/src/module/adder.wat").read_text()
    texts = [adder.replace(part, harm, 1) for part, harms in HARMS.items() for harm in harms]
    names = [f"harmful-{number}" for number in range(len(texts))]
    for name, text in zip(names, texts):
        module = subprocess.check_output(["wat2wasm", "-", "--output=-"], input=text.encode())
        client.send("PUT", f"{FOLDS}/{name}?prefix={name}/", module)
    return names


def provoke(server: Server, prefix: str, stop: threading.Event) -> Counter[str]:
    """Lets a module fold one new stream after the other. Returns the reasons why it stopped."""
    client, reasons = Client(server.gateway), Counter[str]()
    for number in itertools.takewhile(lambda _: not stop.is_set(), range(10_000)):
        path = f"/v1/stream/{prefix}-{number}"
        client.send("PUT", path, "[1,9]", JSON)
        response = next(found for _ in range(30) if (found := client.attempt("GET", f"{path}/state")).status != 503)
        problem = response.headers["Stream-Fold-Error"] or response.body.decode().partition("this stream: ")[2]
        if not problem:
            raise SystemExit(f"{path} reports no problem: {response.status} {response.body!r}")
        reasons[problem.partition(":")[0]] += 1
    return reasons


def append_p99(server: Server) -> float:
    load = ["--streams", "100", "--connections", "16", "--rate", "500", "--warmup", "1s", "--duration", "8s"]
    return json.loads(ursula("bench", "append", "--url", f"http://{server.gateway}", *load, "--output", "json"))["p99_ms"]


def append_beside_harm(server: Server) -> bool:
    names, ratios, reasons = push_harmful(Client(server.gateway)), [], Counter[str]()
    for number in range(ROUNDS):
        alone, stop = append_p99(server), threading.Event()
        with ThreadPoolExecutor(len(names)) as threads:
            running = [threads.submit(provoke, server, f"{name}/{number}", stop) for name in names]
            try:
                beside = append_p99(server)
            finally:
                stop.set()
        reasons = sum((thread.result() for thread in running), reasons)
        ratios.append(beside / alone)
        print(f"p99 of appends: {alone} ms alone, {beside} ms beside {len(names)} harmful modules", flush=True)
    print(f"median ratio {statistics.median(ratios):.2f}, goal 1.5; the modules stopped with {dict(reasons)}")
    return statistics.median(ratios) < 1.5


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="states-", dir=TARGET) as folder, serve(Path(folder, "data")) as server:
        conclude(read_states(Client(server.gateway)) & append_beside_harm(server))


main()
