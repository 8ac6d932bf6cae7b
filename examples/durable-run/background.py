"""Runs the worker beside the example."""

import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

STOP_SECONDS_MAX = 3


@contextmanager
def worker() -> Iterator[None]:
    """Stops the worker at the end as a deploy does: with SIGTERM, and with SIGKILL if its work takes too long.

    If the worker ends before that, so does the example, because nothing would answer any more.
    """
    # The worker inherits this, so Ctrl-C reaches only the example.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    process = subprocess.Popen([sys.executable, Path(__file__).with_name("worker.py")])

    is_leaving = threading.Event()
    watcher = threading.Thread(target=interrupt_after, args=(process, is_leaving), daemon=True)

    try:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        watcher.start()
        yield
    finally:
        is_leaving.set()
        if process.returncode:
            sys.exit(f"The worker has ended with the code {process.returncode}. Start the example again.")
        stop(process)


def interrupt_after(process: subprocess.Popen[bytes], is_leaving: threading.Event) -> None:
    if process.wait() and not is_leaving.is_set():
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)


def stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()

    try:
        process.wait(STOP_SECONDS_MAX)
    except (subprocess.TimeoutExpired, KeyboardInterrupt):
        process.kill()
        process.wait()
        print("\nThe worker was killed. The next one takes over its work when its lease has expired.")
