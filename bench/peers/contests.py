"""The contests: load, participants, and the ratio to reach."""

import dataclasses


@dataclasses.dataclass(frozen=True)
class Aim:
    """A ratio: one figure of one load, ours divided by that of the best peer."""

    load: str
    figure: str
    peers: tuple[str, ...]
    at_least: float | None = None
    at_most: float | None = None

    def best(self, values):
        return max(values) if self.figure.endswith("_per_s") else min(values)

    def __str__(self):
        return f"at least {self.at_least:g}" if self.at_least else f"at most {self.at_most:g}" if self.at_most else "-"

    def verdict(self, ratio):
        if not (self.at_least or self.at_most):
            return ""
        return "reached" if (ratio >= self.at_least if self.at_least else ratio <= self.at_most) else "**not reached**"


@dataclasses.dataclass(frozen=True)
class Contest:
    ours: str
    aims: tuple[Aim, ...]
    # For a long load whose figure hardly varies.
    has_one_round: bool = False

    def servers(self):
        return [*dict.fromkeys(peer for aim in self.aims for peer in aim.peers), self.ours]

    def loads(self, server):
        return dict.fromkeys(aim.load for aim in self.aims if server in (self.ours, *aim.peers))


# {seconds} is the duration of each load. `node` and `python` are the agent backends; the others are commands of the
# load generator.
LOADS = {
    "node-500": "node --runs 500 --seconds {seconds}",
    "node-50": "node --runs 50 --seconds {seconds}",
    "python-500": "python --runs 500 --seconds {seconds}",
    "lines": "append --streams 1000 --lines 250 --connections 4 --bytes 256 --warmup 1s --duration {seconds}s",
    "lines-32": "append --streams 1000 --lines 250 --connections 32 --bytes 256 --warmup 1s --duration {seconds}s",
    "append": "append --streams 500 --connections 64 --bytes 256 --warmup 1s --duration {seconds}s",
    "batch": "append --streams 500 --connections 64 --bytes 256 --batch 100 --warmup 1s --duration {seconds}s",
    "rooms": "sse --streams 100 --readers 1000 --rate 500 --bytes 256 --duration {seconds}s",
    # With fewer events, the p99 would be that of a single one.
    "fan-out": "sse --streams 1 --readers 1000 --rate 20 --bytes 256 --duration 10s",
    "footprint-short": "append --streams 10000 --connections 64 --bytes 256 --warmup 0s --duration 600s --stop-after 2000000",
}

# The names of the loads in the summary.
TITLES = {
    "node-500": "500 runs in Node",
    "node-50": "50 runs in Node",
    "python-500": "500 runs in Python",
    "lines": "appends to 1,000 streams in shared requests",
    "lines-32": "shared requests on 32 connections",
    "append": "single appends",
    "batch": "batches of 100",
    "rooms": "1,000 readers of 100 streams",
    "fan-out": "1,000 readers of one stream",
    "footprint-short": "2 million appends",
}


def readers(load, peer):
    return tuple(Aim(load, figure, (peer,)) for figure in ("p50_ms", "p99_ms", "server_cpu_us_per_event"))


def tokens(peer: str, cpu_at_most: float | None = None) -> tuple[Aim, ...]:
    return (
        Aim("node-500", "p50_ms", (peer,)),
        Aim("node-500", "p99_ms", (peer,)),
        Aim("node-500", "client_cpu_us_per_token", (peer,), at_most=cpu_at_most),
        Aim("node-50", "p50_ms", (peer,)),
        Aim("python-500", "tokens_per_s", (peer,)),
        Aim("python-500", "p99_ms", (peer,)),
    )


SYNCED_NATS = ("nats-3-fsync", "nats-3-fsync-streams-3")
TONBO = ("tonbo-1", "tonbo-8")

CONTESTS = {
    "majority": Contest(
        "ours-cluster-8",
        (
            Aim("append", "appends_per_s", SYNCED_NATS, at_least=2),
            Aim("lines", "messages_per_s", SYNCED_NATS, at_least=2),
            Aim("lines-32", "messages_per_s", SYNCED_NATS, at_least=3),
            Aim("batch", "messages_per_s", SYNCED_NATS, at_least=2),
            Aim("append", "appends_per_s", TONBO, at_least=2),
            Aim("batch", "messages_per_s", TONBO, at_least=2),
            Aim("lines-32", "messages_per_s", ("nats-3", "nats-3-streams-3"), at_least=2),
        ),
    ),
    "tokens": Contest("ours-fsync", tokens("redis-fsync", cpu_at_most=1.5)),
    "tokens-replicated": Contest("ours-cluster-8", tokens("nats-3")),
    "lines": Contest("ours-fsync", (Aim("lines", "messages_per_s", ("redis-fsync",), at_least=1),)),
    "lines-replicated": Contest("ours-cluster-8", (Aim("lines", "messages_per_s", ("nats-3", "nats-3-streams-3"), at_least=2),)),
    "in-memory": Contest(
        "ours-memory", tuple(Aim("append", "appends_per_s", (peer,)) for peer in ("redis-memory", "durable-streams-memory"))
    ),
    "synced": Contest("ours-fsync", (Aim("append", "appends_per_s", ("redis-fsync",)),)),
    "replicated": Contest("ours-cluster-8", (Aim("append", "appends_per_s", ("nats-3",)),)),
    "batch-in-memory": Contest("ours-memory-8gib", (Aim("batch", "messages_per_s", ("redis-memory",)),)),
    "batch-synced": Contest("ours-fsync", (Aim("batch", "messages_per_s", ("redis-fsync",)),)),
    "batch-replicated": Contest("ours-cluster-8", (Aim("batch", "messages_per_s", ("nats-3", "nats-3-streams-3")),)),
    "live": Contest("ours-memory", readers("rooms", "redis-memory")),
    "live-replicated": Contest("ours-cluster-8", readers("rooms", "nats-3")),
    "fan-out": Contest("ours-fsync", readers("fan-out", "redis-fsync")),
    "fan-out-replicated": Contest("ours-cluster-8", readers("fan-out", "nats-3")),
    "groups-8": Contest("ours-cluster-8", (Aim("append", "server_cpu_us_per_append", ("ours-cluster-1",), at_most=1.3),)),
    "groups-32": Contest("ours-cluster-32", (Aim("append", "server_cpu_us_per_append", ("ours-cluster-1",), at_most=1.6),)),
    "footprint-short": Contest(
        "ours-fsync",
        (Aim("footprint-short", "server_rss_after_mib", ("durable-streams-fsync",), at_most=2),),
        has_one_round=True,
    ),
}
