"""A stand-in for `ShardReplica`, for the lesson on sharding.

The lesson moves a bucket with the real `Mover`, `Router` and `ShardStateMachine`. These expect a
whole node around them. `Shard` gives them just the attributes that they use, on top of a lesson's
Raft core and a store in memory. Each `ShardNode` makes one at its start.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from eraft._impl import resp
from eraft._shared import pending_replies
from eraft.learn.metaserver import Metaserver
from eraft.node.disk.disk_budget import DiskBudget
from eraft.node.disk.residency import Residencies
from eraft.node.disk.writing import Writing
from eraft.node.moves.mover import Mover
from eraft.node.options import NodeOptions
from eraft.node.peers.known import Peers
from eraft.node.replica.disk_space import DiskSpace
from eraft.node.routing.router import Router
from eraft.node.shards.bucket_loads import Loads
from eraft.node.turn import Turn
from eraft.raft import RaftReplica, Role
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.storage.replica_rows import MemoryStore, ReplicaRows

SendFrame = Callable[[int, bytes], None]


class Shard:
    """A replica as the mover and the router see it. It also plays its own host and outbox.

    It never holds clients back, its disk is never full, and its store is never behind.
    """

    refusal = refusal_of_all = None
    saturated = overlay_full = has_outdated_writes = False

    def __init__(
        self, gid: int, node_id: int, raft: RaftReplica, metaserver: Metaserver, send: SendFrame
    ) -> None:
        self.gid = gid
        self.node_id = node_id
        self.raft = raft
        self.host = self.listener = self.outbox = self
        self.send_frame = self.send_bulk = send
        self.turn = Turn(0, 0.0)
        self.disk_space = DiskSpace(node_id, DiskBudget.of(NodeOptions("")), Peers(node_id))
        self.writing = Writing(self.turn, {}, Residencies({}, int), lambda _: None, lambda: None)
        self.loads = Loads(0.0)
        self.rows = ReplicaRows(MemoryStore(), 1)
        self.batch = resp.WriteBatch(self.rows.data_prefix, 0)
        self.state_machine = ShardStateMachine(self.rows)
        self.ownership = self.state_machine.ownership
        self.applied = self.applied_term = 0
        self.wake_at = 0.0
        self.router = Router(node_id)
        itself: Any = self
        catalog: Any = metaserver
        self.router.groups[gid] = itself
        self.mover = Mover(itself, self.router, catalog, catalog)

    @property
    def leading(self) -> bool:
        return self.raft.role is Role.LEADER

    @property
    def serving(self) -> bool:
        return self.leading and self.applied_term == self.raft.term

    @property
    def proposes(self) -> bool:
        return self.raft.takes_proposals

    @property
    def now_ms(self) -> int:
        return int(self.turn.now_s * 1000)

    def pass_time(self, clock_ms: int) -> None:
        """Do nothing, because all nodes of a lesson have the same clock."""

    def on_ownership_changed(self, gid: int) -> None:
        """Do nothing, because `ShardNode.turn` routes the waiting clients again anyway."""

    def leader_of(self, gid: int) -> int:
        return self.router.leader(gid, self.turn.now_s)

    def propose(self, payload: bytes, waiters: object = ()) -> int:
        return self.raft.propose(payload)

    def apply(self, index: int, term: int, payload: bytes) -> list[Any]:
        """Apply an entry and return its replies. The payload of a leader's no-op is empty."""
        replies: list[Any] = []
        if payload:
            self.state_machine.apply(self.rows, index, term, payload, replies)
        self.rows.set_applied(index, term, self.state_machine.clock_ms)
        self.applied, self.applied_term = index, term
        return replies

    def value(self, key: bytes) -> str:
        """Return this replica's value of a key, even if the group does not serve its bucket."""
        clock_ms = self.state_machine.clock_ms
        found = self.state_machine.read([b"GET", key], clock_ms, clock_ms, pending_replies.Counts())
        return found.decode() if found else ""
