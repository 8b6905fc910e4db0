"""A `GroupClock` that follows the role of its replica, and the wall clocks of the group's nodes.

The leader steers its clock by the wall clocks, and announces the time. Followers adopt that time.
`ShardBase` and `StampedReplica` each own a `ReplicaClock`, so both keep time by the same rule.
"""

from __future__ import annotations

from eraft import limits
from eraft.node.peers.clocks import UNKNOWN, Span, agreed_by
from eraft.node.peers.gossip import GroupTime
from eraft.node.replica.replica import Replica
from eraft.node.shards.group_clock import GroupClock


class ReplicaClock(GroupClock):
    """The time of a group, as one of its replicas knows it."""

    def __init__(self, replica: Replica) -> None:
        super().__init__(replica.turn.now_s)
        self._replica = replica
        self._turn = replica.turn

    @property
    def announced(self) -> GroupTime:
        """The time that the node announces to the others."""
        return GroupTime(self._replica.gid, self.read(self._turn.now_s), self.is_set)

    @property
    def offset_ms(self) -> int:
        """How far the clock is ahead of the wall clocks, 0 if it agrees with them."""
        now_ms = self.read(self._turn.now_s)
        earliest_ms, latest_ms = self._wall_span()
        offset_ms = now_ms - min(max(now_ms, earliest_ms), latest_ms)
        return offset_ms if self.is_set and abs(offset_ms) > limits.CLOCKS_AGREE_MS else 0

    def on_announced(self, node_id: int, told: GroupTime) -> None:
        """Called when a member's node announces the group's time."""
        if node_id == self._replica.leader_node or not self.is_set:
            self.follow(told.clock_ms, told.is_set, self._turn.now_s)

    def on_serving_changed(self) -> None:
        """Called when the replica has begun or ceased to answer as the leader."""
        if self._replica.serving:
            self.lead(self._replica.clock_ms, self._turn.now_s)
            self.on_leader_tick()
        else:
            # Stop steering, because it may be long until a node leads again.
            self.steer(UNKNOWN, self._turn.now_s)

    def on_leader_tick(self) -> None:
        """Called at each tick while the replica answers as the leader."""
        if self.due(self._turn.now_s):
            self.steer(self._wall_span(), self._turn.now_s)

    def _wall_span(self) -> Span:
        """Return the earliest and the latest time in ms on which the members' wall clocks agree."""
        host = self._replica.host
        nodes = {*self._replica.members.nodes.values()}
        return agreed_by(nodes, host.peers, host.node_id, self._turn.wall_ms, self._turn.now_s)
