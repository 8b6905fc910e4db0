"""Flushes that name their sender, so that an archive can tell who has deleted the keys.

    <FLUSHDB | FLUSHALL> sent user address name

An *archive* is the copy of the logs that `eraft archive` keeps.

`sent` is the command that the client has sent, which may differ from the logged one: in standalone
mode a FLUSHALL is logged as a FLUSHDB of each database. The state machine ignores all arguments.
A flush from a script has an empty `address` and `name`. A flush in a transaction with an
idempotency token has no arguments.
"""

from typing import Final, NamedTuple

FLUSHDB: Final = b"FLUSHDB"
FLUSHALL: Final = b"FLUSHALL"
NAMES: Final = (FLUSHDB, FLUSHALL)


class Sender(NamedTuple):
    """The client behind a flush."""

    command: bytes
    user: bytes
    address: bytes
    name: bytes
    """The name from CLIENT SETNAME."""


def sender_of(args: list[bytes]) -> Sender | None:
    """Return the sender of a logged flush; None for other commands, and if it names none."""
    is_named = args[0] in NAMES and len(args) == 1 + len(Sender._fields)
    return Sender(*args[1:]) if is_named else None
