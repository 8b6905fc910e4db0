"""Flushes that name their sender, so that an archive can tell who has deleted the keys.

    <FLUSHDB | FLUSHALL> sent user address name

`sent` is the client's own command: in standalone mode a FLUSHALL is logged as a FLUSHDB of each
database. The state machine ignores the arguments. A script leaves the last two empty, and a
transaction with an idempotency token has none.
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
    """That of CLIENT SETNAME."""


def sender_of(args: list[bytes]) -> Sender | None:
    """Return the sender of a logged flush; None for other commands, and if it names none."""
    is_named = args[0] in NAMES and len(args) == 1 + len(Sender._fields)
    return Sender(*args[1:]) if is_named else None
