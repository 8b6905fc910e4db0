"""Leaders whose estimates are all zero. That may cost time, but no reply and no effect."""

from eraft.node.admission.expensive_writes import ExpensiveWrites


def force(patch):
    """Let each value pass for small, and each write for cheap, from the next tick on."""
    patch(ExpensiveWrites, "estimate_cost", lambda self, args: 0)

    def forget_large_rows(expensive):
        """A tick gives the write batch its large rows, and then this method."""
        expensive._shard.batch.large_rows = set()
        return lambda row_key: False

    patch(ExpensiveWrites, "may_be_paged", property(forget_large_rows))
