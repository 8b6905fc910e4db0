"""The handlers of WATCH, EXEC and ERAFT.ONCE in standalone mode.

A transaction, or a command with an idempotency token, becomes one command in the relay of the
client's database. `relayed_commands.py` sends it. The rules that both modes share are in
`transaction_commands.py`.
"""

from typing import Any

from eraft._impl import resp
from eraft.node.clients import transaction_commands
from eraft.node.clients.connection import Connection
from eraft.node.clients.standalone.relayed_commands import enter, send, send_to_write_set, write
from eraft.node.relay.relay_frames import READS, WRITES
from eraft.node.session.reply_queue import PendingReply
from eraft.node.session.transaction import Transaction
from eraft.shardkv import transactions
from eraft.shardkv.command_table import tags, validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind
from eraft.shardkv.watching import Watched


def watch(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Read the versions of keys that are to be watched."""
    transaction_commands.begin_watch(connection, args)
    if (queue := enter(connection, READS, spec, args, since_s)) is not None:
        tagged = tags.add(spec, args, connection.parser.tag)
        pending = send(connection, queue, tagged, since_s, _PendingWatch)
        pending.connection = connection


class _PendingWatch(PendingReply):
    """The pending reply to WATCH, to which the leader answers with the versions."""

    __slots__ = ("connection",)
    connection: Connection

    def resolve(self, replies: list[Any], start: int) -> None:
        reply = replies[start]
        if type(reply) is bytes and self.data is None and not self.queue.closed:
            self.connection.on_watched(Watched.decode(reply))
            reply = resp.OK
        super().resolve([reply], 0)


def execute(
    connection: Connection,
    transaction: Transaction,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
) -> None:
    """Relay the connection's transaction, as one command."""
    watched = connection.session.watched
    tag = connection.parser.tag
    kind = WRITES if transaction.needs_write_set or transaction.is_logged else READS
    if (queue := enter(connection, kind, spec, args, since_s)) is None:
        if connection.held is None:  # `enter` has refused the EXEC
            connection.end_transaction()
    # With None, `end` has already answered the EXEC.
    elif transaction_commands.end(connection, transaction) is None:
        return
    elif transaction.has_few_messages:
        # This node counts the receivers of a few PUBLISH commands itself, which saves the leader a
        # run on a write set.
        request = transaction.with_receivers(tag, watched, connection.service.count_receivers)
        send(connection, queue, request, since_s)
    elif transaction.needs_write_set:
        request = transaction.wrap(transactions.EXEC, tag, watched)
        send_to_write_set(connection, queue, request, transaction.scripts, since_s)
    else:
        request = transaction.request(watched, connection.service.router.protocol)
        send(connection, queue, request, since_s)


def once(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Relay a command that is executed unless that was done before for the same token."""
    inner, command, token = transaction_commands.unwrap_once(connection, args)
    tag = connection.parser.tag
    if inner.kind is Kind.SCRIPT:
        validation.check_keys(inner, command, tag)
        if (queue := enter(connection, WRITES, spec, args, since_s)) is not None:
            send_to_write_set(connection, queue, token.command(command), [command], since_s)
    else:
        write(connection, spec, args, token.command(tags.add(inner, command, tag)), since_s)
