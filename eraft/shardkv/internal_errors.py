"""Internal errors: exceptions that a bug raises while a command has not changed anything yet.

The command gets an error reply, and its group goes on. In the log that reply is the command's
effect, as any other. So a mend that lets such a write succeed needs a new protocol version.
"""

import logging
import struct
from collections import Counter
from typing import Final

from eraft._impl import resp
from eraft.shardkv.errors import limit_error, printable

logger = logging.getLogger("eraft.commands")

BUGS: Final = (
    *(ArithmeticError, AssertionError, AttributeError, LookupError, NameError, StopIteration),
    *(TypeError, ValueError, struct.error),
)
"""The exceptions that follow from a command and the rows alone, so that all replicas raise them.

MemoryError, RecursionError, RuntimeError and OSError depend on the node, and eraft's own exceptions
are control flow."""

REPLY: Final = limit_error(b"internal error")
"""The digest covers it if the command has an idempotency token, so the text must never change."""

counts: Final[Counter[tuple[bytes, type[Exception]]]] = Counter()
"""The internal errors of this process, by command and kind of exception."""


def count(name: bytes, error: Exception) -> int:
    """Count an exception in a command, b"" for an unknown one; return how many are of its kind."""
    counts[name, type(error)] += 1
    return counts[name, type(error)]


def report(name: bytes, error: Exception) -> resp.ReplyError:
    """Count an exception in the command of this name, and return the reply for it.

    Clients repeat a command that fails, so only the 1st, 2nd, 4th, 8th ... of a kind is logged.
    """
    number = count(name, error)
    if number.bit_count() == 1:
        shown = printable(name).decode("ascii", "backslashreplace")
        logger.error("internal error in %s, number %d of its kind", shown, number, exc_info=error)
    return REPLY
