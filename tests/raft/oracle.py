"""The safety properties of Raft, checked at every step of a simulated group.

The oracle sees everything at once, which no replica can: what is on every disk,
what every replica believes to be committed, and which reads were requested when.
When a check fails, its message names the property.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from eraft.raft import RaftReplica, Role, RoleChange
from eraft.types import ConfState, HardState, Message, MessageKind
from tests.raft.replica_disk import Entry, decode

if TYPE_CHECKING:
    from tests.raft.host import Host
    from tests.raft.network import Network


class Oracle:
    """The properties that must hold for all replicas of one group."""

    def __init__(self) -> None:
        self.leaders: dict[int, int] = {}
        self.entries: dict[tuple[int, int], tuple[int, Entry]] = {}
        self.committed: list[tuple[Entry, int]] = []
        """By index - 1: the entry, and the term in which a replica first knew it was committed."""
        self.executed: set[bytes] = set()
        self.denied: set[bytes] = set()
        """The payloads of proposals that were reported as not executed."""
        self.asked: dict[tuple[int, int, int], int] = {}
        """(replica, incarnation, read id) of a read -> the last committed index at its request."""
        self.confs: dict[int, ConfState] = {}
        """The configurations, by the index of the change that made them."""
        self.reads_confirmed = 0
        self.steps = 0

    # One leader per term, leader completeness

    def role_changed(self, host: Host, raft: RaftReplica, change: RoleChange) -> None:
        if change.role is not Role.LEADER:
            return
        known = self.leaders.setdefault(change.term, host.replica_id)
        assert known == host.replica_id, f"one leader per term: {change.term}"
        # The new leader must have everything that was committed in earlier terms.
        index = len(self.committed)
        while index and self.committed[index - 1][1] >= change.term:
            index -= 1
        if index > raft.log.base_index:
            entry, _ = self.committed[index - 1]
            assert raft.last_index >= index, f"leader completeness: {index} is missing"
            assert raft.log.term(index) == entry[0], f"leader completeness: {index} differs"

    # Log matching

    def handed_out(self, host: Host, raft: RaftReplica, first: int, blob: bytes) -> None:
        """Check entries for a disk: index and term determine an entry and its predecessor."""
        previous = raft.log.term(first - 1)
        for index, entry in enumerate(decode(blob), first):
            known = self.entries.setdefault((index, entry[0]), (previous, entry))
            assert known == (previous, entry), f"log matching: {index} of term {entry[0]}"
            previous = entry[0]

    # State machine safety

    def commit_moved(self, host: Host, raft: RaftReplica, before: int) -> None:
        assert raft.commit >= before, "the commit index never goes back"
        for index in range(max(before, raft.log.base_index) + 1, raft.commit + 1):
            term = raft.log.term(index)
            if index <= len(self.committed):
                assert self.committed[index - 1][0][0] == term, f"state machine safety: {index}"
                continue
            entry = self.entries[index, term][1]
            hosts = host.network.hosts
            for half in filter(None, (raft.conf.voters, raft.conf.outgoing)):
                holders = sum(hosts[i].disk.has(index, entry) for i in half)
                assert 2 * holders > len(half), f"committed without a durable majority: {index}"
            assert entry[2] not in self.denied, f"reported as not executed, but committed: {index}"
            self.committed.append((entry, raft.term))

    def applied(self, host: Host, raft: RaftReplica, first: int, last: int) -> None:
        assert first == raft.applied + 1, "applied in order, once"
        assert last <= raft.commit, "applied beyond the commit index"
        for index in range(first, last + 1):
            entry, _ = self.committed[index - 1]
            assert raft.log.term(index) == entry[0], f"state machine safety: {index}"
            assert raft.log.payload(index) == entry[2], f"state machine safety: {index}"
            assert host.disk.has(index, entry), f"applied beyond its own disk: {index}"
            self.executed.add(entry[2])

    # Membership

    def configured(self, index: int, conf: ConfState) -> None:
        known = self.confs.setdefault(index, conf)
        assert known == conf, f"two configurations at {index}: {known} and {conf}"

    def snapshot(self, network: Network, index: int, term: int, conf: ConfState) -> None:
        """Check a snapshot: every replica that has applied up to `index` has the same state."""
        assert self.committed[index - 1][0][0] == term, f"state machine safety: snapshot {index}"
        changes = [i for i in self.confs if i <= index]
        assert conf == (self.confs[max(changes)] if changes else network.initial_conf)

    # Outcomes of proposals

    def not_executed(self, payload: bytes) -> None:
        assert payload not in self.executed, "reported as not executed, but it was"
        self.denied.add(payload)

    # Durable promises

    def hard_state(self, before: HardState, after: HardState) -> None:
        assert after.term >= before.term, "the term never goes back"
        assert after.commit >= before.commit, "the durable commit index never goes back"
        if after.term == before.term:
            assert before.vote in (0, after.vote), "one vote per term"

    def sent(self, host: Host, message: Message) -> None:
        """Check that a message is true of its sender's disk now."""
        disk = host.disk
        state = disk.hard_state
        assert message.sender == host.replica_id
        if message.kind == MessageKind.VOTE_REPLY and not message.reject:
            kept = state.term > message.term or (state.term, state.vote) == (
                message.term,
                message.to,
            )
            assert kept, "a vote is sent before it is durable"
        if message.kind == MessageKind.APPEND_REPLY and not message.reject:
            assert state.term >= message.term, "acknowledged before the term is durable"
            if state.term == message.term:
                assert disk.last_index >= message.index, "acknowledged before it is durable"
        if message.kind == MessageKind.VOTE:
            kept = state.term > message.term or (state.term, state.vote) == (
                message.term,
                message.sender,
            )
            assert kept, "votes are requested before the candidate's own one is durable"
        if message.kind == MessageKind.HEARTBEAT_REPLY and not message.reject and message.context:
            assert state.term >= message.term, "confirmed in a term that is not durable"

    # ReadIndex

    def read_asked(self, host: Host, read_id: int) -> None:
        self.asked[host.replica_id, host.incarnation, read_id] = len(self.committed)

    def read_confirmed(self, host: Host, read_id: int, index: int) -> None:
        committed = self.asked.pop((host.replica_id, host.incarnation, read_id))
        assert index >= committed, f"stale read: {index}, but {committed} was committed by then"
        self.reads_confirmed += 1

    def read_lost(self, host: Host, read_id: int) -> None:
        del self.asked[host.replica_id, host.incarnation, read_id]
