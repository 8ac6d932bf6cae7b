"""The medians of all rounds as Markdown tables. With an even number of rounds, the worse middle value counts."""

from collections.abc import Iterable
from statistics import median_high

from .plan import Fault, Result, Setup
from .tokens import Freeze

Results = dict[tuple[Fault, Setup], list[Result]]

FAULTS = {
    Fault.NODE_KILLED: "a node is killed",
    Fault.NODE_SILENT: "a node goes silent",
    Fault.GATEWAY_KILLED: "a gateway is killed",
    Fault.GATEWAY_SILENT: "a gateway goes silent",
    Fault.ZONE_SILENT: "a zone goes silent",
    Fault.CUT_ONE: "a gateway cannot reach one node",
    Fault.CUT_ALL: "a gateway cannot reach any node",
    Fault.DISK_HUNG: "a disk hangs",
    Fault.DISK_SLOW: "syncs of a node take 450 ms",
    Fault.PAUSES: "nodes pause for 0.5 s",
}
BALANCERS = {Setup.COMPOSE: "Compose", Setup.DIRECT: "none", Setup.ALB: "ALB rules"}


def freezes(results: Results) -> str:
    rows = []
    for setup, balancer in BALANCERS.items():
        for fault, title in FAULTS.items():
            ours = results.get((fault, setup), [])
            cells = [median(result.freeze for result in ours), median(result.event_source for result in ours)]
            for peer in (Setup.NATS, Setup.ETCD):
                theirs = results.get((fault, peer), []) if setup == Setup.COMPOSE else []
                cells.append(median(result.freeze for result in theirs))
            if any(cells):
                rows.append([title, balancer, *cells])
    return table(["fault", "balancer", "library", "`EventSource`", "NATS", "etcd"], rows)


def details(results: Results) -> str:
    rows = []
    if rounds := results.get((Fault.DISK_SLOW, Setup.COMPOSE)):
        slow_ms = median_high(result.slow_ms for result in rounds)
        rows.append([FAULTS[Fault.DISK_SLOW], "median delay of the streams that it led", f"{slow_ms:.0f} ms"])
        if others_ms := [result.others_ms for result in rounds if result.others_ms is not None]:
            rows.append(["", "median delay of the other streams", f"{median_high(others_ms):.0f} ms"])
    if rounds := results.get((Fault.PAUSES, Setup.COMPOSE)):
        elections = sum(result.elections for result in rounds)
        rows.append([FAULTS[Fault.PAUSES], "elections in all rounds together", str(elections)])
    return table(["fault", "figure", "result"], rows)


def median(rounds: Iterable[Freeze | None]) -> str:
    ranked = sorted(freeze for freeze in rounds if freeze)
    return str(ranked[len(ranked) // 2]) if ranked else ""


def table(head: list[str], rows: list[list[str]]) -> str:
    if not rows:
        return ""
    lines = [f"| {' | '.join(cells)} |\n" for cells in [head, *rows]]
    lines.insert(1, "|---" * len(head) + "|\n")
    return "".join(lines)
