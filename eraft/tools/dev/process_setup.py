"""The process around the node: log, pid file, daemon, and readiness for systemd."""

from __future__ import annotations

import logging
import os
import signal
import socket
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from eraft.errors import ConfigError
from eraft.tools.terminal import logs

LOG_LEVELS: Final = {
    "debug": logging.DEBUG,
    "verbose": logging.DEBUG,
    "notice": logging.INFO,
    "warning": logging.WARNING,
    "nothing": logging.CRITICAL,
}


def say(text: str) -> None:
    """Print a remark."""
    print(f"eraft: {text}", file=sys.stderr, flush=True)


def start_logging(file: str, level: str, log_format: str) -> None:
    """Log as `logfile` and `loglevel` say."""
    try:
        logs.start(log_format, LOG_LEVELS[level], file)
    except OSError as error:
        raise ConfigError(
            f'logfile {file}: {error.strerror}: give another one, or --logfile "" for none'
        ) from error


@contextmanager
def pid_file(path: str) -> Iterator[None]:
    """Keep this process's id in a file. As in Redis, a failure does not prevent the start."""
    try:
        Path(path).write_text(f"{os.getpid()}\n")
    except OSError as error:
        say(f"cannot write the pidfile {path}: {error.strerror}")
        path = ""
    try:
        yield
    finally:
        with suppress(OSError):
            os.unlink(path)


def systemd_socket() -> str:
    """Return the socket at which systemd waits for the start of this service, "" for none."""
    return os.environ.get("NOTIFY_SOCKET", "")


def notify_systemd() -> None:
    """Tell systemd that the service is ready."""
    name = systemd_socket()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
        sock.sendto(b"READY=1\n", "\0" + name[1:] if name.startswith("@") else name)


class Daemon:
    """`daemonize yes`: a child in its own session. It keeps the terminal until it serves."""

    def __init__(self) -> None:
        """Fork, which has to precede the first thread. Both processes return."""
        self._reading, self._writing = os.pipe()
        self.child = os.fork()
        """The pid of the child, 0 in the child."""
        os.close(self._writing if self.child else self._reading)
        if not self.child:
            os.setsid()

    def wait(self) -> int:
        """In the parent, return 0 once the child serves, or else the child's exit status."""
        try:
            if os.read(self._reading, 1):
                return 0
        except KeyboardInterrupt:
            os.kill(self.child, signal.SIGTERM)
            raise
        return max(1, os.waitstatus_to_exitcode(os.waitpid(self.child, 0)[1]))

    def detach(self) -> None:
        """In the child, give up the terminal, and let the parent exit."""
        with open(os.devnull, "r+b") as nothing:
            for descriptor in range(3):
                os.dup2(nothing.fileno(), descriptor)
        os.write(self._writing, b".")
        os.close(self._writing)
