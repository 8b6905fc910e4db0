"""The reactions of a node to the events of its replicas.

A replica knows nothing of the node's clients, its relay or its placement. It reports events, such
as a change of leadership, to its listener. `ReplicaEvents` is that listener for all replicas of a
node, and `assembly.py` makes it. `ShardListener` and its base say when each method is called.
"""

from __future__ import annotations

import logging
from typing import Any

from eraft.node.clients.cluster.deposed_requests import redirect_if_overwritten, take_writes
from eraft.node.clients.cluster.rejected_writes import Rejected
from eraft.node.legacy.polling import PopAttempt
from eraft.node.node import Node
from eraft.node.relay_leader.logged_batch import LoggedBatch
from eraft.node.replica.proposals import Waiter
from eraft.node.shards.shard_replica import ShardReplica
from eraft.node.table.meta_replica import MetaReplica
from eraft.raft import SnapshotOffer
from eraft.types import GroupState

logger = logging.getLogger("eraft.node")


class ReplicaEvents:
    """The `ShardListener` of a node: passes each event on to the parts that it concerns."""

    def __init__(self, node: Node) -> None:
        self._node = node

    def on_leader_tick(self, gid: int) -> None:
        node = self._node
        replica = node.replicas[gid]
        node.reconcilers.of(replica).tick()
        if isinstance(replica, MetaReplica):
            node.planner.tick(replica)
            node.replenisher.tick(node.table)

    def on_elected(self) -> None:
        self._node.counters["elections_won"] += 1

    def on_lead_changed(self, gid: int) -> None:
        node = self._node
        if isinstance(node.replicas[gid], MetaReplica):
            node.replenisher.on_lead_changed()
        node.observers.on_leadership()
        node.gossip.announce_soon()

    def on_ownership_changed(self, gid: int) -> None:
        """Route the waiting commands again, as a group serves other buckets or other writes now."""
        node = self._node
        replica = node.replicas[gid]
        if isinstance(replica, ShardReplica):
            replica.refusal = node.disk_space.refusal(replica)
            # Rejected writes go first, or later writes of the same clients would overtake them.
            node.service.waiting.readmit()
            node.service.batches.update(replica)
            node.service.waiting.route_soon()
            node.relays.route_again()
            node.service.ticket_server.on_ownership_changed(replica)
            node.service.tickets.on_ownership_changed()
            node.service.polling.route_again()
        node.gossip.announce_soon()

    def on_tickets_changed(self, gid: int) -> None:
        node = self._node
        node.service.ticket_server.on_applied(node.router.groups[gid])

    def on_batch_replaced(self, gid: int) -> None:
        self._node.service.batches.renew(gid)

    def on_batch_drained(self) -> None:
        self._node.service.waiting.on_batch_drained()

    def on_rejected(self, waiter: Waiter, replies: list[Any]) -> None:
        """Find the right group for writes that their group has not executed, as after a move."""
        # The front of a relayed batch, and a blocking command that polls, look for the next group
        # by themselves. So they just get the replies.
        if isinstance(waiter, LoggedBatch | PopAttempt):
            waiter.resolve(replies, 0)
            return
        node = self._node
        node.counters["writes_rejected"] += 1
        node.service.waiting.on_rejected(Rejected(waiter, replies, node.turn))

    def on_challenged(self, gid: int) -> None:
        """Prepare for a newer leader, which may overwrite the entries that are not committed.

        With patience, the clients of such entries are then redirected instead of getting an error.
        """
        node = self._node
        if node.options.patience_s:
            redirect_if_overwritten(node.router.groups[gid], node.service.waiting.on_rejected)

    def on_deposed(self, gid: int) -> None:
        """Also keep the writes that are in no entry yet, to redirect their clients."""
        node = self._node
        self.on_challenged(gid)
        node.service.waiting.rejected += take_writes(node.router.groups[gid])

    def on_move_due(self) -> None:
        self._node.mover.woken = True

    def on_snapshot_wanted(self, gid: int, replica_id: int) -> None:
        self._node.sending.send(gid, replica_id)

    def on_snapshot_offered(self, gid: int, offer: SnapshotOffer) -> None:
        self._node.receiving.on_offer(gid, offer)

    def on_quarantined(self, state: GroupState) -> None:
        logger.critical(
            "QUARANTINED: group %d, replica %d: %s", state.gid, state.replica_id, state.quarantined
        )
        self.forget(state.gid)
        self._node.quarantines[state.gid] = state

    def on_quarantine_logged(self, gid: int) -> None:
        self._node.placement.on_quarantine_logged(gid)

    def on_removed(self, gid: int) -> None:
        node = self._node
        replica = node.replicas[gid]
        self.forget(gid)
        node.placement.delete(gid, replica.replica_id, replica.rows.generation)
        node.service.waiting.route_again()

    def forget(self, gid: int) -> None:
        """Remove the replica of a group from all parts of the node. Its stored data stays."""
        node = self._node
        node.replicas.pop(gid, None)
        node.quarantines.pop(gid, None)
        node.router.groups.pop(gid, None)
        node.service.batches.close(gid)
        node.turn.to_drain.pop(gid, None)
        node.turn.lingering.pop(gid, None)
        node.journal.want_record.pop(gid, None)
        node.receiving.forget(gid)
        node.reconcilers.forget(gid)
        node.gossip.announce_soon()
