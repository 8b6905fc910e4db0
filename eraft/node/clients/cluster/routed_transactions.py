"""The handlers of WATCH, EXEC and ERAFT.ONCE in cluster mode.

A transaction, or a command with an idempotency token, becomes one request. If that can be logged as
it is, it goes to `key_commands.py` like any other command. If the leader has to execute it on a
write set first, it goes to `script_commands.py`. The rules that both modes share are in
`transaction_commands.py`.
"""

from eraft import limits
from eraft._impl import hashing
from eraft.node.clients import transaction_commands
from eraft.node.clients.cluster import key_commands, keyless_scripts, script_commands
from eraft.node.clients.connection import Connection
from eraft.node.execution.write_sets import WriteSetRequest
from eraft.node.session.transaction import Transaction
from eraft.shardkv import transactions
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind, spec_of
from eraft.shardkv.watching import Watched


def watch(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Read the versions of keys that are to be watched."""
    transaction_commands.begin_watch(connection, args)
    key_commands.execute(connection, spec, args, since_s)


def execute(
    connection: Connection,
    transaction: Transaction,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
) -> None:
    """Execute the connection's transaction, as one command."""
    watched = connection.session.watched
    # Without a bucket, `end` has already answered the EXEC.
    if (bucket := transaction_commands.end(connection, transaction)) is None:
        return
    if transaction.needs_write_set:
        _submit_to_write_set(connection, transaction, watched, bucket, spec, args, since_s)
    else:
        logged = transaction.request(watched, connection.service.router.protocol)
        cheap = transaction.cheap and sum(map(len, logged)) <= limits.CHEAP_WRITE_BYTES
        key_commands.execute(connection, spec_of(logged), logged, connection.turn.now_s, cheap)


def _submit_to_write_set(
    connection: Connection,
    transaction: Transaction,
    watched: Watched | None,
    bucket: int,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
) -> None:
    """Have the leader execute a transaction on a write set. `bucket` is -1 if it names no key."""
    command = transactions.command(transactions.EXEC, b"", transaction.commands, watched)
    request = WriteSetRequest(connection.caller, command, transaction.once)

    def keep_while_held() -> None:
        """Restore the transaction if its EXEC is held, because that EXEC may be executed anew."""
        if connection.held is not None:
            connection.session.transaction = transaction
            connection.session.watched = watched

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


def once(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Execute a command, unless that was done before for the same token."""
    inner, command, token = transaction_commands.unwrap_once(connection, args)
    if inner.kind is Kind.SCRIPT:
        # ERAFT.ONCE begins with a key, whose bucket stores the token. All keys have to be in it.
        validation.check_bucket([args[1], *validation.keys_of(inner, command)])
        script = WriteSetRequest(connection.caller, command, token)
        script_commands.submit(connection, script, spec, args, hashing.bucket_of(args[1]), since_s)
    else:
        validation.check_bucket([args[1], inner.key_of(command)])
        logged = token.command(command)
        key_commands.execute(connection, spec_of(logged), logged, since_s)
