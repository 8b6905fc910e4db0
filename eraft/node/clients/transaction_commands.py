"""The rules of WATCH, MULTI, EXEC and ERAFT.ONCE that both modes share.

`command_handlers.py` calls `queue` for each command after MULTI. At EXEC, `end` checks the whole
transaction, and answers it if it needs no group. Otherwise the mode's own handler sends it on: see
`cluster/routed_transactions.py` and `standalone/relayed_transactions.py`.

`tag` is empty in cluster mode. `KEYLESS` has the few commands without keys, such as PING, that a
group can execute as part of a transaction. Any other server command is deferred: this node executes
it after the transaction has taken effect.
"""

from __future__ import annotations

from eraft import databases, limits
from eraft._impl import resp
from eraft.node.clients import flushes
from eraft.node.clients.authorization import authorize
from eraft.node.clients.connection import Connection
from eraft.node.routing import router
from eraft.node.scripts.script_cache import BY_TEXT
from eraft.node.session.transaction import Transaction, not_allowed
from eraft.shardkv import idempotency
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
_NO_COMMAND = error(b"ERAFT.ONCE without a command is for transactions alone")
_NO_KEYS = error(b"ERAFT.ONCE is for commands on keys and for scripts")
_QUEUED = resp.Simple(b"QUEUED")
_QUEUED_LINE = b"+QUEUED\r\n"


def begin_watch(connection: Connection, args: list[bytes]) -> None:
    """Check the limits of a WATCH, and mark it as pending. No earlier WATCH may be unanswered."""
    watched = connection.session.watched or Watched(0, {}, 0)
    tag = connection.parser.tag
    keys = {tag + key for key in args[1:] if tag + key not in watched.versions}
    if (
        len(watched.versions) + len(keys) > limits.WATCHED_KEYS
        or watched.size_bytes + sum(map(len, keys)) > limits.WATCHED_BYTES
    ):
        raise validation.CommandError(_TOO_MANY_WATCHED)
    connection.watch_pending = True


def queue(
    connection: Connection, transaction: Transaction, spec: CommandSpec, args: list[bytes]
) -> None:
    """Add a command to the transaction; CommandError if it is refused or redirected."""
    _add(connection, transaction, spec, args)
    connection.count_kept(transaction.size_bytes)
    connection.reply(_QUEUED)


def _add(
    connection: Connection, transaction: Transaction, spec: CommandSpec, args: list[bytes]
) -> None:
    tag = connection.parser.tag
    if (spec.kind is Kind.LOCAL and spec.name not in KEYLESS) or (tag and spec.name == b"FLUSHALL"):
        _queue_server_command(connection, transaction, spec, args)
        return
    if transaction.changes_functions and spec.name.startswith(b"FCALL"):
        raise validation.CommandError(_FUNCTIONS_LATER)
    try:
        validation.keys_of(spec, args)
    except validation.CommandError as refusal:
        if spec.kind is Kind.SCRIPT:
            raise
        transaction.add_error(refusal.reply)  # as in Redis, EXEC answers that for this command
        return
    validation.check_keys(spec, args, tag)
    if spec.kind is Kind.ONCE and connection.session.watching:
        raise validation.CommandError(_TOKEN_AND_WATCH)
    if spec.kind in (Kind.READ, Kind.WRITE) and not tag:
        bucket = validation.bucket_of_command(spec, args)
        decision = connection.route(bucket, spec.kind is Kind.WRITE)
        if isinstance(decision, (router.Moved, router.Refuse)):
            raise validation.CommandError(decision.reply)
    transaction.add(spec, args, tag, flushes.sender(connection, spec.name))
    # Compile the script now. The turn of EXEC may be too short for all scripts of the transaction.
    if tag and spec.name in BY_TEXT:
        connection.service.context.scripts.try_add(args[1])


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
        connection.service.context.scripts.try_add(args[2])
    if spec.name == b"MONITOR":
        transaction.add_error(_NO_MONITOR)
    else:
        transaction.defer(spec, args, connection.parser.tag, flushes.sender(connection, spec.name))


def on_queued(connection: Connection, names: list[bytes]) -> None:
    """Called when the parser has added fast-path commands to the transaction."""
    session = connection.session
    assert session.transaction is not None, "the parser has its write batch"
    session.transaction.on_queued(names, connection.parser.queue_bucket)
    connection.count_kept(session.transaction.size_bytes)
    for name in names:
        connection.service.statistics.count_call(name)
    pending = connection.replies.open(len(names), session.protocol, connection.turn.now_s)
    pending.fill(_QUEUED_LINE * len(names))


def end(connection: Connection, transaction: Transaction) -> int | None:
    """Leave MULTI at EXEC, and check the transaction.

    Return its bucket, or -1 if it names no key. Return None if this call has answered the EXEC.
    """
    session = connection.session
    tag = connection.parser.tag
    watched = session.watched
    watch_failed = session.watch_failed
    connection.end_transaction()
    try:
        if tag and watched and not all(key.startswith(tag) for key in watched.versions):
            raise validation.CommandError(TWO_DATABASES)
        bucket = transaction.check(watched, connection.service.router.protocol)
        # The user or its permissions have changed since the commands were queued.
        if transaction.account is not session.account:
            for part in split(transaction.commands):
                if part[0] not in KEYLESS:
                    authorize(connection, spec_of(part), tags.remove(spec_of(part), part, tag))
    except validation.CommandError as refusal:
        connection.reply(refusal.reply)
        return None
    # A WATCH has failed, but the client may count on it. So answer as if a key had changed.
    if watch_failed:
        connection.reply(resp.NO_ARRAY)
    elif bucket < 0 and not transaction.needs_write_set:
        wall_ms = connection.turn.wall_ms
        connection.reply([KEYLESS[it[0]](it, wall_ms) for it in split(transaction.commands)])
    else:
        return bucket
    return None


def unwrap_once(
    connection: Connection, args: list[bytes]
) -> tuple[CommandSpec, list[bytes], idempotency.Token]:
    """Return the declaration, the admitted command and the token of an ERAFT.ONCE."""
    key = args[1]
    token = args[2]
    sent = args[3:]
    tag = connection.parser.tag
    if not sent:
        raise validation.CommandError(_NO_COMMAND)
    idempotency.check_length(token)
    inner = validation.lookup(sent, connection.service.router.protocol)
    authorize(connection, inner, sent)
    command = [inner.name, *sent[1:]]
    once = idempotency.Token.of(tag or key, token, resp.encode_command(command))
    if inner.kind is Kind.SCRIPT:
        return inner, command, once
    if inner.kind not in (Kind.READ, Kind.WRITE) or "noscript" in inner.flags:
        raise validation.CommandError(_NO_KEYS)
    return inner, validation.admit(inner, sent, tag), once
