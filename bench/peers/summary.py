"""The contests of a results file as Markdown tables for the documentation. It measures nothing."""

import dataclasses
import json
import statistics
from collections import defaultdict
from pathlib import Path

from contests import CONTESTS, TITLES
from report import Ratio, compare, passed
from servers import SERVERS


@dataclasses.dataclass(frozen=True)
class Figure:
    name: str
    unit: str
    more_is_better: bool = False


FIGURES = {
    "appends_per_s": Figure("", "/s", True),
    "messages_per_s": Figure("", " messages/s", True),
    "tokens_per_s": Figure("", " tokens/s", True),
    "client_cpu_us_per_token": Figure("CPU of the client for each token", " µs"),
    "p50_ms": Figure("median delay", " ms"),
    "p99_ms": Figure("p99 delay", " ms"),
    "server_cpu_us_per_append": Figure("server CPU for each", " µs"),
    "server_cpu_us_per_event": Figure("server CPU for each event", " µs"),
    "server_rss_after_mib": Figure("memory", " MiB"),
}


@dataclasses.dataclass(frozen=True)
class Row:
    """One comparison in words. `ratio` is missing if a server failed the load."""

    load: str
    setup: str
    peer: str
    heads: tuple[str, str]
    """Our server and the peer, each with what its acknowledgement guarantees."""
    ours_figure: str
    peer_figure: str
    ratio: Ratio | None
    more_is_better: bool
    rounds_won: str

    def lost(self):
        return self.ratio is not None and (self.ratio.median < 1 if self.more_is_better else self.ratio.median > 1)


def rows(path, names=None):
    """The comparisons of the named contests, or of all that the file has, in the order of `CONTESTS`."""
    results = json.loads(Path(path).read_text())
    if missing := [name for name in names or () if name not in results]:
        raise SystemExit(f"{path} has no results of {', '.join(missing)}")
    names = names or [name for name in CONTESTS if name in results]
    return [row(aim, CONTESTS[name].ours, results[name]) for name in names for aim in CONTESTS[name].aims]


def row(aim, ours, result):
    figure = FIGURES[aim.figure]
    values = passed(aim, ours, result["rounds"])
    ratio = compare(aim, ours, result["rounds"])
    peer = ratio.peer if ratio else aim.peers[0]

    def text(server):
        return rounded(statistics.median(values[server])) + figure.unit if server in values else "failed"

    rounds_won = ""
    if ratio:
        # A table shows the two medians, so its ratio must be theirs.
        ratio = dataclasses.replace(ratio, median=ratio.of(ours) / ratio.of(peer))
        won = sum(own != other and aim.best([own, other]) == own for own, other in zip(values[ours], values[peer]))
        rounds_won = f"{won} of {len(values[ours])}"

    load = TITLES[aim.load] + (f": {figure.name}" if figure.name else "")
    heads = (SERVERS[ours].heading(), SERVERS[peer].heading())
    return Row(load, SERVERS[ours].title, SERVERS[peer].title, heads, text(ours), text(peer), ratio, figure.more_is_better, rounds_won)


def rounded(value):
    """Three significant digits."""
    return f"{float(f'{value:.3g}'):,.0f}" if value >= 100 else f"{value:.3g}"


def winner(row: Row) -> str:
    if not row.ratio:
        return ""

    factor = max(row.ratio.median, 1 / row.ratio.median)
    if factor < 1.05:
        return "equal"
    return f"{row.peer if row.lost() else 'Ursula'}, {factor:.1f}×"


def tables(rows: list[Row]) -> str:
    """One table for each pair of servers."""
    lines: dict[tuple[str, str], list[str]] = defaultdict(list)
    for row in rows:
        cells = (row.load, row.ours_figure, row.peer_figure, winner(row), row.rounds_won)
        lines[row.heads].append(f"| {' | '.join(cells)} |")

    found = []
    for (ours, peer), body in lines.items():
        found.append("\n".join([f"| load | {ours} | {peer} | better | rounds that Ursula won |", "|---|---|---|---|---|", *body]))
    return "\n\n".join(found)
