"""Counts the losses that no call has raised, so that the program does not exit with 0."""

from __future__ import annotations

import atexit
import os
import sys
import threading
from contextlib import suppress
from typing import Any

# The status with which Python ends if it cannot write its buffered output.
EXIT_STATUS = 120

# The garbage collector can end a writer while the same thread has the lock.
_lock = threading.RLock()
_unreported = 0


class Loss:
    """Messages that were not stored."""

    def __init__(self) -> None:
        global _unreported
        self._is_reported = False
        with _lock:
            _unreported += 1

    def note_reported(self) -> None:
        global _unreported
        with _lock:
            if not self._is_reported:
                self._is_reported = True
                _unreported -= 1


class FailingOutput:
    """Standard error, whose last flush fails.

    An exit handler cannot set the status. `os._exit` could, but would skip other handlers and lose the buffers of open files.
    """

    closed = False

    def __init__(self, output: Any) -> None:
        self._output = output

    def __getattr__(self, name: str) -> Any:
        return getattr(self._output, name)

    def flush(self) -> None:
        if self._output is not None:
            self._output.flush()
        if sys.is_finalizing():
            raise OSError("messages were not stored")


def fail_exit() -> None:
    """Makes the status `EXIT_STATUS` if a loss is unreported. An uncaught exception keeps its own."""
    if _unreported and not hasattr(sys, "last_value"):
        sys.stderr = FailingOutput(sys.stderr)


def fail_forked_child() -> None:
    """The same for a forked child of `multiprocessing`, which is about to end with `os._exit` anyway."""
    if not _unreported:
        return

    for output in (sys.stdout, sys.stderr):
        with suppress(AttributeError, OSError, ValueError):
            output.flush()
    os._exit(EXIT_STATUS)


def _forget_parent() -> None:
    global _lock, _unreported
    _lock = threading.RLock()
    _unreported = 0


# Modules that send at the end import this one, so their handlers are registered later, and run earlier.
atexit.register(fail_exit)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_parent)
