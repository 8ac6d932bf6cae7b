"""Distinguishes a process from the one that it was forked from. Connections, event loops and writers belong to one process: a copy would
read the responses of the original, or use its numbers.
"""

from __future__ import annotations

import contextlib
import os
import weakref

current = 0
# Connections and event loops, which a child must never finalise. Both processes have the same sockets and the same
# epoll instance, so the child would end the TLS sessions of its parent, and keep responses from waking it.
resources: weakref.WeakSet[object] = weakref.WeakSet()
_inherited: list[object] = []


def advance() -> None:
    global current
    current += 1
    _inherited.extend(resources)


def leak(value: object) -> None:
    """Keeps a value beyond the end of the program, where CPython clears the variables of all modules."""
    with contextlib.suppress(ImportError):
        from ctypes import py_object, pythonapi

        pythonapi.Py_IncRef(py_object(value))


if hasattr(os, "register_at_fork"):
    leak(_inherited)
    os.register_at_fork(after_in_child=advance)
