"""The handler of reads and writes of keys: it routes them to the group that owns their bucket."""

from __future__ import annotations

from eraft import limits
from eraft.node.clients import leader_execution
from eraft.node.clients.cluster.shard_reads import CommandRead
from eraft.node.clients.connection import ARGUMENT_BYTES, Connection
from eraft.node.replica.proposals import CLUSTER_DOWN
from eraft.node.routing import router
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.command_table import validation
from eraft.shardkv.command_table.specs import INTERNAL, CommandSpec, Kind
from eraft.shardkv.cost import count_values


def execute(
    connection: Connection,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
    cheap: bool = False,
) -> None:
    """Admit a read or write of the keys of one bucket, or hold it.

    From `since_s` on, it is held for at most `Turn.hold_s` and answered within `Turn.answer_s`.
    A `cheap` write costs no more than its size and returns no value, so it needs no cost estimate.
    """
    write = spec.kind is Kind.WRITE
    if write and connection.reads:
        connection.hold(spec, args)
        return
    service = connection.service
    since_s = min(since_s, connection.turn.now_s)
    bucket = validation.bucket_of_command(spec, args)
    decision = connection.route(bucket, write)
    if isinstance(decision, router.Serve):
        shard = service.batches.shard(decision.gid)
        if write:
            _write(connection, shard, spec, args, since_s, cheap)
        else:
            after_writes = connection.begin_read()
            connection.count_unanswered(sum(map(len, args)) + ARGUMENT_BYTES * len(args))
            pending = connection.open_reply(since_s)
            shard.read(CommandRead(connection, pending, args, bucket, after_writes))
    elif isinstance(decision, router.Hold):
        connection.hold_for_route(spec, args, since_s, decision)
    else:
        if isinstance(decision, router.Moved):
            service.redirects.add(bucket, connection.session.encrypted, decision.reply)
        connection.reply(decision.reply)


def _write(
    connection: Connection,
    shard: ShardReplica,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
    cheap: bool,
) -> None:
    """Add a write to the write batch of its group, or hold it until there is space."""
    cost_bytes, values = (
        (0, 0) if cheap else (shard.expensive.estimate_cost(args), count_values(args))
    )
    if spec.name in INTERNAL and leader_execution.is_needed(args, cost_bytes, values):
        leader_execution.submit(connection, spec, args, since_s, cost_bytes)
        return
    reply_bytes = values * limits.CACHED_ROW_BYTES  # they may grow until the write is applied
    copies = spec.name in INTERNAL or spec.copies_value(args)
    if values or copies:
        reply_bytes += cost_bytes
    if refusal := shard.refusal_of(args):
        connection.reply(refusal)
    elif reply_bytes and connection.hold_for_room(spec, args):
        return
    elif cost_bytes > limits.CHEAP_WRITE_BYTES:
        connection.reserve(reply_bytes)
        connection.hold_for_group(spec, args, since_s)
        shard.expensive.add(args, connection.open_reply(since_s), connection)
    elif not shard.batch.full:
        connection.reserve(reply_bytes)
        shard.add(args, connection.open_reply(since_s), max(cost_bytes, reply_bytes))
        if not cheap:
            shard.expensive.note_filled_keys(args)
        if copies:
            shard.batch.growth_bytes += sum(map(len, args))
    else:
        hold_for_batch(connection, shard, spec, args, since_s)


def hold_for_batch(
    connection: Connection,
    shard: ShardReplica,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
) -> None:
    """Hold a write until the full write batch is proposed, or refuse it if it is late."""
    if connection.is_late(since_s) and not shard.has_extended_deadlines:
        connection.reply(CLUSTER_DOWN)
    else:
        connection.hold(spec, args, since_s)
        connection.service.waiting.wait_for_batch(connection, connection.has_little_input)
