"""The contests of a results file as one Markdown table for the documentation. It measures nothing."""

import dataclasses
import json
import statistics
from pathlib import Path

from contests import CONTESTS, TITLES
from report import Ratio, compare, passed, shown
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
    "p50_ms": Figure("p50", " ms"),
    "p99_ms": Figure("p99", " ms"),
    "server_cpu_us_per_append": Figure("CPU for each", " µs"),
    "server_cpu_us_per_event": Figure("CPU for each event", " µs"),
    "server_rss_after_mib": Figure("memory", " MiB"),
}


@dataclasses.dataclass(frozen=True)
class Row:
    """One comparison in words. `ratio` is missing if a server failed the load."""

    load: str
    setup: str
    guarantee: str
    peer: str
    ours_figure: str
    peer_figure: str
    ratio: Ratio | None
    more_is_better: bool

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
    figure, ratio = FIGURES[aim.figure], compare(aim, ours, result["rounds"])
    peer = ratio.peer if ratio else aim.peers[0]
    load = TITLES[aim.load] + (f": {figure.name}" if figure.name else "")
    own, other = (result["servers"].get(server, {}).get("promise", SERVERS[server].promise) for server in (ours, peer))
    guarantee = own if own == other else f"{own}; peer: {other}"

    def text(server):
        if server not in passed(aim, ours, result["rounds"]):
            return "failed"
        median = lambda name: statistics.median(figures[server][aim.load][name] for figures in result["rounds"])
        volume = f", {rounded(median('mb_per_s'))} MB/s" if aim.figure == "messages_per_s" else ""
        return rounded(median(aim.figure)) + figure.unit + volume

    return Row(load, SERVERS[ours].title, guarantee, SERVERS[peer].title or peer, text(ours), text(peer), ratio, figure.more_is_better)


def rounded(value):
    """Three significant digits."""
    return f"{float(f'{value:.3g}'):,.0f}" if value >= 100 else f"{value:.3g}"


def table(rows):
    """A ratio is bold if the peer is better."""
    lines = ["| load | guarantee | ours | peer | its figure | ratio | spread |", "|---|---|---|---|---|---|---|"]
    for row in rows:
        ratio = spread = ""
        if row.ratio:
            ratio = f"**{shown(row.ratio.median)}**" if row.lost() else shown(row.ratio.median)
            spread = f"{shown(row.ratio.lowest)} to {shown(row.ratio.highest)}"
        load = row.load if row.guarantee.startswith(row.setup) else f"{row.load} ({row.setup})"
        cells = (load, row.guarantee, row.ours_figure, row.peer, row.peer_figure, ratio, spread)
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)
