"""Counts the polls of tasks and the allocations of running servers, with probes of the Linux kernel. Needs root and `nm`."""

import collections
import contextlib
import ctypes
import functools
import os
import platform
import re
import struct
import subprocess
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

# Functions that each event calls once.
FUNCTIONS = {
    "polls": r"tokio::runtime::task::state::State::transition_to_running",
    "allocations": r"mi_(?:malloc|zalloc|realloc)_aligned",
}
PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
# The beginning of `struct perf_event_attr`: type, size, config, five unused fields, the path and the offset of the probe.
ATTRIBUTES = struct.Struct("=IIQ5QQQ")


@functools.cache
def offsets(program: Path) -> list[tuple[str, int]]:
    """The events with the positions of their functions in the file."""
    symbols = subprocess.check_output(["nm", "--demangle", program], text=True)
    headers = subprocess.check_output(["readelf", "--program-headers", "--wide", program], text=True)
    code = re.search(r"LOAD +(\S+) (\S+) .* R E ", headers)

    found = []
    for event, function in FUNCTIONS.items():
        addresses = set(re.findall(rf"^(\w+) [tT] {function}(?:$|\W)", symbols, re.M))
        if not (code and addresses):
            raise SystemExit(f"{program} has no symbols for {event}")
        found += [(event, int(address, 16) - int(code[2], 16) + int(code[1], 16)) for address in addresses]
    return found


def open_probe(program: Path, offset: int, thread: int) -> int | None:
    """A descriptor from which the count can be read. `None` if the thread has ended."""
    kind = int(Path("/sys/bus/event_source/devices/uprobe/type").read_text())
    path = ctypes.create_string_buffer(bytes(program))
    attributes = ATTRIBUTES.pack(kind, ATTRIBUTES.size, 0, 0, 0, 0, 0, 0, ctypes.addressof(path), offset)

    any_processor, no_group = -1, -1
    call = ctypes.CDLL(None, use_errno=True).syscall
    descriptor = call(PERF_EVENT_OPEN[platform.machine()], attributes, thread, any_processor, no_group, 0)
    if descriptor >= 0:
        return descriptor
    if not Path(f"/proc/{thread}").exists():
        return None
    raise SystemExit(f"cannot set a probe: {os.strerror(ctypes.get_errno())}")


@contextlib.contextmanager
def counting(pids: Iterable[int]) -> Iterator[Callable[[], collections.Counter[str]]]:
    """Yields a function that returns the counts so far, of all threads that these processes have now."""
    probes: list[tuple[str, int]] = []

    def counts() -> collections.Counter[str]:
        found: collections.Counter[str] = collections.Counter()
        for event, descriptor in probes:
            found[event] += struct.unpack("=Q", os.read(descriptor, 8))[0]
        return found

    with contextlib.ExitStack() as stack:
        for pid in pids:
            program = Path(f"/proc/{pid}/exe").resolve()
            for task in Path(f"/proc/{pid}/task").iterdir():
                for event, offset in offsets(program):
                    if (descriptor := open_probe(program, offset, int(task.name))) is not None:
                        stack.callback(os.close, descriptor)
                        probes.append((event, descriptor))
        yield counts
