"""The p99 latency of appends to one bucket while clients of another one send at full speed, far beyond its quota, divided by the
latency without these clients. Both are measured in turn. The goal is a median ratio of 1.3.

usage: just measure tenants [ROUNDS [SECONDS [FLAGS OF THE SERVER...]]]
"""

import sys
from concurrent.futures import ThreadPoolExecutor
from statistics import median

from server import URSULA, Client, appends, serve_alone

rounds, seconds = map(int, sys.argv[1:3] + ["5", "10"][len(sys.argv) - 1 :])
CALM = f"--root /calm --streams 100 --connections 16 --rate 500 --warmup 1s --duration {seconds}s".split()
BUSY = f"--root /busy --streams 10 --connections 64 --warmup 0s --duration {seconds + 3}s".split()

ratios = []
with serve_alone(URSULA, *sys.argv[3:]) as server, ThreadPoolExecutor() as pool:
    url = f"http://{server.gateway}"
    Client(server.gateway).send("PUT", "/calm")
    Client(server.gateway).send("PUT", "/busy", headers={"Bucket-Max-Requests-Per-Second": "100"})
    for number in range(1, rounds + 1):
        alone = appends(url, *CALM)["p99_ms"]
        others = pool.submit(appends, url, *BUSY)
        beside = appends(url, *CALM)["p99_ms"]
        if "429" not in others.result()["errors"]:
            sys.exit(f"the other bucket never reached its quota: {others.result()}")
        ratios.append(beside / alone)
        print(f"round {number}: p99 {alone} ms alone, {beside} ms beside a bucket at its quota, ratio {ratios[-1]:.2f}", flush=True)
print(f"median ratio: {median(ratios):.2f}, goal: at most 1.3")
print(f"goal 1.3{': MISSED' * (median(ratios) > 1.3)}")
