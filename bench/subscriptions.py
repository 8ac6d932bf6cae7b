"""Measures one subscription on a storage node and a gateway. Fails if a message is lost or repeated."""

import argparse
import json
import random
import statistics
import time
from collections.abc import Callable
from typing import Any

from common import JSON, URSULA, WAIT_SECONDS, Client, Cluster, Launcher, cpu_seconds, wait_for

SUBSCRIPTION = "/default/__ds/subscriptions/runs"
LINES_MAX = 1000
CLAIMS_MAX = 256
PARTS = ["backlog", "job", "leases", "pauses"]
HELD = 8000
PAUSED = 200_000
JOBS = 300
HOUR_MS = 3_600_000


class Chats:
    """Appends to open streams, and works with plain requests, which cost the client little."""

    def __init__(self, cluster: Cluster) -> None:
        self.client = Client(cluster.gateways[0].address)
        # The message of each stream with work, and the offset after it.
        self.pending: dict[str, tuple[int, str]] = {}

    def subscribe(self) -> None:
        settings = {"type": "pull-wake", "pattern": "chat/*", "wake_stream": "wakes", "leases": "stream"}
        self.client.send("PUT", "/default/wakes", headers=JSON)
        self.client.send("PUT", SUBSCRIPTION, json.dumps({**settings, "lease_ttl_ms": 600_000}))

    def append(self, numbers: range | list[int]) -> None:
        """Appends a message to each of these chats, and creates the missing ones."""
        for first in range(0, len(numbers), LINES_MAX):
            message = random.getrandbits(48)
            names = [f"chat/{number}" for number in numbers[first : first + LINES_MAX]]
            lines = "\n".join(f'{{"stream":"{name}","data":{message},"create":{{}}}}' for name in names)
            response = self.client.send("POST", "/default/__ds/append", lines, {"Content-Type": "application/x-ndjson"})
            for name, line in zip(names, response.body.splitlines(), strict=True):
                result = json.loads(line)
                if "error" in result:
                    raise SystemExit(f"{name}: {result}")
                self.pending[name] = (message, result["next_offset"])

    def claim(self) -> list[Any] | None:
        """Returns None if the server is not ready to answer."""
        body = json.dumps({"worker": "bench", "pending_only": True, "max_streams": CLAIMS_MAX})
        response = self.client.attempt("POST", f"{SUBSCRIPTION}/claim", body)
        answer = json.loads(response.body)
        if response.status == 200:
            return [answer, *answer.get("further", [])]
        if response.status == 503:
            print(f"a claim is retried: {answer}", flush=True)
            time.sleep(1)
            return None
        if answer["error"]["code"] != "NO_PENDING_WORK":
            raise SystemExit(f"claim: {answer}")
        return []

    def handle(self, claim: Any, reads: bool) -> dict[str, Any]:
        """Checks that a claim has just the pending message of its stream. Returns the end of its lease."""
        [link] = claim["streams"]
        message, tail = self.pending.pop(link["path"], (None, None))
        if link["tail_offset"] != tail:
            raise SystemExit(f"a claim has {link}, but the pending message ends at {tail}")
        if reads:
            found = json.loads(self.client.send("GET", f"/default/{link['path']}?offset={link['acked_offset']}").body)
            if found != [message]:
                raise SystemExit(f"a claim has {link} with {found}, but only {message} is pending")
        lease = {name: claim[name] for name in ("token", "wake_id", "generation")}
        return {**lease, "acks": [{"stream": link["path"], "offset": tail}], "done": True}

    def fail_all(self) -> None:
        """Lets each pending message fail, with a pause of an hour."""
        while self.pending:
            leases = []
            for claim in self.claim() or []:
                lease = self.handle(claim, reads=False)
                failure = {"stream": lease["acks"][0]["stream"], "retry_after_ms": HOUR_MS}
                leases.append({**lease, "acks": [], "failed": [failure]})

            self.client.send("POST", f"{SUBSCRIPTION}/renew", json.dumps({"leases": leases}))

    def drain(self) -> None:
        progress = time.monotonic()
        while self.pending:
            if claims := self.claim():
                body = json.dumps({"leases": [self.handle(claim, reads=True) for claim in claims]})
                for result in json.loads(self.client.send("POST", f"{SUBSCRIPTION}/renew", body).body)["leases"]:
                    if "error" in result:
                        raise SystemExit(f"renew: {result}")
                progress = time.monotonic()
            elif time.monotonic() - progress > WAIT_SECONDS:
                raise SystemExit(f"{len(self.pending)} messages did not arrive, such as that of {min(self.pending)}")
            else:
                self.client.attempt("POST", f"{SUBSCRIPTION}/wait", "{}")

    def is_idle(self) -> bool:
        """Whether the server knows that no stream has work. Fails if it offers a message again."""
        description = json.loads(self.client.attempt("GET", f"{SUBSCRIPTION}?pending_only=true").body)
        claims = self.claim()
        if claims:
            raise SystemExit(f"a processed chat has work: {claims[0]['streams']}")
        return claims is not None and not description.get("has_backlog") and description.get("status") == "active"


def measure_backlog(streams: int) -> float:
    """The jobs a second of one connection that works off a backlog."""
    with Launcher(URSULA) as launcher:
        cluster = launcher.cluster(nodes=1)
        chats = Chats(cluster)
        chats.subscribe()
        chats.append(range(streams))
        began = time.monotonic()
        chats.drain()
        seconds = time.monotonic() - began
        wait_for("an idle subscription", chats.is_idle)
    return streams / seconds


def measure_job(held: int = 0, paused: int = 0) -> float:
    """The CPU time of a single job in milliseconds, while other streams have leases or pauses."""
    with Launcher(URSULA) as launcher:
        cluster = launcher.cluster(nodes=1)
        chats = Chats(cluster)
        chats.subscribe()
        chats.append(range(paused))
        chats.fail_all()

        chats.append(range(paused, paused + held))
        while chats.pending:
            for claim in chats.claim() or []:
                chats.handle(claim, reads=False)

        wait_for("idle servers", lambda: are_servers_idle(cluster))
        before = server_seconds(cluster)
        for number in range(paused + held, paused + held + JOBS):
            chats.append([number])
            chats.drain()

        return (server_seconds(cluster) - before) * 1000 / JOBS


def server_seconds(cluster: Cluster) -> float:
    return sum(cpu_seconds(member.pid) for member in (*cluster.nodes, *cluster.gateways))


def are_servers_idle(cluster: Cluster) -> bool:
    before = server_seconds(cluster)
    time.sleep(1)
    return server_seconds(cluster) - before < 0.1


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", default=PARTS, help=f"some of {', '.join(PARTS)}")
    parser.add_argument("--backlog", type=int, default=20_000, help="streams with a job each")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if min(options.backlog, options.rounds) < 1:
        parser.error("--backlog and --rounds must be at least 1")
    if not set(options.parts) <= set(PARTS):
        parser.error(f"the parts are {', '.join(PARTS)}")

    def median(measure: Callable[[], float]) -> float:
        return statistics.median(measure() for _ in range(options.rounds))

    if "backlog" in options.parts:
        rate = median(lambda: measure_backlog(options.backlog))
        print(f"a backlog of {options.backlog:,} streams: {rate:.0f} jobs a second", flush=True)
    if "job" in options.parts:
        print(f"a job: {median(measure_job):.2f} ms of CPU", flush=True)
    if "leases" in options.parts:
        print(f"a job beside {HELD:,} leases: {median(lambda: measure_job(held=HELD)):.2f} ms of CPU", flush=True)
    if "pauses" in options.parts:
        print(f"a job beside {PAUSED:,} pauses: {median(lambda: measure_job(paused=PAUSED)):.2f} ms of CPU", flush=True)


if __name__ == "__main__":
    main()
