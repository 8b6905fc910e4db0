"""Handling of a broken pipe or a full disk on standard output and standard error.

Whether Python raises an error then, when, and with which exit status it ends, depends on its
version and on PYTHONUNBUFFERED. This module makes the exit status uniform for the output that is
still buffered when a command ends. If the pipe breaks earlier, the command is cut off, and
`main.py` returns 1.
"""

import contextlib
import io
import os
import sys
from collections.abc import Iterator
from typing import TextIO


class Messages(io.TextIOBase):
    """A standard error stream that ignores write errors."""

    def __init__(self, stream: TextIO | None) -> None:
        self._stream = stream

    def write(self, text: str) -> int:
        if self._stream is not None:
            with contextlib.suppress(OSError):
                self._stream.write(text)
        return len(text)

    def flush(self) -> None:
        if self._stream is not None:
            with contextlib.suppress(OSError):
                self._stream.flush()

    def isatty(self) -> bool:
        return self._stream is not None and self._stream.isatty()


@contextlib.contextmanager
def unread_messages() -> Iterator[None]:
    """Let commands write messages to standard error whether or not anybody can read them."""
    stream = sys.stderr
    with contextlib.redirect_stderr(Messages(stream)):
        yield
    if stream is not None:
        try:
            stream.flush()
        except OSError:
            _discard(stream)


def is_stdout(path: str) -> bool:
    """Whether a file that a user names is standard output, also as /dev/stdout."""
    try:
        return path == "-" or os.path.samestat(os.stat(path), os.fstat(1))
    except OSError:  # there is no such file yet
        return False


def finish(status: int) -> int:
    """Flush a command's output, and return the exit status."""
    if sys.stdout is not None:
        try:
            sys.stdout.flush()
        except OSError as error:
            return lost(error) or status
    return status


def lost(error: OSError) -> int:
    """Give up standard output after a failed write; return 0 for a closed pipe, otherwise 1."""
    _discard(sys.stdout)
    if isinstance(error, BrokenPipeError):
        return 0  # its reader has seen enough
    print(f"eraft: standard output: {error.strerror}", file=sys.stderr)
    return 1


def _discard(stream: TextIO) -> None:
    """Redirect a stream to /dev/null, so that Python's flush at exit does not fail."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
