"""The commands of a client that uses CLIENT TRACKING.

`command_handlers.py` passes each command of such a client to `admit`, which notes the keys that it
reads. The client later gets an invalidation when one of them changes.

With NOLOOP, the client wants no invalidations for its own writes. So these writes are logged with
an origin, which is a number that names the client. Only a transaction can have an origin, so a
single write is wrapped in an implicit one.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from eraft import limits
from eraft.metaserver.cluster_settings import Redeliver
from eraft.node.clients.connection import Connection
from eraft.node.session.tracker import Tracker
from eraft.node.session.transaction import Transaction
from eraft.shardkv.command_table import tags, validation
from eraft.shardkv.command_table.specs import COMMANDS, CommandSpec, Kind, spec_of
from eraft.shardkv.errors import CommandError
from eraft.shardkv.tickets.returns import PLAIN_POPS
from eraft.shardkv.transactions import KEYLESS, split
from eraft.shardkv.waits import BLOCKING_COMMANDS

_ENDS: Final = (b"EXEC", b"DISCARD")


def admit(
    connection: Connection, tracker: Tracker, spec: CommandSpec, args: list[bytes]
) -> tuple[CommandSpec, list[bytes]]:
    """Note the keys that an authorized command reads; return the command to execute for it.

    For a write with NOLOOP, that command is the EXEC of an implicit transaction.
    """
    session = connection.session
    transaction = session.transaction
    # CLIENT CACHING has to last through these commands, and until a transaction ends.
    if transaction is None and (spec.name == b"MULTI" or spec.name.startswith(b"CLIENT|")):
        return spec, args
    if transaction is not None and spec.name not in _ENDS:
        return spec, args
    if tracker.caches_next and transaction is None:
        tracker.reading = _keys_read(spec, args)
    elif tracker.caches_next and transaction is not None and spec.name == b"EXEC":
        tracker.reading = keys_read_by(transaction, connection.parser.tag)
    end_opting(connection, tracker)
    if (
        transaction is not None
        or not tracker.origin
        or not _can_have_origin(connection, spec, args)
    ):
        return spec, args
    transaction = Transaction(session.account, tracker.origin, is_implicit=True)
    validation.check_keys(spec, args, connection.parser.tag)
    transaction.add(spec, args, connection.parser.tag)
    session.transaction = transaction
    return COMMANDS[b"EXEC"], [b"EXEC"]


def end_opting(connection: Connection, tracker: Tracker) -> None:
    """End the effect of CLIENT CACHING. It applies to one command, even if that is refused."""
    if tracker.has_opted:
        tracker.has_opted = False
        connection.sync_session()


def keys_read_by(transaction: Transaction, tag: bytes) -> list[bytes]:
    """Return the keys that a complete transaction reads, as the client names them."""
    keys = []
    for part in split(transaction.commands):
        if part[0] not in KEYLESS:
            keys += _keys_read(spec_of(part), tags.remove(spec_of(part), part, tag))
    return keys


def _keys_read(spec: CommandSpec, args: list[bytes]) -> list[bytes]:
    """Return the keys that a command reads. A script counts as reading all keys that it names."""
    # The command's handler will find the same error, and answer with it.
    with suppress(CommandError):
        if spec.kind is Kind.SCRIPT or "readonly" in spec.flags:
            return list(validation.keys_of(spec, args))
    return []


def _can_have_origin(connection: Connection, spec: CommandSpec, args: list[bytes]) -> bool:
    """Return whether a command is a small write that has the same effect in a transaction.

    In a transaction, a pop would neither block nor take a ticket. And the implicit EXEC would use
    up a WATCH that the client means for a transaction of its own.
    """
    takes_ticket = spec.name in BLOCKING_COMMANDS or (
        spec.name in PLAIN_POPS and connection.service.context.redeliver is Redeliver.ALL
    )
    return (
        spec.kind in (Kind.WRITE, Kind.SCRIPT)
        and "readonly" not in spec.flags
        and not takes_ticket
        and not connection.session.watching
        and sum(map(len, args)) <= limits.CHEAP_WRITE_BYTES
        and bool(validation.keys_of(spec, args))
    )
