"""The write batches of this node's groups, by the buckets whose writes they take.

A write batch collects the commands for a group's next entry. The compiled parser finds the batch
for a key in two steps: `admit` maps the bucket to a number, and `by_number` maps the number to the
batch. The number 0 sends the write to the slow path. The node updates both tables when a replica
comes or goes, and when its role or its buckets change.
"""

from __future__ import annotations

from eraft._impl import resp
from eraft.node.routing.router import Router
from eraft.node.shards.shard_replica import ShardReplica
from eraft.types import BUCKETS

# `admit` has one byte for each bucket, so the fast path reaches only this many batches of a node.
WRITE_BATCHES = 255


class WriteBatches:
    """The write batch of each bucket, and the replica that each batch belongs to.

    Each replica that takes part has a number, from 1 on. The parsers of all connections hold
    `admit` and `by_number`, so these are changed in place.
    """

    def __init__(self) -> None:
        self.admit = bytearray(BUCKETS)
        """By bucket: the number of the replica whose batch takes its fast-path writes, or 0."""
        self.by_number: list[resp.WriteBatch | None] = [None]
        self.shards: list[ShardReplica | None] = [None]
        self._numbers: dict[int, int] = {}
        """The number of each replica, by the id of its group."""

    def shard(self, gid: int) -> ShardReplica:
        """Return this node's replica of a group."""
        shard = self.shards[self._numbers[gid]]
        assert shard is not None, "a replica has a number while it takes part"
        return shard

    @property
    def led(self) -> list[ShardReplica]:
        """The replicas of the groups that this node leads."""
        return [shard for shard in self.shards if shard is not None and shard.serving]

    def open(self, shard: ShardReplica) -> None:
        """Give a number to a replica that begins to take part."""
        free = None in self.shards[1:]
        number = self.shards.index(None, 1) if free else len(self.shards)
        if not free:
            self.by_number.append(None)
            self.shards.append(None)
        self._numbers[shard.gid] = number
        self.shards[number] = shard
        self.by_number[number] = shard.batch

    def renew(self, gid: int) -> None:
        """Use the new write batch of a group's replica in place of its old one."""
        self.by_number[self._numbers[gid]] = self.shard(gid).batch

    def close(self, gid: int) -> None:
        """Free the number of a group whose replica no longer takes part, if it has one."""
        number = self._numbers.pop(gid, 0)
        if number:
            self.by_number[number] = self.shards[number] = None

    def update(self, shard: ShardReplica) -> None:
        """Admit fast-path writes to exactly the buckets that the replica serves now."""
        number = self._numbers[shard.gid]
        shard.batch.bucket_states = shard.state_machine.ownership.states
        if number <= WRITE_BATCHES:
            # While a disk is short (`refusal`), each write has to be checked on the slow path.
            admits = shard.serving and shard.refusal is None
            Router.admit_table(self.admit, number, shard, admits)
            # A write to a database with a size has to be booked against that size. The parser
            # cannot do that, so such writes take the slow path.
            for bucket in shard.sized:
                if self.admit[bucket] == number:
                    self.admit[bucket] = 0
