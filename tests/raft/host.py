"""One replica of a deterministic group, and its disk. It does only what a Ready allows.

Writes reach the disk late and in order, and the replica hears of that even
later. `persisted_messages` wait for the disk. A crash loses everything that is
not on it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from eraft.errors import ProtocolError
from eraft.raft import Config, Fetch, RaftReplica, Ready, Refusal, Role, SnapshotOffer
from eraft.raft.confchange import ConfChange
from eraft.types import ConfState, EntryKind, HardState, Message
from tests.raft.replica_disk import Disk

if TYPE_CHECKING:
    from tests.raft.network import Network


class Host:
    """One replica and its disk, running or not."""

    def __init__(self, network: Network, config: Config) -> None:
        self.network = network
        self.config = config
        self.replica_id = config.replica_id
        self.disk = Disk(conf=config.conf)
        self.incarnation = 0
        self.raft: RaftReplica | None = None
        self.waiting: list[Ready] = []
        """Readys for the disk, in order; the first `writing` of them are being written."""
        self.writing = 0
        self.stalled_until = 0.0
        self.pending: list[tuple[int, int, bytes]] = []
        self.handed_state = HardState()
        self.roles: list[str] = []
        self.refusals: list[Refusal] = []
        self.outgoing: dict[int, tuple[int, int, ConfState]] = {}
        """By peer, the snapshot that is kept for it: index, term and configuration."""
        self.start()

    @property
    def role(self) -> Role | None:
        return self.raft.role if self.raft is not None else None

    # Life

    def start(self) -> None:
        """Start from the disk; the memory gets a tail of the log, of random length."""
        assert self.raft is None
        disk, rng = self.disk, self.network.rng
        self.incarnation += 1
        base = rng.randint(disk.base, disk.applied)
        self.handed_state = disk.hard_state
        config = replace(self.config, conf=disk.conf)
        self.raft = RaftReplica(config, disk.hard_state, disk.load(base), disk.applied)
        self.raft.listen_to(self.network.issued)
        self.stalled_until = 0.0
        self.network.at(rng.random(), self._tick, self.incarnation)

    def crash(self) -> None:
        """Crash. Records reach the disk in order, so it has some of the first ones."""
        for ready in self.waiting[: self.network.rng.randint(0, self.writing)]:
            self.disk.write(ready)
        self.raft = None
        self.waiting = []
        self.writing = 0
        self.pending = []
        self.outgoing = {}
        self.incarnation += 1

    def flush(self) -> None:
        """Make the state machine durable, like a flush of RocksDB."""
        if self.raft is None or any(ready.restored for ready in self.waiting):
            return  # a flush would concern the generation of a snapshot that is not in use yet
        self.disk.applied = self.raft.applied
        self.disk.conf = self.raft.conf
        rng = self.network.rng
        if rng.random() < self.network.compact_share:
            self.disk.compact(rng.randint(self.disk.base, self.disk.applied))
            self.raft.compact(self.disk.base)

    # Inputs

    def call(self, act: Callable[..., Any], *args: Any, **options: Any) -> Any:
        """Give the replica one input, and handle everything that follows from it at once."""
        raft = self.raft
        assert raft is not None
        commit, term = raft.commit, raft.term
        try:
            return act(*args, **options)
        finally:
            self.network.oracle.steps += 1
            assert raft.term >= term, "the term never goes back"
            if raft.commit != commit:
                self.network.oracle.commit_moved(self, raft, commit)
            self.drain()

    def propose(self, payload: bytes) -> int:
        raft = self.raft
        assert raft is not None
        index: int = self.call(self._propose, raft, payload)
        return index

    def _propose(self, raft: RaftReplica, payload: bytes) -> int:
        index = raft.propose(payload)
        self.pending.append((index, raft.term, payload))
        return index

    def change(self, change: ConfChange) -> int:
        """Propose a change of the members."""
        assert self.raft is not None
        index: int = self.call(self.raft.propose_conf_change, change)
        return index

    def transfer(self, replica_id: int) -> None:
        assert self.raft is not None
        self.call(self.raft.transfer_leadership, replica_id)

    def read(self) -> int:
        assert self.raft is not None
        read_id: int = self.call(self._read, self.raft)
        return read_id

    def _read(self, raft: RaftReplica) -> int:
        read_id = raft.read_index()
        self.network.oracle.read_asked(self, read_id)
        return read_id

    def _tick(self, incarnation: int) -> None:
        if incarnation == self.incarnation and self.raft is not None:
            self.network.at(1.0, self._tick, incarnation)
            self.call(self.raft.tick)

    def receive(self, message: Message) -> None:
        if self.raft is None:
            return
        members = self.raft.conf.members
        try:
            self.call(self.raft.step, message)
        except ProtocolError:
            assert message.sender not in members, "a message from a member is refused"
            self.network.refused += 1

    # Outputs

    def drain(self) -> None:
        while self.raft is not None and self.raft.has_ready():
            self._handle(self.raft, self.raft.ready())
        if self.raft is not None:
            assert self.raft.ready() == Ready(), "has_ready returned False, but there was something"

    def _handle(self, raft: RaftReplica, ready: Ready) -> None:
        oracle, network = self.network.oracle, self.network
        for change in ready.role_changes:
            oracle.role_changed(self, raft, change)
            self.roles.append(change.role.value)
        self.refusals += ready.refusals
        assert (ready.token != 0) == (ready.hard_state is not None or ready.entries != b"")
        if ready.hard_state is not None:
            oracle.hard_state(self.handed_state, ready.hard_state)
            self.handed_state = ready.hard_state
        assert self.handed_state.term == raft.term, "a new term is always persisted"
        assert self.handed_state.vote == raft.vote, "a vote is always persisted"
        if ready.entries:
            oracle.handed_out(self, raft, ready.first_index, ready.entries)
        for message in ready.messages:
            network.send(self, message)
        if ready.token or (ready.persisted_messages and self.waiting):
            self._write(ready)
        else:
            for message in ready.persisted_messages:
                network.send(self, message)
        if ready.apply is not None:
            self._apply(raft, *ready.apply)
        for read_id, index in ready.reads:
            oracle.read_confirmed(self, read_id, index)
        for read_id in ready.lost_reads:
            oracle.read_lost(self, read_id)
        for replica_id in ready.snapshots:
            network.at(network.rng.random(), self._offer, self.incarnation, replica_id)
        if ready.offer is not None:
            delay = network.rng.uniform(*network.faults.transfer)
            network.at(delay, self._install, self.incarnation, ready.offer)
        for fetch in ready.fetches:
            network.at(network.rng.random(), self._fetch, self.incarnation, fetch)

    def _write(self, ready: Ready) -> None:
        self.waiting.append(ready)
        if not self.writing:
            self._write_next()

    def _write_next(self) -> None:
        network = self.network
        self.writing = len(self.waiting)
        delay = network.rng.uniform(*network.faults.write)
        delay += max(0.0, self.stalled_until - network.now)
        network.at(delay, self._written, self.incarnation)

    def _written(self, incarnation: int) -> None:
        if incarnation != self.incarnation:
            return
        network = self.network
        done, self.waiting = self.waiting[: self.writing], self.waiting[self.writing :]
        for ready in done:
            self.disk.write(ready)
        for ready in done:
            for message in ready.persisted_messages:
                network.send(self, message)
            delay = network.rng.uniform(*network.faults.acknowledge)
            network.at(delay, self._acknowledged, incarnation, ready.token)
        self.writing = 0
        if self.waiting:
            self._write_next()

    def _acknowledged(self, incarnation: int, token: int) -> None:
        if incarnation == self.incarnation and self.raft is not None and token:
            self.call(self.raft.on_persisted, token)

    def _apply(self, raft: RaftReplica, first: int, last: int) -> None:
        """Apply entries, and tell clients the outcome of their proposals."""
        self.network.oracle.applied(self, raft, first, last)
        for index, term, payload in self.pending:
            if index <= last and raft.log.term(index) != term:
                self.network.oracle.not_executed(payload)
        self.pending = [proposal for proposal in self.pending if proposal[0] > last]
        for index in range(first, last + 1):
            if raft.log.kind(index) == EntryKind.CONF_CHANGE:
                before, commit = raft.conf, raft.commit
                conf = raft.apply_conf_change(index, raft.log.payload(index))
                self.network.gone |= {*before.members} - {*conf.members}
                self.network.oracle.configured(index, conf)
                if raft.commit != commit:
                    self.network.oracle.commit_moved(self, raft, commit)
        raft.on_applied(last)
        if self.network.rng.random() < self.network.flush_share:
            self.flush()

    def _offer(self, incarnation: int, replica_id: int) -> None:
        raft, rng = self.raft, self.network.rng
        if incarnation != self.incarnation or raft is None:
            return
        if not raft.applied or rng.random() < self.network.faults.drop:
            self.call(raft.on_snapshot_failed, replica_id)
            return
        index = raft.applied
        self.outgoing[replica_id] = (index, raft.log.term(index), raft.conf)
        self.call(raft.offer_snapshot, replica_id, index, raft.log.term(index), b"state")
        self.network.at(rng.uniform(20, 60), self._give_up, incarnation, replica_id)

    def _give_up(self, incarnation: int, replica_id: int) -> None:
        if incarnation == self.incarnation and self.raft is not None:
            self.call(self.raft.on_snapshot_failed, replica_id)

    def _install(self, incarnation: int, offer: SnapshotOffer) -> None:
        """Install a snapshot that has been transferred, if its sender still has it."""
        network = self.network
        snapshot = network.hosts[offer.sender].outgoing.get(self.replica_id)
        lost = (offer.sender, self.replica_id) in network.cut
        if incarnation != self.incarnation or self.raft is None or snapshot is None or lost:
            return
        network.oracle.snapshot(network, *snapshot)
        if self.call(self.raft.restore, *snapshot):
            network.restored += 1
            self.pending = [proposal for proposal in self.pending if proposal[0] > snapshot[0]]
        sender = network.hosts[offer.sender]
        if network.rng.random() < 0.5:
            network.at(network.rng.random(), sender._done, self.replica_id, snapshot[0])

    def _done(self, replica_id: int, index: int) -> None:
        if self.raft is not None:
            self.call(self.raft.on_snapshot_installed, replica_id, index)

    def _fetch(self, incarnation: int, fetch: Fetch) -> None:
        if incarnation != self.incarnation or self.raft is None:
            return
        first = fetch.first_index
        if self.network.rng.random() < self.network.faults.drop:
            self.call(self.raft.on_fetch_failed, fetch.replica_id)
            return
        disk = self.disk
        if first <= disk.base:
            self.call(self.raft.on_fetch_failed, fetch.replica_id, compacted=True)
            return
        blob = disk.read(first, fetch.limit_bytes)
        self.call(self.raft.on_fetched, fetch.replica_id, first, disk.term(first - 1), blob)
