"""Leaders whose estimates are all zero. That may cost time, but no reply and no effect."""

from eraft.node.shards.expensive_writes import ExpensiveWrites
from eraft.node.shards.shard_replica import ShardReplica


def force(patch):
    """Let each value pass for small, and each write for cheap, from the next tick on."""
    patch(ExpensiveWrites, "estimate_cost", lambda self, args: 0)
    patch(ExpensiveWrites, "may_be_paged", lambda self, row_key: False)
    tick = ShardReplica.tick

    def tick_and_forget(shard):
        tick(shard)
        shard.batch.large_rows = set()

    patch(ShardReplica, "tick", tick_and_forget)
