"""What is measured: the faults, the setups that meet them, and the input and result of a trial."""

import dataclasses
import enum
from pathlib import Path

from .tokens import Freeze


class Fault(enum.StrEnum):
    NODE_KILLED = "node-killed"
    NODE_SILENT = "node-silent"
    GATEWAY_KILLED = "gateway-killed"
    GATEWAY_SILENT = "gateway-silent"
    ZONE_SILENT = "zone-silent"
    CUT_ONE = "cut-one"
    CUT_ALL = "cut-all"
    DISK_HUNG = "disk-hung"
    DISK_SLOW = "disk-slow"
    PAUSES = "pauses"


class Setup(enum.StrEnum):
    """Ursula with one of three kinds of load balancing, or a peer."""

    COMPOSE = "compose"
    DIRECT = "direct"
    ALB = "alb"
    NATS = "nats"
    ETCD = "etcd"

    def meets(self, fault: Fault) -> bool:
        if self in (Setup.NATS, Setup.ETCD):
            return fault in (Fault.NODE_KILLED, Fault.NODE_SILENT)
        if self in (Setup.DIRECT, Setup.ALB):
            # The balancer only matters if clients must leave a gateway.
            return fault in (Fault.GATEWAY_KILLED, Fault.GATEWAY_SILENT, Fault.ZONE_SILENT, Fault.CUT_ALL)
        return True


@dataclasses.dataclass(frozen=True)
class Trial:
    fault: Fault
    setup: Setup
    program: Path
    folder: Path
    # From 0 to 1: when the fault begins between two health checks.
    phase: float
    # How long to wait for frozen readers.
    limit_seconds: float
    # Tokens a second for each run.
    rate: float


@dataclasses.dataclass
class Result:
    # At the readers of the library. For a peer, at its acknowledgements.
    freeze: Freeze
    event_source: Freeze | None = None
    # The longest stall of the trial's own process, which shows an overloaded machine.
    stall_ms: float = 0
    # The runs that the node of the fault led when it began.
    runs_led: int = 0
    # Only for PAUSES.
    elections: int = 0
    # Only for DISK_SLOW: the median delay of the streams that the slow node led, and of the others if there are any.
    slow_ms: float = 0
    others_ms: float | None = None
