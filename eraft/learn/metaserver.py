"""A stand-in for the metaserver, for the lesson on sharding.

It changes a real config table by the real rules (`eraft.metaserver`), but it is a single object and
no Raft group. `ShardWorld` sends it the operator's moves. The mover of each node reads the table
from it, and reports the end of a move to it.
"""

from collections.abc import Callable
from typing import Any

from eraft.learn.network import MESSAGE_MS
from eraft.learn.scene_clock import Clock
from eraft.metaserver.bucket_moves import outcome
from eraft.metaserver.operation_kinds import Change
from eraft.metaserver.parts import BucketRange, Group
from eraft.metaserver.planning import next_moves
from eraft.metaserver.table import ConfigTable
from eraft.types import BUCKETS, PROTOCOL, NodeAddress, ReplicaAddress

ANSWER_MS = 2 * MESSAGE_MS[1]
"""The delay of an answer: one round trip of the slowest usual messages."""


class Metaserver:
    """Takes requests as the metaserver does, and never fails."""

    def __init__(self, clock: Clock, groups: dict[int, tuple[int, ...]], last: int) -> None:
        """`last` is the last bucket of the first group. The second one has all after it."""
        self._clock = clock
        self.newest = ConfigTable(
            version=1,
            opened=True,
            protocol=PROTOCOL,
            nodes={
                node_id: NodeAddress(node_id, "", f"node:{node_id}", "", "")
                for node_ids in groups.values()
                for node_id in node_ids
            },
            groups={
                gid: Group.bootstrapped(1, tuple(ReplicaAddress(it, it) for it in node_ids))
                for gid, node_ids in groups.items()
            },
            buckets=(BucketRange(0, last, 1), BucketRange(last + 1, BUCKETS - 1, 2)),
        )

    def request(self, operation: Change, on_answer: Callable[[dict[str, Any]], None]) -> None:
        """Carry out an operation after the time that messages take."""

        def answer() -> None:
            self.change(operation)
            on_answer({"ok": {}})

        self._clock.after(ANSWER_MS, answer)

    def change(self, operation: Change) -> bool:
        """Carry out an operation, and open the moves that are due then.

        Return whether the table has changed.
        """
        before = self.newest
        self.newest, _ = outcome(self.newest, operation)
        # All groups count as reachable, so no move waits for a leader.
        for plan in next_moves(self.newest, self.newest.groups).plans:
            self.newest, _ = outcome(self.newest, plan)
        return self.newest is not before
