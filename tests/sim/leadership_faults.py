"""Faults of leaders and members: elections, leadership transfers and changes of the voters."""

from __future__ import annotations

from contextlib import suppress

from eraft.errors import EraftError
from eraft.node.replica import group_members
from eraft.node.replica.member_changes import change_members
from eraft.node.replica.read_request import LoneRead
from eraft.node.replica.replica import Replica
from eraft.raft.confchange import Change, ChangeKind, ConfChange, Transition
from eraft.types import Message, MessageKind
from tests.sim.check_state import change_ahead
from tests.sim.portable_random import PortableRandom
from tests.sim.world import World

CAMPAIGN_TRIES = 200
CAMPAIGN_RETRY_US = 300


class EmptyRead(LoneRead):
    """A read of nothing. The checks look at its read index."""

    def serve(self, replica: Replica) -> bool:
        """Do nothing; the read counts as served."""
        return True

    def reroute(self) -> None:
        """Do not ask another leader."""

    def expire(self) -> None:
        """Do nothing: no client waits for an answer."""

    def close_on_error(self, error: Exception) -> None:
        """Raise: an error must fail the simulation."""
        raise error


class LeadershipFaults:
    """The kinds of faults that concern leaders and members."""

    def __init__(self, world: World, rng: PortableRandom) -> None:
        self.world = world
        self.rng = rng

    def step_down(self) -> None:
        """Let some leaders step down."""
        for node_id, node in self.world.nodes.items():
            if node_id not in self.world.paused:
                for replica in node.replicas.values():
                    if replica.leading and self.rng.random() < 0.5:
                        replica.raft.step_down("the simulation wants it")
                        node.turn.touch(replica)
                        self.world.wake(node_id)

    def campaign(self) -> None:
        """Let the replicas of a node stand for election."""
        node_id = self.rng.choice(self.world.ids)
        if node_id in self.world.nodes and node_id not in self.world.paused:
            with self.world.acting(node_id) as node:
                for replica in node.replicas.values():
                    replica.raft.campaign()
                    node.turn.touch(replica)

    def rivals(self) -> None:
        """Tell several replicas to stand for election in the same term, without a pre-vote.

        This can happen when a leader gives up a leadership transfer and tries another successor.
        """
        found = self._leading()
        if found is None:
            return
        node_id, replica = found
        raft = replica.raft
        others = [member for member in raft.conf.members if member != raft.replica_id]
        successors = self.rng.sample(others, 3)
        self._trace(f"group {replica.gid}: replicas {successors} are all told to lead")
        with self.world.acting(node_id) as node:
            for successor in successors:
                message = Message(
                    MessageKind.TIMEOUT_NOW, raft.gid, raft.replica_id, successor, raft.term
                )
                node.outbox.send(replica.members.node_of(successor), message, False)

    def transfer(self) -> None:
        """Let a leader hand over to another replica."""
        found = self._leading()
        if found is not None:
            self._transfer(*found)

    def transfer_early(self, node_id: int, gid: int) -> None:
        """Let a leader that has just been elected hand over."""
        if node_id not in self.world.paused:
            replica = self.world.nodes[node_id].replicas.get(gid)
            if replica is not None:
                self._transfer(node_id, replica)

    def _transfer(self, node_id: int, replica: Replica) -> None:
        successor = self.rng.choice(replica.raft.conf.members)
        with self.world.acting(node_id) as node, suppress(EraftError):
            replica.raft.transfer_leadership(successor)
            self._trace(f"group {replica.gid} is handed over to replica {successor}")
            node.turn.touch(replica)

    def reconfigure(self) -> None:
        """Turn some voters into learners and some learners into voters, maybe twice at once.

        At least two replicas stay voters.
        """
        found = self._leading()
        if found is None:
            return
        node_id, replica = found
        if self.rng.random() < 0.5:
            candidate = self.rng.choice([*self.world.nodes, node_id])
            details = (candidate, replica.gid, CAMPAIGN_TRIES)
            self.world.later(0, candidate, self._campaign_before_applied, *details)
        for _ in range(self.rng.choice((1, 1, 2))):
            self._propose(node_id, replica, self._change(replica))

    def reconfigure_jointly(self) -> None:
        """Make a follower of a data group a learner or a voter, in two steps."""
        gid = self.rng.choice([gid for gid in sorted(self.world.checks.groups) if gid])
        found = self._leader_of(gid)
        if found is None:
            return
        node_id, replica = found
        conf = replica.raft.conf
        if conf.learners:
            change = Change(ChangeKind.ADD_VOTER, self.rng.choice(conf.learners))
        elif len(conf.voters) > 2:
            followers = [it for it in conf.voters if it != replica.replica_id]
            change = Change(ChangeKind.ADD_LEARNER, self.rng.choice(followers))
        else:
            return
        self._propose(node_id, replica, ConfChange((change,), Transition.JOINT_AUTO))

    def _propose(self, node_id: int, replica: Replica, change: ConfChange) -> None:
        if change.changes:
            with self.world.acting(node_id), suppress(EraftError):
                change_members(replica, change.changes, (), lambda error: None, change.transition)
                self._trace(f"group {replica.gid}: {change}")

    def _campaign_before_applied(self, node_id: int, gid: int, tries: int) -> None:
        """Let a replica stand for election while it has yet to apply a committed change."""
        replica = self.world.nodes[node_id].replicas.get(gid)
        if replica is None:
            return
        raft = replica.raft
        if change_ahead(raft) and node_id not in self.world.paused:
            with self.world.acting(node_id) as node:
                raft.step_down("the simulation wants it")
                raft.campaign()
                node.turn.touch(replica)
        elif tries:
            details = (node_id, gid, tries - 1)
            self.world.later(CAMPAIGN_RETRY_US, node_id, self._campaign_before_applied, *details)

    def change_early(self, node_id: int, gid: int) -> None:
        """Propose a change of the members before the new leader has committed an entry."""
        replica = self.world.nodes[node_id].replicas.get(gid)
        if node_id in self.world.paused or replica is None:
            return
        change = self._change(replica)
        if change.changes:
            with self.world.acting(node_id) as node, suppress(EraftError):
                replica.raft.propose_conf_change(change)
                self._trace(f"group {replica.gid}, new leader: {change}")
                node.turn.touch(replica)

    def read_early(self, node_id: int, gid: int) -> None:
        """Read from the new leader before it has committed an entry."""
        if node_id not in self.world.paused:
            with self.world.acting(node_id) as node:
                replica = node.replicas.get(gid)
                if replica is not None:
                    replica.read(EmptyRead(node.turn))

    def _change(self, replica: Replica) -> ConfChange:
        """Return a change to other voters, an empty one if that is not possible now."""
        conf = replica.raft.conf
        transition = self.rng.choice((Transition.AUTO, Transition.JOINT_AUTO))
        if conf.outgoing or len(conf.members) < 2:
            return ConfChange((), transition, group_members.encode(()))
        voters = self.rng.sample(conf.members, self.rng.randint(2, len(conf.members)))
        changes = tuple(
            Change(ChangeKind.ADD_VOTER if member in voters else ChangeKind.ADD_LEARNER, member)
            for member in conf.members
            if (member in voters) != (member in conf.voters)
        )
        return ConfChange(changes, transition, group_members.encode(()))

    def _leading(self) -> tuple[int, Replica] | None:
        """Return the node and replica that lead a group, None if there is none or it is paused."""
        return self._leader_of(self.rng.choice(sorted(self.world.checks.groups)))

    def _leader_of(self, gid: int) -> tuple[int, Replica] | None:
        node_id = self.world.leader(gid)
        if not node_id or node_id in self.world.paused:
            return None
        return node_id, self.world.nodes[node_id].replicas[gid]

    def _trace(self, what: str) -> None:
        self.world.trace(f"! {what}")
