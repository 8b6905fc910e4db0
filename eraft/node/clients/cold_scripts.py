"""Prefetching of the rows of a script's declared keys, before the script is queued."""

from __future__ import annotations

import sys
from typing import Final

from eraft._impl import row_codec as codec
from eraft.node.clients.connection import Connection
from eraft.node.prefetches import Prefetch, cold_keys
from eraft.node.shards.shard_base import ShardBase
from eraft.shardkv.command_table.specs import CommandSpec

_PREFETCHING_S: Final = sys.float_info.max
"""Stands for the time when a script's turn came. Like `NEVER`, it does not make the script late:
the connection may be resumed much later, once its client reads again."""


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
    rows = shard.rows
    if since_s < connection.turn.now_s or since_s == _PREFETCHING_S:
        return False
    cold = cold_keys(rows, [codec.data_key(rows.data_prefix, key) for key in keys])
    if not cold:
        return False
    connection.hold(spec, args, _PREFETCHING_S)
    connection.service.waiting.hold(connection)
    held = connection.held
    prefetch = Prefetch(rows, cold, lambda: connection.held is held, connection.resume_later)
    shard.host.prefetching.for_read(prefetch)
    return True
