"""A group's replica on this node: Raft core, log, state machine, and pending requests.

The Raft core only decides. `Replica` feeds it with ticks and messages, and carries out its output:
log items go to the node's journal, and messages to the outbox. The node calls `drain` in the first
half of a turn, and `apply` in the second.

This class is common to all groups. Each kind of replica is a subclass, which adds its own commands
and reads through the hooks at the end of this file.

A `Ready` is one batch of the core's output. Its *token* is a sequence number, by which the journal
later tells the core that the write is durable. `turn.touch` schedules `drain` for a replica, and
`turn.apply_later` schedules `apply`.

In the steady state, the *fast path* (`raft/fast_path.py`) does without a `Ready`. A leader takes it
in `replicate`. A follower takes it for its leader's appends, after `enable_fast_path`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from eraft import limits
from eraft._impl import entry_log, frames, wal
from eraft.node.disk.journal import Journal
from eraft.node.peers.gossip import GroupTime
from eraft.node.replica import fetching, group_members
from eraft.node.replica.applying import Applying
from eraft.node.replica.bulk import BulkAppends
from eraft.node.replica.divergence import DigestChecks
from eraft.node.replica.install import Installer
from eraft.node.replica.isolation import Isolation
from eraft.node.replica.proposals import Proposal, Proposals, Proposer, Waiter
from eraft.node.replica.read_queue import ReadQueue
from eraft.node.replica.read_request import Read
from eraft.node.replica.replica_host import ReplicaHost
from eraft.node.replica.role_log import RoleLog
from eraft.raft import Config, RaftReplica, Ready, Role, RoleChange, fast_path
from eraft.raft.kinds import APPEND_REPLY, CHECK
from eraft.shardkv.urgency import Urgency
from eraft.storage.items import HARD_STATE_LAYOUT, entries_item, hard_state_item
from eraft.storage.replica_rows import ReplicaRows
from eraft.storage.snapshots import SnapshotSink
from eraft.storage.state_machine import StateMachine
from eraft.types import GroupState, HardState, Message

# With this many proposals that are not applied yet, the leader proposes no further entry.
PROPOSALS_PENDING = 4 * 1024
_HARD_STATE = wal.HARD_STATE
_ENTRIES = wal.ENTRIES
_pack_hard_state = HARD_STATE_LAYOUT.pack


class Replica:
    """A Raft replica together with its state machine.

    The node drains it once in each turn of the event loop.
    """

    applies_at_once = False
    """Whether a follower applies committed entries without delay."""

    def __init__(
        self,
        host: ReplicaHost,
        state: GroupState,
        hard_state: HardState,
        entries: entry_log.EntryLog,
        rows: ReplicaRows,
        state_machine: StateMachine,
    ) -> None:
        self.host = host
        self.turn = host.turn
        self._journal = host.journal
        self._outbox = host.outbox
        self.gid = state.gid
        self.entries = entries
        self.rows = rows
        self.serving = False
        """Whether it answers as the leader: an entry of its term is applied."""
        self.led = False
        """Whether it was the leader when the core's output was last handled. `leading` asks the
        core itself, whose role may have changed since."""
        self.retired = False
        """Whether it has stopped taking part, because it is isolated or removed from its group."""
        self.replica_id = state.replica_id
        self.state_machine = state_machine
        config = _raft_config(host, state)
        self.raft = RaftReplica(config, hard_state, entries, applied=rows.applied()[0])
        self.members = group_members.Members(self.raft, state.members)
        self.proposals = Proposals()
        self.applying = Applying(self)
        self.leader_known_s = host.turn.now_s
        """The last time at which this replica knew a leader."""
        self.led_term = hard_state.term
        """The term of the last known leader, or else the term at the start. A higher term in the
        core means that an election is under way."""
        self.election_waits = False
        """Whether the next tick does not count for the election timeout. `node/ticking.py` sets
        this to give an election more time on slow disks."""
        self.reserved = False
        """Whether a long script has reserved the next entry, so that no other may be proposed."""
        # Until this time, no request counts as late: see `extend_deadlines`.
        self._extended_until_s = 0.0
        self.proposer: Proposer | None = None
        """The batcher of writes, None if each write is an entry of its own."""
        self.reads = ReadQueue(self)
        self.installer = Installer(host, state.gid, state.replica_id)
        self.isolation = Isolation(self, self._retire)
        self.checks = DigestChecks(state.gid, state.replica_id, host.options.check_ticks)
        self.bulk = BulkAppends()
        self.role_log = RoleLog(self.raft, self.members)

    @property
    def applied(self) -> int:
        """The index of the last applied entry."""
        return self.applying.applied

    @property
    def state(self) -> GroupState:
        """The replica's identity, with the configuration of the last applied entry."""
        return GroupState(
            self.gid, self.replica_id, self.rows.generation, self.raft.conf, self.members.addresses
        )

    @property
    def leader_node(self) -> int:
        """The node id of the leader that this replica follows, 0 when it knows none."""
        return self.members.node_of(self.raft.leader_id)

    @property
    def leading(self) -> bool:
        """Whether this replica leads its group; it answers only once it is `serving` too."""
        return self.raft.role is Role.LEADER

    @property
    def proposes(self) -> bool:
        """Whether it makes entries: it leads, and no leadership transfer is under way."""
        return self.raft.takes_proposals

    @property
    def following(self) -> bool:
        """Whether it follows a connected leader, which can give it read indexes."""
        leader = self.leader_node
        follows = not self.retired and not self.led and bool(leader)
        return follows and self.host.peers[leader].connected

    @property
    def saturated(self) -> bool:
        """Whether proposals have to wait: too much is unapplied, or the next entry is reserved."""
        return (
            self.reserved
            or len(self.proposals.pending) >= PROPOSALS_PENDING
            or self.proposals.pending_bytes >= limits.UNAPPLIED_BYTES
            or self.entries.size_bytes >= 2 * self.raft.config.tail_bytes
            or self.raft.overloaded
        )

    @property
    def overlay_full(self) -> bool:
        """Whether applying has to wait for a staged write, or for a store that has long stalled."""
        rows = self.rows
        return rows.exceeds(limits.OVERLAY_ROWS, limits.OVERLAY_BYTES) or rows.staging is not None

    @property
    def unstored_bytes(self) -> int:
        """The size of the entries and rows that are still to reach the store."""
        first = max(self.applied + 1, self.entries.first_index)
        return self.entries.size_from(first) + self.rows.size_hint + self.rows.shadows.size_bytes

    def propose(self, payload: bytes, waiters: Sequence[Waiter]) -> int:
        """Append an entry as leader and remember its waiters; return its index."""
        index = self.raft.propose(payload)
        self.proposals.add(index, self.raft.term, len(payload), waiters, self.turn.now_s)
        return index

    def set_serving(self, serving: bool) -> None:
        """Begin or cease to answer as the leader."""
        if serving != self.serving:
            self.serving = serving
            self.on_serving_changed()

    # Inputs

    def tick(self) -> None:
        """Advance the core's timers by a tick, and expire the requests that are late."""
        if not self.election_waits:
            self.raft.tick()
        if self.raft.leader_id:
            self.leader_known_s = self.turn.now_s
            self.led_term = self.raft.term
        # A long command or script keeps the group busy, so the requests behind it must not time
        # out.
        if self.rows.torn or self.reserved:
            self.extend_deadlines()
        if not self.has_extended_deadlines:
            self.expire()
        self.checks.tick()
        if self.serving and self.leading:  # the core may have stepped down since the last turn
            self._check_digests()
            self.host.listener.on_leader_tick(self.gid)
        if self.has_work:
            self.turn.touch(self)
        host = self.host
        # A removed leader stays until another replica leads, because the others may need its vote.
        if self.members.removed and host.leader_of(self.gid) not in (0, host.node_id):
            self.leave()

    def _check_digests(self) -> None:
        """Propose a comparison of the replicas' digests if one is due, as the leader."""
        raft = self.raft
        if not self.checks.due(raft.term) or raft.transferee or self.saturated:
            return
        # DRAIN is the highest urgency, so a check is logged as long as the disks take any entry.
        if self.host.write_refusal(self.gid, Urgency.DRAIN) is None:
            check = self.checks.next_check(raft.term, raft.conf, self.applied)
            if check is not None:
                raft.propose(check, CHECK)

    def expire(self) -> None:
        """Answer the requests whose deadline has passed."""
        self.proposals.expire(self.turn.now_s)
        self.reads.expire(self.turn.now_s)

    @property
    def has_extended_deadlines(self) -> bool:
        """Whether no request is late now, however long it has waited."""
        return self.turn.now_s < self._extended_until_s

    def extend_deadlines(self) -> None:
        """Let all requests wait for as long as a new one: the group is busy, and not at fault."""
        self._extended_until_s = self.turn.now_s + self.turn.answer_s

    def step(self, message: Message) -> None:
        """Take a message from another replica; ProtocolError when it is not from this group."""
        self.raft.step(message)
        if message.kind == APPEND_REPLY:
            self.bulk.on_answer(message)
        self.advance()

    def enable_fast_path(self, leader_node: int) -> None:
        """Enable the fast path for the leader's appends, unless each of them needs a turn here."""
        looks_at_each = (
            self.led or self.applies_at_once or self.reads.is_ready() or self.overlay_full
        )
        # A replica without a configuration needs a snapshot, not entries.
        if not looks_at_each and self.raft.conf.voters:
            fast_path.enable_fast_path(self.raft, leader_node)

    def on_node_unreachable(self, node_id: int) -> None:
        """Called when the connection to a node broke: messages in flight to it may be lost."""
        for replica_id, peer_node in self.members.nodes.items():
            if peer_node == node_id and replica_id != self.replica_id:
                self.raft.on_unreachable(replica_id)
                self.bulk.forget(replica_id)
        self.turn.touch(self)

    def read(self, read: Read) -> None:
        """Serve `read` at a read index that is confirmed after now."""
        if self.retired:
            read.reroute()
            return
        if read.after_writes:
            read.after_writes = False
            if self.batching:
                self.reads.behind_writes.append(read)
                return
            if self.proposals.pending:
                # The read must also wait until the newest proposed entry is applied.
                read.barrier = self.proposals.pending[-1].index
        self.reads.collecting.append(read)
        self.reads.on_first()

    def read_witnessed(self, read: Read, replica_id: int, term: int) -> None:
        """Serve a read that waits for no writes, and that a follower has sent with its term.

        That follower is a witness. If it makes a quorum with the leader, the read needs no round of
        messages.
        """
        index = 0 if self.retired else self.raft.witnessed_index(replica_id, term)
        if index:
            self.reads.confirm(index, [read])
            self.turn.apply_later(self)
        else:
            self.read(read)

    def serve_reads(self, reads: list[Read]) -> None:
        """Serve reads whose confirmed read index is applied."""
        self.reads.serve(reads)

    def serve_at_once(self, read: Read) -> bool:
        """Serve a read that needs no read index, if that is little work; return True if served."""
        return False

    def serve_read(self, read: Read) -> None:
        """Serve a read for which the work budget has room."""
        if not self.serving and not self.following:
            read.reroute()
        elif not read.serve(self):
            self.read_behind_clock(read)

    def read_behind_clock(self, read: Read) -> None:
        """Serve the read once the log's clock has passed the time of its first attempt.

        The log's clock is the time of the last applied entry. A read must not treat a key as
        expired before that clock does, or the key could reappear under the next leader.
        """
        self.want_clock()
        read.after_writes = True
        self.read(read)

    # One turn

    @property
    def batching(self) -> bool:
        """Whether commands wait for the next entry."""
        return self.proposer is not None and self.proposer.is_waiting()

    @property
    def has_work(self) -> bool:
        """Whether a turn may have work here, including work that an earlier one deferred."""
        return (
            self.raft.has_ready()
            or self.batching
            or bool(self.reads.collecting)
            or self.reads.is_ready()
            or self.applying.is_behind()
        )

    def on_logged(self, token: int) -> None:
        """Tell the core that its write `token` is durable, and schedule the resulting work."""
        self.raft.on_persisted(token)
        self.advance()

    def advance(self) -> None:
        """Schedule the core's pending output: a whole turn, or only its second half."""
        raft = self.raft
        if self.led:
            self._take_reads()
        # The core is quiet if it has no output except entries to apply. A follower for which nobody
        # waits applies those after a delay, together with later ones.
        if not fast_path.is_quiet(raft):
            self.turn.touch(self)
        elif not raft.has_committed():
            pass
        elif self.led or self.applies_at_once or self.reads.is_ready():
            self.applying.up_to = raft.take_committed()
            self.turn.apply_later(self)
        elif not raft.applies_soon:
            raft.applies_soon = True
            self.turn.linger(self, self.turn.now_s + limits.APPLY_DELAY_S)

    def _take_reads(self) -> None:
        """Schedule the reads that the core has confirmed as leader; that needs no Ready."""
        for read_id, index in self.raft.take_reads():
            self.reads.on_read_index(read_id, index)
            self.turn.apply_later(self)

    def drain(self) -> None:
        """Propose the batched commands, and queue the core's log items and messages."""
        if self.retired:
            return
        raft = self.raft
        journal = self._journal
        proposer = self.proposer
        raft.applies_soon = False
        if proposer is not None and proposer.is_waiting() and raft.takes_proposals:
            # While the log writer is busy with a record, the batch goes on collecting commands.
            if journal.flight is not None:
                journal.touch_idle(self)
            elif not (proposer.lingers() or self.saturated):
                proposer.propose()
        if self.reads.collecting:
            self.reads.ask(self.led)
        if self.led:
            self._take_reads()
            self.replicate(journal)
        if raft.has_ready():
            self.process_ready()
        if self.applying.is_behind() or self.reads.is_ready():
            self.turn.apply_later(self)

    def replicate(self, journal: Journal) -> None:
        """As leader, log and send the newest entries and begin a round of reads: the fast path."""
        outbox = self._outbox
        # Leave it to the slow path while appends are on the bulk connection or in the outbox. The
        # new appends would overtake those.
        if self.bulk.until or outbox.messages:
            return
        messages: list[Message] = []
        first_index, entries, _ = fast_path.lead(self.raft, messages)
        if entries:
            self.log_entries(journal, first_index, entries)
        for message in messages:
            node_id = self.members.nodes.get(message.to) or self.members.node_of(message.to)
            if node_id:
                frame = frames.encode_messages(self.host.table.version, [message])
                outbox.frames.setdefault(node_id, []).append(frame)

    def log_entries(self, journal: Journal, first_index: int, entries: bytes) -> None:
        """Put entries of the fast path into the next record, with the hard state if it is new."""
        raft = self.raft
        batch = journal.next
        token, has_hard_state = fast_path.take_for_log(raft, first_index)
        if has_hard_state:
            state = _pack_hard_state(raft.term, raft.vote, raft.commit)
            batch.items.append((self.gid, _HARD_STATE, 0, state))
        batch.items.append((self.gid, _ENTRIES, first_index, entries))
        batch.tokens.append((self, token))
        journal.on_appended()

    def answer_next(self) -> None:
        """Apply the next entry ahead of the turn, if it is the newest and a client waits for it."""
        self.applying.answer_next()

    def apply(self) -> None:
        """Apply committed entries, and serve the reads that waited for them."""
        if self.retired:
            return
        if self.applying.is_behind():
            # An entry that is partly applied goes on even if the overlay is full, because until
            # its end the rows belong to no applied index.
            if self.rows.partial or not self.overlay_full:
                self.applying.advance()
            if not self.led and self.overlay_full:
                # Node 0 turns the fast path off, so that each further append gets a turn.
                fast_path.enable_fast_path(self.raft, 0)
        if self.raft.applied < self.applying.applied and not self.retired:
            self._report_applied()
            # The applied entries may have ended a saturation, or unblocked the core.
            if not self.retired and (self.raft.has_ready() or self._has_next_entry()):
                self.turn.touch(self)
        if self.reads.is_ready() and not self.rows.torn:
            self.reads.serve_applied(self.applying.applied)

    def _has_next_entry(self) -> bool:
        proposer = self.proposer
        return proposer is not None and proposer.is_waiting() and not proposer.lingers()

    def _report_applied(self) -> None:
        """Report the applied index to the core and to the kind of replica."""
        self.raft.on_applied(self.applying.applied)
        if self.members.removed:
            self.turn.touch(self)
            if not self.led:
                self.leave()
                return
        if not self.serving and self.leading:
            self.set_serving(self.applying.applied_term == self.raft.term)
        self.on_applied()

    def process_ready(self) -> None:
        """Carry out each Ready of the core."""
        while self.raft.has_ready():
            self._handle(self.raft.ready())

    def _handle(self, ready: Ready) -> None:
        host = self.host
        journal = self._journal
        if ready.token:
            if ready.restored is not None:
                # The hard state is logged together with the switch to the snapshot's generation.
                assert ready.hard_state is not None, "it goes with the switch"
                self.installer.persist(ready.hard_state)
            elif ready.hard_state is not None:
                journal.persist(hard_state_item(self.gid, ready.hard_state))
            if ready.entries:
                journal.persist(entries_item(self.gid, ready.first_index, ready.entries))
            journal.tell_durable(self, ready.token)
        for message in ready.messages:
            self.send(message)
        if ready.persisted_messages:
            journal.send_after(self, ready.persisted_messages)
        if ready.apply is not None:
            self.applying.up_to = ready.apply[1]
        for wanted in ready.fetches:
            fetching.fetch(self.raft, journal.log, wanted)
        for replica_id in ready.snapshots:
            host.listener.on_snapshot_wanted(self.gid, replica_id)
        if ready.offer is not None:
            host.listener.on_snapshot_offered(self.gid, ready.offer)
        for change in ready.role_changes:
            self._on_role_changed(change)
        for refusal in ready.refusals:
            self.role_log.on_refused(refusal)
        if ready.reads and not self.led:
            # The reads wait for entries that the next appends commit. So turn the fast path off, as
            # it applies entries late.
            fast_path.enable_fast_path(self.raft, 0)
        for read_id, index in ready.reads:
            self.reads.on_read_index(read_id, index)
        for read_id in ready.lost_reads:
            self.reads.on_lost(read_id)

    def _on_role_changed(self, change: RoleChange) -> None:
        self.role_log.on_role_changed(change)
        self.led = change.role is Role.LEADER
        self.set_serving(self.led and self.applying.applied_term == change.term)
        if self.led:
            self.host.listener.on_elected()
        else:
            self.reads.drop()
            self.proposals.depose()
        self.host.listener.on_lead_changed(self.gid)

    def send(self, message: Message) -> None:
        """Queue a message for another replica, or drop it if its node is not known."""
        bulk = self.bulk.takes(message)
        node_id = self.members.node_of(message.to)
        if node_id:
            self._outbox.send(node_id, message, bulk)

    def send_released(self, messages: Sequence[Message]) -> None:
        """Send messages that had to wait until the log was durable."""
        if not self.retired:
            for message in messages:
                self.send(message)

    # Members

    def on_members_changed(self) -> None:
        """Called when the group has other members, or some are on other nodes."""
        self.checks.keep(self.members.nodes)
        self.bulk.keep(self.members.nodes)
        self.host.listener.on_ownership_changed(self.gid)

    def leave(self) -> None:
        """Leave the group, after sending what this replica still has for the others."""
        self.process_ready()
        self._retire()
        self.host.listener.on_removed(self.gid)

    def _retire(self) -> None:
        """Stop taking part in the group, and answer all requests that wait."""
        self.retired = self.applying.retired = True
        self.set_serving(False)
        self.reads.retire()
        self.proposals.give_up()

    # Snapshots

    def install(self, sink: SnapshotSink, on_durable: Callable[[], None]) -> bool:
        """Replace the replica's state by a snapshot that is complete and flushed.

        Return False if the replica has caught up by itself. `on_durable` is called once the log
        names the new generation. Only then is the old generation deleted.

        Raises:
            ProtocolError: the snapshot is inconsistent, or this replica is not among its members.
        """
        head, rows = self.installer.check(sink)
        self.check_rows(rows)
        fresh = self.raft.restore(head.base_index, head.base_term, head.conf)
        self.turn.touch(self)
        if not fresh:
            return False
        self.installer.begin(sink, self.rows.generation, on_durable)
        self.rows = rows
        self.entries = self.raft.log
        self.applying = Applying(self)
        self.bulk = BulkAppends()
        self.checks.restart()
        self.reads.drop()
        self.proposals.give_up(head.base_index)
        self.on_rows_replaced()
        self.members.adopt(head.members)
        self.on_members_changed()
        return True

    # Hooks for the kinds of replicas

    def execute(self, index: int, term: int, payload: bytes, replies: list[Any] | None) -> bool:
        """Apply a COMMANDS entry, or resume one; return whether that is done."""
        self.state_machine.apply(self.rows, index, term, payload, replies)
        return True

    def resolve(self, proposal: Proposal, replies: list[Any]) -> None:
        """Hand the replies of an applied entry to its waiters."""
        proposal.resolve(replies)

    def on_applied(self) -> None:
        """Called when a range of entries has been applied."""

    def on_serving_changed(self) -> None:
        """Called when this replica has begun or ceased to answer as leader."""
        self.host.listener.on_lead_changed(self.gid)

    def on_rows_replaced(self) -> None:
        """Called when the rows are those of a snapshot: rebuild the derived state."""

    def check_row(self, key: bytes, row: bytes) -> None:
        """Raise ProtocolError if no replica of the group can have the row of a snapshot.

        `key` begins with the kind, without a generation.
        """

    def check_rows(self, rows: ReplicaRows) -> None:
        """Raise ProtocolError if the rows of a snapshot do not fit each other."""

    # Hooks for the kinds that have a clock

    @property
    def clock_ms(self) -> int:
        """The clock of the state machine."""
        return 0

    @property
    def clock_offset_ms(self) -> int:
        """How far the group's clock is ahead of the wall clocks, 0 if it agrees with them."""
        return 0

    def want_clock(self) -> None:
        """Bring the log's clock forward by an entry."""

    @property
    def group_time(self) -> GroupTime | None:
        """The time of the group as this replica knows it, None for kinds without a clock."""
        return None

    def on_group_time(self, node_id: int, told: GroupTime) -> None:
        """Called when a member's node announces the group's time."""


def _raft_config(host: ReplicaHost, state: GroupState) -> Config:
    return Config(
        gid=state.gid,
        replica_id=state.replica_id,
        conf=state.conf,
        election_ticks=host.options.election_ticks,
        heartbeat_ticks=host.options.heartbeat_ticks,
        append_limit_bytes=limits.APPEND_SIZE_BYTES,
        appends_in_flight=limits.APPENDS_IN_FLIGHT,
        tail_bytes=host.options.log_tail_bytes,
        random=Random(host.random.getrandbits(64)),
        leasing=host.leasing,
    )
