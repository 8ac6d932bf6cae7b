"""Measures one fault on a new cluster. Reads a pickled `Trial` from standard input, and writes its `Result`."""

import logging
import os
import pickle
import statistics
import sys
import time
from concurrent.futures import Future, ThreadPoolExecutor

from . import load, peers
from .cluster import Cluster
from .hosts import GATEWAYS, NODES, Hosts
from .plan import Fault, Result, Setup, Trial
from .tokens import RUNS, Arrivals, Ending

WARM_UP_SECONDS = 3
# Leaves time to ask for the leaders, so that the answer does not shift the phase of the fault.
FIRST_FAULT_SECONDS = 4
FAULT_SECONDS = 7
# Until an ALB takes a gateway out, each request can freeze again.
ALB_FAULT_SECONDS = 16
ALB_CHECK_SECONDS = 5
SLOW_DISK_SECONDS = 14
PAUSES_SECONDS = 10
MEDIAN_SECONDS = 3
POLL_SECONDS = 0.05


def measure_ursula(trial: Trial, hosts: Hosts, threads: ThreadPoolExecutor) -> Result:
    cluster = Cluster(hosts, trial.setup)
    start = time.monotonic()
    library = Arrivals(start, trial.rate)
    plain = Arrivals(start, trial.rate)
    tasks = []
    for run, stream in enumerate(cluster.streams):
        source = load.EventSource(cluster.address, stream, run, plain)
        tasks.append(threads.submit(source.follow))
    tasks.append(threads.submit(load.use_library, cluster.address, cluster.streams, library))

    observer = Observer(tasks, [library, plain])
    observer.warm_up()

    # The load may have moved the leaders.
    leaders = cluster.leaders()
    terms = cluster.terms()
    victim = statistics.mode(leader for leader in leaders if leader)

    began = observer.observe(trial, hosts, victim)
    result = Result(library.freeze(began), plain.freeze(began), observer.stall_ms, leaders.count(victim))
    if trial.fault == Fault.PAUSES:
        result.elections = cluster.terms() - terms
    if trial.fault == Fault.DISK_SLOW:
        since = time.monotonic() - MEDIAN_SECONDS
        slow = {run for run in range(RUNS) if leaders[run] == victim}
        result.slow_ms = library.median_ms(slow, since)
        if others := set(range(RUNS)) - slow:
            result.others_ms = library.median_ms(others, since)
    return result


def measure_peer(trial: Trial, hosts: Hosts, threads: ThreadPoolExecutor) -> Result:
    kind = peers.Nats if trial.setup == Setup.NATS else peers.Etcd
    peer = kind(hosts, trial.program)
    acknowledged = Arrivals(time.monotonic(), trial.rate)
    tasks = [threads.submit(peers.write, peer, run, acknowledged) for run in range(RUNS)]
    observer = Observer(tasks, [acknowledged])
    observer.warm_up()
    began = observer.observe(trial, hosts, peer.victim)
    return Result(acknowledged.freeze(began), stall_ms=observer.stall_ms)


class Observer:
    """Takes a load through its warm-up and a fault, and raises the errors of its tasks."""

    def __init__(self, tasks: list[Future[None]], readers: list[Arrivals]) -> None:
        self.stall_ms = 0.0
        self._tasks = tasks
        self._readers = readers
        self._start = time.monotonic()

    def warm_up(self) -> None:
        self._wait_until(self._start + WARM_UP_SECONDS)

    def observe(self, trial: Trial, hosts: Hosts, victim: str) -> float:
        """Returns the time at which the fault began. The fault is never repaired."""
        check_seconds = ALB_CHECK_SECONDS if trial.setup == Setup.ALB else 1
        self._wait_until(self._start + FIRST_FAULT_SECONDS + trial.phase * check_seconds)
        if any(reader.ending() != Ending.FLOWING for reader in self._readers):
            raise SystemExit("tokens do not flow even before the fault")

        logging.info("the fault %s begins; its node is %s", trial.fault, victim)
        self.stall_ms = 0
        began = time.monotonic()
        inject(trial.fault, hosts, victim)
        self._wait_until(began + seconds_min(trial))
        while self._is_frozen() and time.monotonic() < began + trial.limit_seconds:
            self._poll()
        return began

    def _is_frozen(self) -> bool:
        return any(reader.ending() == Ending.FROZEN for reader in self._readers)

    def _wait_until(self, end: float) -> None:
        while time.monotonic() < end:
            self._poll()

    def _poll(self) -> None:
        due = time.monotonic() + POLL_SECONDS
        time.sleep(POLL_SECONDS)
        self.stall_ms = max(self.stall_ms, (time.monotonic() - due) * 1000)
        for task in self._tasks:
            if task.done():
                task.result()


def seconds_min(trial: Trial) -> float:
    if trial.fault == Fault.DISK_SLOW:
        return SLOW_DISK_SECONDS
    if trial.fault == Fault.PAUSES:
        return PAUSES_SECONDS
    return ALB_FAULT_SECONDS if trial.setup == Setup.ALB else FAULT_SECONDS


def inject(fault: Fault, hosts: Hosts, node: str) -> None:
    # Without a balancer, all clients begin at this gateway.
    gateway = GATEWAYS[0]
    match fault:
        case Fault.NODE_KILLED:
            hosts.kill(node)
        case Fault.NODE_SILENT:
            hosts.silence(node)
        case Fault.GATEWAY_KILLED:
            hosts.kill(gateway)
        case Fault.GATEWAY_SILENT:
            hosts.silence(gateway)
        case Fault.ZONE_SILENT:
            hosts.silence(node, gateway)
        case Fault.CUT_ONE:
            hosts.cut([gateway], [node])
        case Fault.CUT_ALL:
            hosts.cut([gateway], NODES)
        case Fault.DISK_HUNG:
            hosts.delay_syncs(node, 3_600_000)
        case Fault.DISK_SLOW:
            hosts.delay_syncs(node, 450)
        case Fault.PAUSES:
            for host in NODES * 2:
                hosts.pause(host, 0.5)
                time.sleep(1)


def main() -> None:
    """Ends with `_exit`, because the threads of the load never return."""
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    try:
        trial: Trial = pickle.load(sys.stdin.buffer)
        measure = measure_peer if trial.setup in (Setup.NATS, Setup.ETCD) else measure_ursula
        result = measure(trial, Hosts(trial.program, trial.folder), ThreadPoolExecutor(RUNS + 1))
        pickle.dump(result, sys.stdout.buffer)
        sys.stdout.flush()
    except BaseException:
        logging.exception("the trial has failed")
        os._exit(1)
    os._exit(0)


if __name__ == "__main__":
    main()
