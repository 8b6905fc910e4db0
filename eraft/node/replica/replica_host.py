"""The interface of a node to its replicas.

Replicas lie in a layer below the node, so they cannot import it. These protocols list all that they
may use. `Node` is the `ReplicaHost`, and `replica_events.py` has the `ReplicaListener`.
"""

from __future__ import annotations

from random import Random
from typing import NamedTuple, Protocol

from eraft._impl import entry_log, resp
from eraft.metaserver.table import ConfigTable
from eraft.node.disk.flushing import Flushing
from eraft.node.disk.generations import Generations
from eraft.node.disk.journal import Journal
from eraft.node.disk.writing import Writing
from eraft.node.options import NodeOptions
from eraft.node.peers.known import Peers
from eraft.node.peers.outbox import Outbox
from eraft.node.turn import Turn
from eraft.raft import Leasing, SnapshotOffer
from eraft.shardkv.urgency import Urgency
from eraft.storage.replica_rows import ReplicaRows
from eraft.storage.state_machine import StateMachineFactory
from eraft.types import GroupState, HardState


class StoredReplica(NamedTuple):
    """A replica's state in the log and in the state store. The node makes the replica from it."""

    state: GroupState
    hard_state: HardState
    entries: entry_log.EntryLog
    rows: ReplicaRows


class ReplicaListener(Protocol):
    """The part of a node that reacts to the events of its replicas."""

    def on_leader_tick(self, gid: int) -> None:
        """Called at every tick while a replica leads its group."""

    def on_elected(self) -> None:
        """Called once for each election that a replica wins."""

    def on_lead_changed(self, gid: int) -> None:
        """Called when a replica has another role or term, or follows another leader.

        Except for a `ShardReplica`, it is also called when the replica begins or ceases to serve.
        """

    def on_ownership_changed(self, gid: int) -> None:
        """Called when the group may have begun or ceased to take writes, or has other buckets."""

    def on_snapshot_wanted(self, gid: int, replica_id: int) -> None:
        """Called when a peer of a group that is led here needs a snapshot."""

    def on_snapshot_offered(self, gid: int, offer: SnapshotOffer) -> None:
        """Called when the leader has a snapshot for the replica."""

    def on_quarantined(self, state: GroupState) -> None:
        """Called when a replica is quarantined, suspended or set aside; `state` says why."""

    def on_quarantine_logged(self, gid: int) -> None:
        """Called when the log says that the replica of a group is quarantined."""

    def forget(self, gid: int) -> None:
        """Forget a group's replica, which no longer takes part."""

    def on_removed(self, gid: int) -> None:
        """Called when a replica has left its group for good."""


class ReplicaHost(Protocol):
    """The node of a replica: its services and queries."""

    node_id: int
    options: NodeOptions
    random: Random
    turn: Turn
    leasing: Leasing
    peers: Peers
    outbox: Outbox
    journal: Journal
    writing: Writing
    flushing: Flushing
    generations: Generations
    state_machine: StateMachineFactory | None
    """The factory of a program's own state machines. With None, data groups use shardkv."""

    @property
    def listener(self) -> ReplicaListener:
        """The receiver of the replica's events."""

    @property
    def table(self) -> ConfigTable:
        """The version of the config table that the node acts on."""

    def leader_of(self, gid: int) -> int:
        """Return the node that leads a group as far as this node knows, 0 if it knows none."""

    def write_refusal(self, gid: int, urgency: Urgency) -> resp.ReplyError | None:
        """Return the error if the group led here refuses writes of this urgency, else None."""
