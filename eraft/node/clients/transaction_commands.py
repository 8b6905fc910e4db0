"""The handlers of transactions: WATCH, the commands behind MULTI, and EXEC."""

from __future__ import annotations

from contextlib import suppress

from eraft import databases, limits
from eraft._impl import resp
from eraft.node.clients.authorization import authorize
from eraft.node.clients.cluster import key_commands, keyless_scripts, script_commands
from eraft.node.clients.connection import Connection
from eraft.node.clients.exec_replies import ExecReply
from eraft.node.clients.standalone import relayed_commands
from eraft.node.execution.write_sets import WriteSetRequest
from eraft.node.relay.relay_frames import READS, WRITES
from eraft.node.routing import router
from eraft.node.session.transaction import Transaction, not_allowed
from eraft.shardkv import transactions
from eraft.shardkv.command_table import tags, validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind, spec_of
from eraft.shardkv.errors import TWO_DATABASES, error, limit_error, parse_int
from eraft.shardkv.transactions import KEYLESS, split
from eraft.shardkv.watching import Watched

_TOKEN_AND_WATCH = error(
    b"ERAFT.ONCE cannot follow WATCH: on a new connection, the same request would watch nothing"
)
_TOO_MANY_WATCHED = limit_error(
    b"a connection watches at most %d keys, of %d bytes together"
    % (limits.WATCHED_KEYS, limits.WATCHED_BYTES)
)
_NO_MONITOR = error(b"MONITOR isn't allowed for DENY BLOCKING client")
_FUNCTIONS_LATER = error(
    b"a transaction changes functions behind its commands on keys: call them after EXEC"
)
_QUEUED = resp.Simple(b"QUEUED")
_QUEUED_LINE = b"+QUEUED\r\n"


def watch(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Begin to watch keys; no earlier WATCH is under way."""
    watched = connection.session.watched or Watched(0, {}, 0)
    tag = connection.parser.tag
    keys = {tag + key for key in args[1:] if tag + key not in watched.versions}
    if (
        len(watched.versions) + len(keys) > limits.WATCHED_KEYS
        or watched.size_bytes + sum(map(len, keys)) > limits.WATCHED_BYTES
    ):
        raise validation.CommandError(_TOO_MANY_WATCHED)
    connection.watch_pending = True
    (relayed_commands.watch if tag else key_commands.execute)(connection, spec, args, since_s)


def queue(
    connection: Connection, transaction: Transaction, spec: CommandSpec, args: list[bytes]
) -> None:
    """Add a command to the transaction, or redirect the client."""
    tag = connection.parser.tag
    if (spec.kind is Kind.LOCAL and spec.name not in KEYLESS) or (tag and spec.name == b"FLUSHALL"):
        _queue_server_command(connection, transaction, spec, args)
        connection.reply(_QUEUED)
        return
    if transaction.changes_functions and spec.name.startswith(b"FCALL"):
        raise validation.CommandError(_FUNCTIONS_LATER)
    try:
        validation.keys_of(spec, args)
    except validation.CommandError as refusal:
        if spec.kind is Kind.SCRIPT:
            raise
        transaction.add_error(refusal.reply)  # as in Redis, EXEC answers that for this command
        connection.reply(_QUEUED)
        return
    validation.check_keys(spec, args, tag)
    if spec.kind is Kind.ONCE and connection.session.watching:
        raise validation.CommandError(_TOKEN_AND_WATCH)
    if spec.kind in (Kind.READ, Kind.WRITE) and not tag:
        bucket = validation.bucket_of_command(spec, args)
        decision = connection.route(bucket, spec.kind is Kind.WRITE)
        if isinstance(decision, (router.Moved, router.Refuse)):
            raise validation.CommandError(decision.reply)
    transaction.add(spec, args, tag)
    connection.reply(_QUEUED)


def _queue_server_command(
    connection: Connection, transaction: Transaction, spec: CommandSpec, args: list[bytes]
) -> None:
    session = connection.session
    if spec.name == b"CLIENT|REPLY":  # the reply to EXEC would lack items
        raise validation.CommandError(not_allowed(spec))
    if spec.name == b"SELECT" and session.standalone:
        database = parse_int(args[1])
        if database != session.database and database in range(databases.DATABASES):
            raise validation.CommandError(TWO_DATABASES)
    if spec.name == b"SCRIPT|LOAD":  # an EVALSHA may follow
        with suppress(validation.CommandError):
            connection.service.context.scripts.add(args[2])
    if spec.name == b"MONITOR":
        transaction.add_error(_NO_MONITOR)
    else:
        transaction.defer(spec, args, connection.parser.tag)


def on_queued(connection: Connection, names: list[bytes]) -> None:
    """Called when the parser has added fast-path commands to the transaction."""
    session = connection.session
    assert session.transaction is not None, "the parser has its write batch"
    session.transaction.on_queued(names, connection.parser.queue_bucket)
    for name in names:
        connection.service.statistics.count_call(name)
    pending = connection.replies.open(len(names), session.protocol, connection.turn.now_s)
    pending.fill(_QUEUED_LINE * len(names))


def execute(
    connection: Connection,
    transaction: Transaction,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
) -> None:
    """Execute the connection's transaction, as one command."""
    session, turn = connection.session, connection.turn
    watched, watch_failed, tag = session.watched, session.watch_failed, connection.parser.tag
    if transaction.deferred or transaction.origin:
        connection.editor = ExecReply(connection, transaction)
    relay = None
    if tag:
        kind = WRITES if transaction.needs_write_set or transaction.is_logged else READS
        if (relay := relayed_commands.enter(connection, kind, spec, args, since_s)) is None:
            if connection.held is None:
                connection.end_transaction()
            return
    connection.end_transaction()
    try:
        if tag and watched and not all(key.startswith(tag) for key in watched.versions):
            raise validation.CommandError(TWO_DATABASES)
        bucket = transaction.check(watched, connection.service.router.protocol)
        if transaction.account is not session.account:
            for part in split(transaction.commands):
                if part[0] not in KEYLESS:
                    authorize(connection, spec_of(part), tags.remove(spec_of(part), part, tag))
    except validation.CommandError as refusal:
        connection.reply(refusal.reply)
        return
    if watch_failed:
        connection.reply(resp.NO_ARRAY)
    elif relay is not None and transaction.has_few_messages:
        request = transaction.with_receivers(tag, watched, connection.service.count_receivers)
        relayed_commands.send(connection, relay, request, since_s)
    elif relay is not None and transaction.needs_write_set:
        request = transaction.wrap(transactions.EXEC, tag, watched)
        relayed_commands.send_to_write_set(connection, relay, request, transaction.scripts, since_s)
    elif transaction.needs_write_set:
        _submit_to_write_set(connection, transaction, watched, bucket, spec, args, since_s)
    elif bucket < 0:
        connection.reply([KEYLESS[it[0]](it, turn.wall_ms) for it in split(transaction.commands)])
    elif relay is not None:
        relayed_commands.send(connection, relay, transaction.request(watched), since_s)
    else:
        request = transaction.request(watched)
        cheap = transaction.cheap and sum(map(len, request)) <= limits.CHEAP_WRITE_BYTES
        key_commands.execute(connection, spec_of(request), request, turn.now_s, cheap)


def _submit_to_write_set(
    connection: Connection,
    transaction: Transaction,
    watched: Watched | None,
    bucket: int,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
) -> None:
    """Have the leader execute a transaction on a write set. Its bucket is -1 if it names no key."""
    command = transactions.command(transactions.EXEC, b"", transaction.commands, watched)
    request = WriteSetRequest(connection.caller, command, transaction.once)

    def keep_while_held() -> None:
        if connection.held is not None:
            connection.session.transaction, connection.session.watched = transaction, watched

    def submit(bucket: int, since_s: float) -> None:
        script_commands.submit(connection, request, spec, args, bucket, since_s)
        keep_while_held()

    if bucket >= 0:
        submit(bucket, since_s)
    else:
        keyless_scripts.execute(
            connection, request, spec, args, since_s, submit, is_killable=bool(transaction.scripts)
        )
        keep_while_held()
