"""Internal errors: exceptions that a bug raises while a command has not changed anything yet.

The command gets an error reply, and its group goes on. If the command is in the log, that error is
its effect, and every later replay has to give the same. So a fix that lets such a write succeed
needs a new protocol version.
"""

import logging
import struct
from collections import Counter
from typing import Final

from eraft._impl import resp
from eraft.shardkv.errors import BUG, limit_error, printable

logger = logging.getLogger("eraft.commands")

BUGS: Final = (
    *(ArithmeticError, AssertionError, AttributeError, LookupError, NameError, StopIteration),
    *(TypeError, ValueError, struct.error),
)
"""The exceptions that follow from a command and the rows alone, so that all replicas raise them.

MemoryError, RecursionError, RuntimeError and OSError depend on the node, and eraft's own exceptions
are control flow."""

REPLY: Final = limit_error(b"internal error", BUG)
"""If the command has an idempotency token, this reply is stored in a row, which the digest covers.
So the text after the code must never change."""

counts: Final[Counter[tuple[bytes, type[Exception]]]] = Counter()
"""The internal errors of this process, by command and kind of exception."""


def count(name: bytes, error: Exception) -> int:
    """Count an exception in the named command (b"" if unknown); return the count of that pair."""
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
