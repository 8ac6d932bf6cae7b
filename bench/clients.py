"""Individual `append` calls per second of each client library, until a durable server has acknowledged 100,000 of them.

usage: just bench-clients [ROUNDS]
"""

import subprocess
import sys
import tempfile
from statistics import median

from server import ROOT, URSULA, serve_alone

PYTHON = [sys.executable, "-B", str(ROOT / "clients/python/bench.py")]
LIBRARIES = [
    ("Rust", 50_000, [str(URSULA.parent / "examples/appends")]),
    ("TypeScript", 50_000, ["node", str(ROOT / "clients/typescript/target/bench.js")]),
    ("Python", 20_000, [*PYTHON, "--url"]),
    ("Python with asyncio", 20_000, [*PYTHON, "--asyncio", "--url"]),
]

rounds = int(sys.argv[1]) if sys.argv[1:] else 5
with tempfile.TemporaryDirectory() as folder, serve_alone(URSULA, "--data-dir", folder) as server:
    for name, goal, command in LIBRARIES:
        outputs = [subprocess.check_output([*command, f"http://{server.gateway}"], text=True) for _ in range(rounds)]
        rate = median(float(output.split()[0].replace(",", "")) for output in outputs)
        print(f"{name:<20} {rate:8.0f} appends/s, goal {goal}{': MISSED' * (rate < goal)}", flush=True)
