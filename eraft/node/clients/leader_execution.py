"""Transactions and idempotent requests that the leader executes on a write set, like scripts.

Only their writes go into the log. All others go into the log as commands.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from eraft import limits
from eraft._impl import fast_calls, hashing, resp
from eraft.node.clients.cluster import script_commands
from eraft.node.clients.connection import Connection
from eraft.node.shards.script_calls import LONG_PROTOCOL, ScriptCalls, TooLong
from eraft.shardkv import idempotency, pubsub
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind, spec_of
from eraft.shardkv.errors import REPLY_TOO_LARGE, Aborted
from eraft.shardkv.transactions import EXEC, KEYLESS, WITHOUT_ROWS, split

TOO_MUCH_WORK = (
    b"the transaction copies too much at once (%d bytes)" % limits.TRANSACTION_WORK_BYTES
)
_TOO_LONG = b"the scripts of the transaction take too long together (%g ms)"
_WORK_PER_COST = 4
"""A write set counts each copy of a value, as from the store and into a row; an estimate one."""


def submit(
    connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float, cost_bytes: int
) -> None:
    """Queue an `_EXEC` or `_ONCE` among the scripts of its group."""
    once = idempotency.Request(*args[1:4]) if spec.name == idempotency.ONCE else None
    request = args if once is None else next(split(args[-1]))
    run = partial(run_request, connection, request, cost_bytes)
    script_commands.submit(connection, hashing.bucket_of(args[1]), run, spec, args, since_s, once)


def run_request(
    connection: Connection, args: list[bytes], cost_bytes: int, calls: ScriptCalls
) -> Any:
    """Execute a command or an `_EXEC` on a write set; return its reply."""
    calls.protocol = connection.service.router.protocol
    if args[0] != EXEC:
        if args[0] not in WITHOUT_ROWS and (spec := spec_of(args)).kind is Kind.SCRIPT:
            return script_commands.Invocation(connection, spec, args)(calls)
        return _AdmittedCalls(connection, calls)(args)
    # Only now: its token may be known.
    if calls.protocol < LONG_PROTOCOL and cost_bytes > limits.TRANSACTION_WORK_BYTES:
        raise Aborted(TOO_MUCH_WORK)
    return run_transaction(connection, args[3], args[2], calls)


def run_transaction(
    connection: Connection, commands: bytes, watched: bytes, calls: ScriptCalls
) -> Any:
    """Execute a transaction on a write set; return its replies."""
    calls.protocol = connection.service.router.protocol
    calls.count_receivers = connection.service.count_receivers
    calls.work_limit_bytes *= _WORK_PER_COST
    if calls.changed(watched):
        return resp.NO_ARRAY
    replies: list[Any] = []
    size_bytes, call = 0, _AdmittedCalls(connection, calls)
    for part in split(commands):
        if calls.fast is not None:  # or cheap commands would never end the turn
            calls.fast.left_bytes -= limits.PART_WORK_BYTES
        replies.append(call(part))
        size_bytes += len(resp.encode(replies, len(replies) - 1, len(replies), 2))
        if size_bytes > limits.REPLY_SIZE_BYTES:
            raise Aborted(REPLY_TOO_LARGE)
    calls.key = calls.key or call.key
    return replies


class _AdmittedCalls(fast_calls.CallsBase):
    """The commands of a transaction, which go to compiled handlers as the calls of a script do.

    The others need none of a script's checks: they were validated and authorized in the queue.
    """

    def __init__(self, connection: Connection, calls: ScriptCalls) -> None:
        self.fast, self.bucket, self.writes = calls.fast, calls.bucket, calls.writes
        self.fast_path_commands, self.allowed = connection.parser.table, connection.allowed
        self.key, self.tag, self.reads_only = b"", b"", False
        self._connection = connection
        self._calls = calls

    def call_declared(self, args: list[bytes]) -> Any:
        return _run_part(self._connection, args, self._calls)


def _run_part(connection: Connection, part: list[bytes], calls: ScriptCalls) -> Any:
    """Execute a command of a transaction that no compiled handler takes; return its reply."""
    if part[0] in KEYLESS:
        return KEYLESS[part[0]](part, calls.now_ms)
    if part[0] in pubsub.LOGGED:
        return calls.add_message(part)
    spec = spec_of(part)
    if spec.kind is not Kind.SCRIPT:
        return calls.execute(spec, part)
    scripts = connection.service.context.scripts
    if calls.left_s <= 0:
        raise TooLong(_TOO_LONG % (1000 * limits.TRANSACTION_SCRIPTS_S))
    before_s = scripts.used_s
    try:
        run = script_commands.Invocation(connection, spec, part)
    except Aborted:
        raise
    except validation.CommandError as refusal:
        return refusal.reply
    finally:
        calls.left_s -= scripts.used_s - before_s  # it may have been compiled
    return run(calls)
