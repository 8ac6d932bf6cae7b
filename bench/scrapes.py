"""The CPU time per append with and without a Prometheus scrape of both tiers every 5 s, measured in turn.

usage: just measure scrapes [ROUNDS]
"""

import sys
from concurrent.futures import ThreadPoolExecutor, wait
from statistics import median

from server import URSULA, Client, appends, serve_alone


def cost(is_scraped: bool) -> float:
    with serve_alone(URSULA) as server, ThreadPoolExecutor() as pool:
        load = pool.submit(appends, f"http://{server.gateway}", "--server-pid", str(server.pid), "--warmup", "1s", "--duration", "10s")
        while is_scraped and not load.done():
            for address in (server.gateway_operations, server.node_operations):
                Client(address).send("GET", "/metrics")
            wait([load], timeout=5)
        return load.result()["server_cpu_us_per_append"]


without, scraped = zip(*[(cost(False), cost(True)) for _ in range(int(sys.argv[1]) if sys.argv[1:] else 5)])
print(f"median: {median(without)} µs of {without}, with scrapes {median(scraped)} µs of {scraped}")
