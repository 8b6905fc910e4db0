"""Detached node processes: spawning, state by pid, signals, and polling."""

import ctypes
import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from eraft.tools.failures import CommandFailed

SERVE = (sys.executable, "-P", "-m", "eraft", "serve")
"""The command that starts a node, with the running interpreter."""
HUGE_PAGES = {"GLIBC_TUNABLES": "glibc.malloc.hugetlb=1"}
"""The environment that puts a node's large blocks into huge pages; glibc has no other way.

A new block of 8 MiB otherwise costs 2,048 page faults, several times the cost of filling it.
"""
POLL_S = 0.02
PIDFD_OPEN = 434
"""The number of this Linux system call."""
LOG_TAIL_LINES = 8


def ask_for_huge_pages() -> None:
    """Re-execute this program with `HUGE_PAGES`, unless its environment has that variable."""
    if not HUGE_PAGES.keys() & os.environ:
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], HUGE_PAGES | os.environ)


def spawn(command: Sequence[str], log: Path) -> int:
    """Start a process in a session of its own, with its output appended to `log`."""
    with log.open("ab") as output:
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            cwd="/",
            env=HUGE_PAGES | os.environ,
            start_new_session=True,
        )
    # The process is meant to outlive this one: prevent Popen's warning that it still runs.
    process.returncode = 0
    return process.pid


def state(pid: int | None, data_dir: str) -> str:
    """Return whether process `pid` serves `data_dir`: `running`, `paused` or `stopped`.

    The kernel may have given the process id to another program since. The node's
    process has the directory among its arguments.
    """
    if pid is None:
        return "stopped"
    try:
        arguments = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        stat = Path(f"/proc/{pid}/stat").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return "stopped"
    condition = stat.rpartition(")")[2].split()[0]
    # In /proc, Z and X mark a process that has ended, and T and t one that is suspended.
    if condition in "ZX":
        return "stopped"
    # A process that has just been started has no arguments for a moment.
    if data_dir.encode() not in arguments and arguments != [b""]:
        return "stopped"
    return "paused" if condition in "Tt" else "running"


def send(pid: int, number: signal.Signals) -> None:
    """Send a signal; a process that is gone is no error."""
    try:
        os.kill(pid, number)
    except ProcessLookupError:
        pass
    except PermissionError as error:
        raise CommandFailed(
            f"process {pid}: {error.strerror}: another user has started it"
        ) from error


def wait_gone(pid: int, timeout_s: float) -> bool:
    """Wait until the process has ended; return False if it still runs after the timeout."""
    try:
        descriptor = _pidfd_open(pid)
    except ProcessLookupError:
        return True
    try:
        return bool(select.select([descriptor], [], [], timeout_s)[0])
    finally:
        os.close(descriptor)


def _pidfd_open(pid: int) -> int:
    """Return a pidfd. Pythons built for older C libraries lack `os.pidfd_open`."""
    descriptor: int = ctypes.CDLL(None, use_errno=True).syscall(PIDFD_OPEN, pid, 0)
    if descriptor < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return descriptor


def wait_until(condition: Callable[[], bool], timeout_s: float) -> bool:
    """Wait until `condition` returns True; return False after the timeout."""
    deadline_s = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() >= deadline_s:
            return False
        time.sleep(POLL_S)
    return True


def wait_while(
    problem: Callable[[], str],
    until_s: float,
    say: Callable[[str], None],
    quiet_until_s: float = 0.0,
) -> str:
    """Wait until `problem` returns "", or until `until_s`; return its last result.

    `say` gets each new problem, but none before `quiet_until_s`. Both times are those of
    `time.monotonic`.
    """
    found = ""
    said = ""

    def is_over() -> bool:
        nonlocal found, said
        found = problem()
        if found not in ("", said) and time.monotonic() >= quiet_until_s:
            said = found
            say(found)
        return not found

    wait_until(is_over, until_s - time.monotonic())
    return found


def log_tail(log: str) -> str:
    """Return the last lines of a node's log, indented, for an error message."""
    try:
        with open(log, "rb") as file:
            file.seek(0, os.SEEK_END)
            file.seek(max(0, file.tell() - 8192))
            text = file.read().decode(errors="replace")
    except OSError as error:
        return f"  ({log}: {error.strerror})"
    lines = text.splitlines()[-LOG_TAIL_LINES:]
    return "\n".join("  " + line for line in lines) or "  (its log is empty)"
