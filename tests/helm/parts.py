"""Runs the named parts of the tests of the chart, and prints the result of each check. `run` starts it in private namespaces."""

import sys
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import lifecycle
import monitoring
import recovery
import rendering
import upgrades
from commands import LOGS, run
from control_plane import ControlPlane


def main(parts: list[str]) -> int:
    run("ip", "link", "set", "lo", "up")
    results: list[bool] = []

    def check(function: Callable[[], None]) -> bool:
        began, passed = time.monotonic(), True
        try:
            function()
        except Exception:
            traceback.print_exc()
            passed = False
        results.append(passed)
        print(f"{'ok  ' if passed else 'FAIL'} {time.monotonic() - began:5.1f} s  {function.__name__.replace('_', ' ')}")
        return passed

    if "rendering" in parts:
        for function in rendering.CHECKS + monitoring.CHECKS:
            check(function)
    plane = ControlPlane()
    steps = {"upgrades": upgrades.Upgrades(plane).steps(), "recovery": recovery.Recovery(plane).steps(),
             "lifecycle": lifecycle.Lifecycle(plane).steps()}

    def in_turn(*names: str) -> list[bool]:
        """A step builds on the one before, so a failure ends its part."""
        return [all(map(check, steps[name])) for name in names if name in parts]

    if steps.keys() & parts and check(plane.starts_the_control_plane):
        # Parts mostly wait, each in its own namespace. The last two share the machines, of which one takes a zone down.
        with ThreadPoolExecutor() as pool:
            pool.submit(in_turn, "upgrades")
            pool.submit(in_turn, "recovery", "lifecycle")
    if not all(results):
        print(f"logs are in {LOGS}")
    print(f"helm: {results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
