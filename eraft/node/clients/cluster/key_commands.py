"""The handlers of reads and writes of keys in cluster mode, on the slow path.

`execute` routes a command by its bucket. If this node serves the bucket, a read joins the replica's
read queue, and a write takes the path that `classify` chooses. Otherwise the client gets MOVED or
an error, or the command is held until a leader is known.

`command_handlers.py` calls these handlers, and `routed_transactions.py` calls `execute`.
"""

from __future__ import annotations

from eraft._impl import hashing
from eraft.node.admission.write_path import WritePath, add_to_batch, classify
from eraft.node.clients import replay_requests
from eraft.node.clients.cluster import script_commands
from eraft.node.clients.connection import ARGUMENT_BYTES, Connection
from eraft.node.clients.shard_reads import CommandRead
from eraft.node.execution.write_sets import WriteSetRequest
from eraft.node.replica.proposals import CLUSTER_DOWN
from eraft.node.routing import router
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv import pubsub
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import CommandSpec, Kind


def execute(
    connection: Connection,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
    is_small: bool = False,
    logged: list[bytes] | None = None,
) -> None:
    """Admit a read or write of the keys of one bucket, or hold it.

    From `since_s` on, the command is held for at most `Turn.hold_s`, and answered within
    `Turn.answer_s`. If `since_s` is NEVER (infinity), these times begin now.

    `logged` is the command for the log, if that differs from `args`. Its first argument is a key of
    the bucket.

    A transaction `is_small` if all its commands are known to be cheap and bounded, so that
    `classify` need not estimate their cost.
    """
    write = spec.kind is not Kind.READ
    # A write must not overtake the connection's unanswered reads, which would see its effect.
    # The write is held without `since_s`, so its deadlines begin only after these reads.
    if write and connection.reads:
        connection.hold(spec, args)
        return
    service = connection.service
    # A command that was held without a deadline comes back with NEVER.
    since_s = min(since_s, connection.turn.now_s)
    bucket = hashing.bucket_of(logged[1]) if logged else validation.bucket_of_command(spec, args)
    decision = connection.route(bucket, write)
    if isinstance(decision, router.Serve):
        shard = service.batches.shard(decision.gid)
        if write:
            _write(connection, shard, spec, args, since_s, is_small, logged or args)
        else:
            # If the connection has unanswered writes, the read has to wait until they are applied.
            after_writes = connection.begin_read()
            connection.count_unanswered(sum(map(len, args)) + ARGUMENT_BYTES * len(args))
            pending = connection.open_reply(since_s)
            shard.read(CommandRead(connection, pending, args, bucket, after_writes))
    elif isinstance(decision, router.Hold):
        connection.hold_for_route(spec, args, since_s, decision)
    else:
        # Cache the redirect, so that the parsers can answer the bucket's next commands themselves.
        if isinstance(decision, router.Moved):
            service.redirects.add(bucket, connection.session.encrypted, decision.reply)
        connection.reply(decision.reply)


def publish(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Write the message of SPUBLISH to the bucket of its channel, so that groups share the load."""
    # The cluster's mode and protocol are not known until the config table shows it as opened.
    if connection.service.router.table.opened:
        logged = pubsub.logged(spec, args, args[1], connection.service.count_receivers)
        execute(connection, spec, args, since_s, logged=logged)
    else:
        connection.hold_for_route(spec, args, since_s, router.HOLD)


def replay(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Write the commands of ERAFT.REPLAY to the bucket of their database."""
    execute(connection, spec, args, since_s, logged=replay_requests.admit(connection, args))


def _write(
    connection: Connection,
    shard: ShardReplica,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
    is_small: bool,
    logged: list[bytes],
) -> None:
    """Queue a write at its group, or hold it until there is space."""
    # A database of a standalone cluster may have a size limit. `book_direct` counts the write
    # against that limit, and returns False if it has to wait. This concerns only tools such as
    # `eraft import`, which switch their connection to cluster mode with ERAFT.STORED.
    if shard.sized and not shard.sizes.book_direct(logged):
        _wait_for_batch(connection, shard, spec, args, since_s)
        return
    estimate = classify(shard, logged, is_small)
    path = estimate.path
    reply_bytes = estimate.reply_bytes
    if path is WritePath.WRITE_SET:
        request = WriteSetRequest(connection.caller, logged)
        script_commands.submit(connection, request, spec, args, hashing.bucket_of(args[1]), since_s)
    elif refusal := shard.refusal_of(logged):
        connection.reply(refusal)
    # The reply may be large. If the connection has no room for it now, the write is held.
    elif reply_bytes and connection.hold_for_room(spec, args):
        return
    elif path is WritePath.EXPENSIVE:
        connection.reserve(reply_bytes)
        # Later commands of the connection must not overtake the write while it is in the queue. So
        # it also counts as held, until an entry takes it.
        connection.hold_for_group(spec, args, since_s)
        shard.expensive.add(logged, connection.open_reply(since_s), connection)
    elif not shard.batch.full:
        connection.reserve(reply_bytes)
        add_to_batch(shard, logged, connection.open_reply(since_s), estimate)
    else:
        _wait_for_batch(connection, shard, spec, args, since_s)


def _wait_for_batch(
    connection: Connection,
    shard: ShardReplica,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
) -> None:
    """Hold a write until its group has room again, unless it has waited for too long."""
    # No write is refused while its group is merely busy, as with a long script or a backlog.
    if connection.is_late(since_s) and not (shard.has_extended_deadlines or shard.is_busy):
        connection.reply(CLUSTER_DOWN)
    else:
        connection.hold(spec, args, since_s)
        connection.wait_for_batch()
