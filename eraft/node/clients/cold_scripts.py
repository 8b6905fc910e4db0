"""Prefetching of the rows of a script's declared keys, before the script is queued."""

from __future__ import annotations

from eraft._impl import row_codec as codec
from eraft.node.clients.connection import Connection
from eraft.node.prefetches import Prefetch, cold_keys
from eraft.node.shards.shard_base import ShardBase
from eraft.shardkv.command_table.specs import CommandSpec


def hold_for_rows(
    connection: Connection,
    shard: ShardBase,
    keys: list[bytes],
    spec: CommandSpec,
    args: list[bytes],
    since_s: float,
) -> bool:
    """Hold a script until its rows are prefetched; return False if they are in memory.

    Only the first attempt prefetches, so that no script starves. A tick resumes the script like any
    held command, so it meets its deadline even if the threads hang.
    """
    rows, now_s = shard.rows, connection.turn.now_s
    if since_s < now_s:
        return False
    cold = cold_keys(rows, [codec.data_key(rows.data_prefix, key) for key in keys])
    if not cold:
        return False
    connection.hold(spec, args, now_s)
    connection.service.waiting.hold(connection)
    held = connection.held
    prefetch = Prefetch(rows, cold, lambda: connection.held is held, connection.resume_later)
    shard.host.prefetching.for_read(prefetch)
    return True
