"""Checks of membership: ids are used once, learners catch up first, and removals are final."""

from __future__ import annotations

from typing import TYPE_CHECKING

from eraft.metaserver.parts import Group
from eraft.metaserver.table import ConfigTable
from eraft.node.node import Node
from eraft.node.placement.reconcile import PROMOTE_WITHIN_ENTRIES
from eraft.node.replica.replica import Replica
from eraft.types import ConfState
from tests.sim.check_state import Violation

if TYPE_CHECKING:
    from tests.sim.checks import Checks
    from tests.sim.world import World

BEHIND_ENTRIES = 2 * PROMOTE_WITHIN_ENTRIES
"""A learner lacks fewer entries when it becomes a voter. Twice the limit, as the leader may apply
some more entries in the same turn."""


class MemberChecks:
    """The rules for replica ids, for members that join and leave, and for removed nodes."""

    def __init__(self, checks: Checks, world: World) -> None:
        self._checks = checks
        self._world = world
        self.orderly = False
        """Whether only the config table decides who votes. Then new voters must have caught up, and
        there must be enough voters."""
        self.taken_out: set[int] = set()
        """Replicas that a test removes although they are members."""
        self._replica_nodes: dict[int, tuple[int, int]] = {}
        """The group and node of every replica id that was ever used."""
        self._tombstoned: set[int] = set()
        self._newest: dict[int, tuple[int, ConfState]] = {}
        """By group: the newest entry that any replica has applied, and the configuration then."""
        self._left: dict[int, set[int]] = {}
        """By group: the replicas that are no longer members."""
        self._out: dict[int, int] = {}
        """Removed nodes, each with a version of the config table that says so."""
        self._stores: dict[int, str] = {}
        """By node: the first store id that a config table had for it."""
        self._validated: dict[tuple[int, int, str], ConfigTable] = {}
        """(node, other node, store id of the other) -> the config table for which accepting that
        other node was found right."""
        self._acted_on: dict[int, ConfigTable] = {}
        """By node: the config table that it had when it stopped."""

    # Replicas

    def bootstrapped(self, node_id: int, gid: int, replica_id: int) -> None:
        """Called when an empty disk is formatted with a founding replica of a group.

        That replica may have left the group long ago. Then no other node accepts this node: see
        `connected`.
        """
        first_seen = self._replica_nodes.setdefault(replica_id, (gid, node_id))
        if first_seen != (gid, node_id):
            raise Violation(
                f"replica ids: {replica_id} is on node {node_id} in group {gid}; it was on node"
                f" {first_seen[1]} in group {first_seen[0]}"
            )

    def made(self, node_id: int, gid: int, replica_id: int) -> None:
        """Called when the creation of a replica is durable."""
        self.bootstrapped(node_id, gid, replica_id)
        if replica_id in self._tombstoned:
            raise Violation(f"replica ids: {replica_id} is used again on node {node_id}")

    def tombstoned(self, node_id: int, gid: int, replica_id: int) -> None:
        """Called when the tombstone of a replica is durable."""
        self._tombstoned.add(replica_id)
        _, conf = self._newest.get(gid, (0, ConfState()))
        dissolved = self._checks.dissolved(gid)
        # Of two replicas that go on alone, one is given up.
        dissolved = dissolved or (gid in self._checks.recovered and len(conf.members) == 1)
        if replica_id in conf.members and replica_id not in self.taken_out and not dissolved:
            raise Violation(
                f"removed: node {node_id} has deleted replica {replica_id} of group {gid}, whose"
                f" configuration is {conf}"
            )

    def recovered(self, gid: int) -> None:
        """Called when a group has begun anew with one replica: all others were taken out."""
        self._newest.pop(gid, None)

    def applied(self, replica: Replica) -> None:
        """Called when a replica has applied entries; it may be the first with new members."""
        gid, conf = replica.gid, replica.raft.conf
        index, before = self._newest.get(gid, (-1, conf))
        if replica.applied <= index:
            return
        self._newest[gid] = (replica.applied, conf)
        if conf == before or not before.members:  # a joiner may be created before the founders
            return
        left = self._left.setdefault(gid, set())
        if not left.isdisjoint(conf.members):
            raise Violation(f"removed: group {gid} has {conf}, but {sorted(left)} had left it")
        left.update({*before.members} - {*conf.members})
        if self.orderly:
            for replica_id in sorted({*conf.voters} - {*before.voters}):
                self._check_caught_up(replica, replica_id)
            if replica.leading:
                self._check_enough_voters(replica.host.table.groups[gid], before, conf)

    def _check_caught_up(self, replica: Replica, replica_id: int) -> None:
        node_id = replica.members.node_of(replica_id)
        disk = self._checks.disks.get(node_id, {}).get(replica.gid)
        last = disk.last_index if disk is not None and disk.replica_id == replica_id else 0
        if node_id not in self._checks.destroyed and (
            not last or last + BEHIND_ENTRIES < replica.applied
        ):
            raise Violation(
                f"promotion: replica {replica_id} of group {replica.gid} votes as of entry"
                f" {replica.applied}, but has a log to {last}"
            )

    def _check_enough_voters(self, group: Group, before: ConfState, conf: ConfState) -> None:
        """Check that a change in progress leaves as many voters as there were or will be."""
        settled = len(group.replicas) - len(group.joining)
        leaving = [member for member in group.leaving if before.votes(member.replica_id)]
        places = {member.node_id for member in group.leaving}
        after = [member for member in group.replicas if member.node_id not in places]
        minimum = min(settled + len(leaving), len(after))
        if len(conf.voters) < minimum:
            raise Violation(f"voters: {conf} follows {before}, but {group} needs {minimum}")

    # Nodes

    def formatted(self, node_id: int) -> None:
        """Called when a node gets an empty disk."""
        self._acted_on.pop(node_id, None)

    def stopped(self, node_id: int, node: Node) -> None:
        """Called when a node has stopped, for any reason."""
        self._acted_on[node_id] = node.table

    def started(self, node_id: int, node: Node) -> None:
        """Check that a node still knows the members that it has acted on.
        It may have refused a connection by them, for example. It may forget where buckets are.
        """
        table, before = node.table, self._acted_on.get(node_id, node.table)
        older = table.version < before.version and not table.same_members(before)
        if older and node_id not in self._checks.destroyed:
            raise Violation(
                f"config table: node {node_id} starts with version {table.version}, but has"
                f" acted on {before.version}"
            )

    def out(self, node_id: int, version: int) -> None:
        """Called when a node was removed from the cluster, as this version of the table says."""
        self._out[node_id] = version
        self._validated.clear()

    def connected(self, sender: int, to: int, stores: tuple[str, str]) -> None:
        """Called when a connection is made, and when data arrives on it.

        `stores` are the store ids of both ends. Each end has to refuse the other one if its config
        table says so.
        """
        self._accepted(to, sender, stores[0])
        if sender in self._world.nodes:
            self._accepted(sender, to, stores[1])

    def _accepted(self, node_id: int, peer: int, store_id: str) -> None:
        """Check that a node was right to accept a peer with this store id."""
        table = self._world.nodes[node_id].table
        if self._validated.get((node_id, peer, store_id)) is table:
            return
        if node_id not in self._out and table.version >= self._out.get(peer, table.version + 1):
            raise Violation(f"removed node: node {node_id} accepts node {peer}, which was removed")
        known = table.nodes.get(peer)
        if known is not None and known.store_id:  # otherwise the node cannot know better
            first = self._stores.setdefault(peer, known.store_id)
            if store_id != first:
                raise Violation(f"wiped node: node {node_id} accepts node {peer} with a new disk")
        self._validated[node_id, peer, store_id] = table
