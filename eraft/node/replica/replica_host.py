"""The interface of a node to its replicas, which lie in the layer below it."""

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
    """What the log and the state store have of a replica, and what the node makes it from."""

    state: GroupState
    hard_state: HardState
    entries: entry_log.EntryLog
    rows: ReplicaRows


class ReplicaListener(Protocol):
    """The part of a node that reacts to the events of its replicas."""

    def on_leader_tick(self, gid: int) -> None:
        """Called at every tick while a replica leads its group."""

    def on_lead_changed(self, gid: int) -> None:
        """Called when a replica has another role or follows another leader."""

    def on_ownership_changed(self, gid: int) -> None:
        """Called when the group may have begun or ceased to take writes, or has other buckets."""

    def on_snapshot_wanted(self, gid: int, replica_id: int) -> None:
        """Called when a peer of a group that is led here needs a snapshot."""

    def on_snapshot_offered(self, gid: int, offer: SnapshotOffer) -> None:
        """Called when the leader has a snapshot for the replica."""

    def on_quarantined(self, state: GroupState) -> None:
        """Called when a replica takes part in nothing any longer; `state` says why."""

    def on_quarantine_logged(self, gid: int) -> None:
        """Called when the log says that the replica of a group is quarantined."""

    def forget(self, gid: int) -> None:
        """Forget a group's replica, which takes part in nothing any longer."""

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
    """Makes the state machines of data groups, None for shardkv's."""

    @property
    def listener(self) -> ReplicaListener:
        """The receiver of the replica's events."""

    @property
    def table(self) -> ConfigTable:
        """The version of the config table that the node acts on."""

    def leader_of(self, gid: int) -> int:
        """Return the node that leads a group as far as this node knows, 0 if it knows none."""

    def write_refusal(self, gid: int, urgency: Urgency) -> resp.ReplyError | None:
        """Return why the group led here takes no writes of this urgency now, None if it does."""
