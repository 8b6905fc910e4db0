"""The memory budget that a leader wants for its group: see `eraft.shardkv.types.budget`."""

from eraft import limits
from eraft.node.shards.shard_base import ShardBase


def wanted_bytes(shard: ShardBase) -> int:
    """Return the leader's setting, or less if the disk of a member could not take such a write.

    The share of the disk is rounded down to a power of two, so that it seldom changes.
    """
    host, memory_bytes = shard.host, shard.command_memory_bytes
    measured = map(host.disk_space.room_bytes_of, {host.node_id, *shard.members.nodes.values()})
    free_bytes = min(filter(None, measured), default=None)
    if free_bytes is None:
        return memory_bytes
    share_bytes = int(host.disk_space.spare_bytes(free_bytes) * limits.BUDGET_SHARE)
    return min(memory_bytes, 1 << max(share_bytes, limits.MIN_BUDGET_BYTES).bit_length() - 1)
