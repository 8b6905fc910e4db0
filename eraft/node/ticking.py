"""Ticks of a node's replicas, spread over several turns so that each turn stays short.

`Node.tick` begins each tick, and `Node.drain` continues it in the following turns. Before a replica
gets its tick, this module decides whether it may campaign, and makes a leader step down whose disk
has stalled. It also limits the memory of the log tails of all groups.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Mapping
from math import ceil

from eraft.node.disk.disk_speed import DiskSpeed
from eraft.node.placement.leadership import Leadership
from eraft.node.replica.replica import Replica
from eraft.node.replica.replica_host import ReplicaHost

logger = logging.getLogger("eraft.node")

# The max number of replicas that tick in one turn. The others tick in the following turns.
TICK_REPLICAS = 128


class Ticking:
    """Ticks each replica once for each tick of the node, unless that takes longer than a tick."""

    def __init__(
        self,
        host: ReplicaHost,
        leadership: Leadership,
        disk_speed: DiskSpeed,
        replicas: Mapping[int, Replica],
    ) -> None:
        self._host = host
        self._leadership = leadership
        self._disk_speed = disk_speed
        self._replicas = replicas
        self._ticks = 0
        self.left: deque[Replica] = deque()
        """The replicas that have not had the last tick yet."""
        self.hurries = False
        """Whether a new group has its first election at once. A real node sets this. Most
        seeds of the simulator leave it to the timers, to vary the leaders and to split votes."""

    def tick(self) -> None:
        """Begin a tick. If some replicas still wait for the previous one, this one is skipped."""
        self._limit_tails()
        if not self.left:
            self._ticks += 1
            self.left.extend(self._replicas.values())
        self.advance()

    def advance(self) -> None:
        """Tick the next replicas.

        While this node's disk stalls, a replica neither leads nor campaigns if most voters of its
        group have a better disk.
        """
        host = self._host
        options = self._host.options
        busy_s = host.journal.busy_s
        stalled = busy_s > options.election_s
        speed = self._disk_speed
        leaving = self._leadership.leaving
        for _ in range(min(len(self.left), TICK_REPLICAS)):
            replica = self.left.popleft()
            if replica.retired:
                continue
            yields = stalled and speed.most_are_better(replica.members.voter_nodes, busy_s)
            replica.raft.may_campaign = not (yields or leaving)
            if yields and replica.leading:
                logger.warning(
                    "group %d: stepping down, the log has been waiting for the disk for %.1f s",
                    replica.gid,
                    busy_s,
                )
                replica.raft.step_down("the disk does not answer")
                host.turn.touch(replica)
            replica.election_waits = bool(speed.slow) and self._waits_for_votes(replica)
            if self.hurries and not replica.raft.term and _campaigns_first(replica):
                replica.raft.campaign()
            replica.tick()

    def _waits_for_votes(self, replica: Replica) -> bool:
        """Return whether a replica's election timer skips this tick.

        A vote has to be synced, so an election takes longer on slow disks, and the timer is slowed
        down to match. Heartbeats and pre-votes need no disk, so a lost leader is noticed as fast as
        usual.
        """
        raft = replica.raft
        # `led_term` is the term of the last known leader. Only a higher term means an election.
        if raft.leader_id or raft.term == replica.led_term:
            return False
        election_s = self._disk_speed.election_s(replica.members.voter_nodes)
        # Only one tick in n counts, which makes the election timeout n times as long.
        return self._ticks % (1 + ceil(election_s / self._host.options.election_s)) > 0

    def _limit_tails(self) -> None:
        """Drop applied entries from memory if the log tails of all groups exceed their limit."""
        replicas = self._replicas.values()
        if sum(it.entries.size_bytes for it in replicas) > self._host.options.log_tail_bytes:
            raft = max(replicas, key=lambda it: it.entries.size_bytes).raft
            if raft.log.base_index < raft.applied:
                raft.shorten()


def _campaigns_first(replica: Replica) -> bool:
    """Return whether this replica begins the first election of its group without a timeout.

    A new group has no leader to wait for. One voter asks for pre-votes in each tick, as the others
    may not exist yet. If it is down, their timers elect another one.
    """
    voters = replica.raft.conf.voters
    # The gid selects the voter, so that the first leaders of the groups spread over the nodes.
    return bool(voters) and voters[(replica.gid - 1) % len(voters)] == replica.replica_id
