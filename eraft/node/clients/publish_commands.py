"""The handler of PUBLISH and SPUBLISH outside of transactions and scripts."""

from __future__ import annotations

from eraft import databases
from eraft._impl import hashing
from eraft.node.clients import key_commands, relayed_commands
from eraft.node.clients.connection import Connection
from eraft.node.routing import router
from eraft.shardkv import pubsub
from eraft.shardkv.command_table.specs import CommandSpec


def execute(connection: Connection, spec: CommandSpec, args: list[bytes], since_s: float) -> None:
    """Put a message into the relay of the connection's database, which is 0 in cluster mode.

    There SPUBLISH is a write to the bucket of its channel instead, so it scales with the groups.
    """
    session, count = connection.session, connection.service.count_receivers
    if not session.standalone and spec.sharded:
        logged = pubsub.logged(spec, args, args[1], count)
        _write_to_shard(connection, spec, args, min(since_s, connection.turn.now_s), logged)
    elif not session.standalone and _has_unrelayed(connection):
        connection.hold_for_replies(spec, args)
    else:
        logged = pubsub.logged(spec, args, databases.TAGS[session.database], count)
        relayed_commands.write(connection, spec, args, logged, since_s)


def _has_unrelayed(connection: Connection) -> bool:
    """Return whether a cluster client has unanswered commands that a message could overtake."""
    last = connection.replies.last_unanswered
    return last is not None and last.name != b"PUBLISH"


def _write_to_shard(
    connection: Connection,
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
    logged: list[bytes],
) -> None:
    """Add a message to the write batch of its channel's group, or redirect the client."""
    decision = connection.route(hashing.bucket_of(logged[1]), write=True)
    if connection.reads:
        connection.hold(spec, args)
    elif isinstance(decision, router.Hold):
        connection.hold_for_route(spec, args, since_s, decision)
    elif not isinstance(decision, router.Serve):
        connection.reply(decision.reply)
    elif (shard := connection.service.batches.shard(decision.gid)).refusal is not None:
        connection.reply(shard.refusal)
    elif not shard.batch.full:
        shard.add(logged, connection.open_reply(since_s))
    else:
        key_commands.hold_for_batch(connection, shard, spec, args, since_s)
