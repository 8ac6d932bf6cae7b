"""One subscription handles many short-lived streams, a few at a time, with a worker of the Python library. Reports the CPU time of the
server for each message at the beginning and at the end. Fails if a message is lost or repeated.
"""

import argparse
import json
import sys
import tempfile
import threading
from pathlib import Path

from server import JSON, ROOT, WAIT_SECONDS, Client, serve, server_seconds

sys.path.insert(0, str(ROOT / "clients/python"))
from ursula_client import Event, Ursula  # noqa: E402

SUBSCRIPTION = "/default/__ds/subscriptions/runs"
PARTS = 10
GROWTH_MAX = 1.5


class Runs:
    """Creates streams with one message each, closes them, and waits for the worker."""

    def __init__(self, address: str, at_once: int) -> None:
        self.client, self.at_once = Client(address), at_once
        self.client.send("PUT", "/default/wakes", headers=JSON)
        self.client.send("PUT", SUBSCRIPTION, json.dumps({"type": "pull-wake", "pattern": "run/*", "wake_stream": "wakes"}))
        self.seen: set[int] = set()
        self.repeated = 0
        self.handled = threading.Semaphore(0)
        worker = Ursula(f"http://{address}").subscription("runs")
        threading.Thread(target=worker.work, args=[self.handle], daemon=True).start()

    def handle(self, event: Event) -> None:
        if event.data in self.seen:
            self.repeated += 1
        else:
            self.seen.add(event.data)
            self.handled.release()

    def run(self, numbers: range) -> float:
        """Returns the CPU time for each message, in milliseconds."""
        before = server_seconds()
        for first in range(0, len(numbers), self.at_once):
            batch = numbers[first : first + self.at_once]
            for number in batch:
                self.client.send("PUT", f"/default/run/{number}", str(number), {**JSON, "Stream-Closed": "true"})
            if not all(self.handled.acquire(timeout=WAIT_SECONDS) for _ in batch):
                raise SystemExit(f"the worker did not get all messages up to {batch[-1]}")
        return (server_seconds() - before) * 1000 / len(numbers)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--streams", type=int, default=200_000)
    parser.add_argument("--at-once", type=int, default=8, help="streams that wait for the worker at a time")
    arguments = parser.parse_args()
    if arguments.streams < PARTS or arguments.at_once < 1:
        parser.error(f"--streams must be at least {PARTS}, and --at-once at least 1")
    with tempfile.TemporaryDirectory() as folder, serve(Path(folder) / "node") as server:
        runs, costs = Runs(server.gateway, arguments.at_once), []
        for part in range(PARTS):
            numbers = range(arguments.streams * part // PARTS, arguments.streams * (part + 1) // PARTS)
            costs.append(runs.run(numbers))
            print(f"streams {numbers.start:>7} to {numbers.stop:>7}: {costs[-1]:.3f} ms of CPU for each message", flush=True)
        status = json.loads(runs.client.send("GET", SUBSCRIPTION).body)["status"]
    growth = costs[-1] / max(costs[0], 1e-9)
    print(f"beginning {costs[0]:.3f} ms, end {costs[-1]:.3f} ms: {growth:.2f} times, goal {GROWTH_MAX}{': MISSED' * (growth > GROWTH_MAX)}")
    print(f"{runs.repeated} messages repeated, status {status}")
    return int(runs.repeated > 0 or status != "active")


if __name__ == "__main__":
    sys.exit(main())
