"""When tokens are due, and how late they arrive. Times are those of `time.monotonic`."""

import dataclasses
import enum
import statistics
import time
from collections.abc import Iterable

RUNS = 8
# A run whose next token is later than this is still frozen.
FROZEN_SECONDS = 1.0


class Ending(enum.IntEnum):
    """The state of the readers at the end of a trial, from best to worst."""

    FLOWING = 0
    FROZEN = 1
    GAVE_UP = 2


@dataclasses.dataclass(frozen=True, order=True)
class Freeze:
    ending: Ending
    # Only a lower bound unless tokens flow again.
    seconds: float

    def __str__(self) -> str:
        if self.ending == Ending.GAVE_UP:
            return "gives up"
        if self.ending == Ending.FROZEN:
            return f"over {int(self.seconds)} s"
        return f"{self.seconds:.1f} s"


class Arrivals:
    """The tokens of all runs at one kind of reader. Each run is recorded by one thread."""

    def __init__(self, start: float, rate: float) -> None:
        self.has_given_up = False
        self._start = start
        self._rate = rate
        self._times: list[list[float]] = [[] for _ in range(RUNS)]

    def due(self, token: int) -> float:
        return self._start + token / self._rate

    def record(self, run: int, token: int) -> None:
        expected = len(self._times[run])
        if token != expected:
            raise ValueError(f"run {run} got token {token} instead of {expected}")
        self._times[run].append(time.monotonic())

    def overdue_seconds(self) -> float:
        """The age of the oldest token that is missing."""
        token = min(len(times) for times in self._times)
        return time.monotonic() - self.due(token)

    def ending(self) -> Ending:
        if self.has_given_up:
            return Ending.GAVE_UP
        return Ending.FROZEN if self.overdue_seconds() > FROZEN_SECONDS else Ending.FLOWING

    def freeze(self, since: float) -> Freeze:
        delays = [self.overdue_seconds(), *self._delays(range(RUNS), since)]
        return Freeze(self.ending(), max(delays))

    def median_ms(self, runs: Iterable[int], since: float) -> float:
        return statistics.median(self._delays(runs, since)) * 1000

    def _delays(self, runs: Iterable[int], since: float) -> list[float]:
        delays = []
        for run in runs:
            for token, arrival in enumerate(self._times[run]):
                if arrival >= since:
                    delays.append(arrival - self.due(token))
        return delays
