"""Runs the worker beside the example."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

STOP_SECONDS_MAX = 3


@contextmanager
def worker() -> Iterator[None]:
    """Stops the worker at the end as a deploy does: with SIGTERM, and with SIGKILL if its work takes too long."""
    # The worker inherits this, so Ctrl-C reaches only the example.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    process = subprocess.Popen([sys.executable, Path(__file__).with_name("worker.py")])

    try:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        yield
    finally:
        stop(process)


def stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()

    try:
        process.wait(STOP_SECONDS_MAX)
    except (subprocess.TimeoutExpired, KeyboardInterrupt):
        process.kill()
        process.wait()
        print("\nThe worker was killed. The next one takes over its work when its lease has expired.")
