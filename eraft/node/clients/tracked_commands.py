"""The commands of a client that tracks keys: what they read, and the origin of what they write."""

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

    With NOLOOP that is the EXEC of an implicit transaction, as only transactions have an origin.
    """
    session = connection.session
    transaction = session.transaction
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
    """Called with the command to which CLIENT CACHING applies, even if that is refused."""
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
    """A script counts as reading the keys that it names."""
    with suppress(CommandError):  # that is the reply to the command
        if spec.kind is Kind.SCRIPT or "readonly" in spec.flags:
            return list(validation.keys_of(spec, args))
    return []


def _can_have_origin(connection: Connection, spec: CommandSpec, args: list[bytes]) -> bool:
    """Return whether a command may write, and has the same effect in a transaction."""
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
