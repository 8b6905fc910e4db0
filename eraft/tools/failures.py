"""The errors and interruptions that end a tool."""

import contextlib
import signal
from collections.abc import Iterator

from eraft.errors import EraftError


class CommandFailed(EraftError):
    """A valid command has failed: exit status 1."""


class Cancelled(CommandFailed):
    """A thread gives up its part of a command that has failed or was interrupted."""


@contextlib.contextmanager
def restated(caught: type[Exception], raised: type[EraftError], context: str) -> Iterator[None]:
    """Raise one kind of error for another, with the text `context: reason`."""
    try:
        yield
    except caught as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise raised(f"{context}: {reason}") from error


@contextlib.contextmanager
def if_interrupted(hint: str) -> Iterator[None]:
    """After Ctrl-C, print a hint: which work continues, or how to resume the command."""
    try:
        yield
    except KeyboardInterrupt:
        raise KeyboardInterrupt(hint) from None


@contextlib.contextmanager
def interruptible() -> Iterator[None]:
    """Treat SIGTERM and SIGHUP like Ctrl-C, so that the command cleans up."""
    numbers = [
        number
        for number in (signal.SIGTERM, signal.SIGHUP)
        if signal.getsignal(number) == signal.SIG_DFL  # `nohup` ignores SIGHUP
    ]
    for number in numbers:
        signal.signal(number, signal.default_int_handler)
    try:
        yield
    finally:
        for number in numbers:
            signal.signal(number, signal.SIG_DFL)
