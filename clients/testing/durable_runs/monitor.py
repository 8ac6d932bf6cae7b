"""Asks the Prometheus of Compose about the cluster, and judges the memory of servers and programs."""

import asyncio
import json
import os
import statistics
import time
import urllib.parse
import urllib.request
from collections import defaultdict
from pathlib import Path

QUERY_URL = "http://127.0.0.1:9090/api/v1/query"
SERVERS = '{job=~"gateways|storage-nodes"}'
SAMPLE_SECONDS = 5
GROWTH_MAX = 0.1
MIB = 1 << 20


async def query(expression: str, label: str = "instance") -> dict[str, float]:
    """The values by a label. An instance is named by its service."""

    def get() -> bytes:
        url = f"{QUERY_URL}?{urllib.parse.urlencode({'query': expression})}"
        with urllib.request.urlopen(url, timeout=30) as response:
            return response.read()

    results = json.loads(await asyncio.to_thread(get))["data"]["result"]
    return {result["metric"][label].split(":")[0]: float(result["value"][1]) for result in results}


class Memory:
    """Memory is level if its median in the last third is at most `GROWTH_MAX` above that in the middle third."""

    def __init__(self, programs: dict[str, int]) -> None:
        self._programs = programs
        self._thirds: dict[str, list[list[float]]] = defaultdict(lambda: [[], [], []])

    async def watch(self, seconds: float) -> None:
        began = time.monotonic()
        while (third := int(3 * (time.monotonic() - began) / seconds)) < 3:
            sizes = await query(f"process_resident_memory_bytes{SERVERS}")
            sizes |= {name: resident_bytes(pid) for name, pid in self._programs.items()}
            for name, size in sizes.items():
                self._thirds[name][third].append(size / MIB)
            await asyncio.sleep(SAMPLE_SECONDS)

    def check(self) -> None:
        print(f"{'resident MiB, median':22} {'first':>7} {'middle':>7} {'last':>7} {'growth':>7} {'peak':>7}")
        growing = []
        for name, thirds in sorted(self._thirds.items()):
            assert all(thirds), f"{name} was not measured in each third"
            first, middle, last = map(statistics.median, thirds)
            growth = last / middle - 1
            print(f"{name:22} {first:7.1f} {middle:7.1f} {last:7.1f} {growth:+7.1%} {max(map(max, thirds)):7.1f}")
            if growth > GROWTH_MAX:
                growing.append(name)
        assert not growing, f"the memory of {growing} has grown by more than {GROWTH_MAX:.0%}"


def resident_bytes(pid: int) -> int:
    pages = Path(f"/proc/{pid}/statm").read_text().split()[1]
    return int(pages) * os.sysconf("SC_PAGE_SIZE")
