"""Memory usage and CPU time of this process, which the ticker passes to the node once a second."""

import os
import re
import resource
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from eraft.node.commands.context import Usage

_MEMORY: Final = re.compile(r"^(VmHWM|VmRSS):\s*(\d+) kB$", re.MULTILINE)
_MACHINE_BYTES: Final = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
_UNAME: Final = os.uname()
_SYSTEM: Final = f"{_UNAME.sysname} {_UNAME.release} {_UNAME.machine}"


def measure() -> Usage:
    """Return the resident memory now, and the CPU time since the start. The event loop calls it."""
    resident_bytes, peak_bytes = _memory(Path("/proc/self/status").read_text())
    spent = resource.getrusage(resource.RUSAGE_SELF)
    return Usage(
        resident_bytes,
        spent.ru_utime,
        spent.ru_stime,
        peak_bytes,
        _MACHINE_BYTES,
        _SYSTEM,
        _busy_s(),
    )


def _busy_s() -> float:
    """Return this thread's CPU time, plus its time in the run queue if the kernel counts that."""
    waited_ns = 0
    with suppress(FileNotFoundError):
        waited_ns = int(Path("/proc/thread-self/schedstat").read_text().split()[1])
    return time.thread_time() + waited_ns / 1e9


def _memory(status: str) -> tuple[int, int]:
    """Return the resident memory and its peak; gVisor does not report the peak."""
    found = {name: int(kib) * 1024 for name, kib in _MEMORY.findall(status)}
    return found["VmRSS"], found.get("VmHWM", found["VmRSS"])
