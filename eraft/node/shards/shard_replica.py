"""The replica of a data group that serves Redis commands: its reads, its role and its replies.

`ShardReplica` completes `ShardBase` with the leader's queues, which `proposing.py` turns into
entries. It overrides the hooks of `Replica` to apply an entry over several turns, to serve small
reads in compiled code, and to pass on writes whose bucket has moved away. It also tells a busy
group from a broken one. Requests do not time out while the leader works off its queues (`is_busy`),
while a long command delays them (`has_long_work`), or while followers answer but their disks are
slow (`_is_overloaded`).

The *log's clock* is the time of the last applied entry, by which keys expire. A command's deadline
is `Turn.answer_s` after its arrival, so the statistics compute its wait from that deadline.
"""

from __future__ import annotations

from typing import Any

from eraft import databases, features, limits
from eraft._impl import apply, connection_input, hashing, resp
from eraft.node.admission.full_disks import writes_in
from eraft.node.replica.proposals import CLUSTER_DOWN, NEVER, NOT_APPLIED, Proposal
from eraft.node.replica.read_request import Read
from eraft.node.replica.replica_host import StoredReplica
from eraft.node.session import slow_commands
from eraft.node.session.reply_queue import session_of
from eraft.node.shards.bucket_loads import Loads
from eraft.node.shards.proposing import Proposing
from eraft.node.shards.shard_base import ShardBase, ShardHost
from eraft.node.shards.slow_reads import SlowReads
from eraft.raft.kinds import READ_INDEX
from eraft.raft.quorum import VoteResult, vote_result
from eraft.shardkv import idempotency, replay, transactions
from eraft.shardkv.changed_keys import EVERYTHING
from eraft.shardkv.shard_state_machine import NotOwned
from eraft.types import Message


class ShardReplica(ShardBase):
    """Answers clients of its group; `proposing` makes entries of their writes."""

    def __init__(self, host: ShardHost, stored: StoredReplica) -> None:
        super().__init__(host, stored)
        self.proposer = self.proposing = Proposing(self, self._clock)
        self.expensive = self.proposing.expensive
        self.scripts = self.proposing.scripts
        self.sizes = self.proposing.sizes
        self.sized = self.sizes.by_bucket
        """The databases that have a size. Compiled code looks here for each batch."""
        self.confirmed_s = -NEVER
        """When the last answered entry of this replica was proposed. Its commit proves that no
        other replica had become the leader by then."""
        # The last version of the group's buckets that `on_applied` has seen, and the applied index
        # at the last tick.
        self._ownership = self._applied_at_tick = -1
        self._overloaded_until_s = -NEVER
        """Until this time no request is late, because `_is_overloaded` has been true lately."""
        self.progress_s = -NEVER
        """When the leader was last seen to work off its queues."""
        self._progress = (0, 0, 0)
        """At the last tick: the applied index, and the counts of deferred reads and script runs."""
        self.wake_at = NEVER
        """The applied index at which a move can resume."""
        self.loads = Loads(self.turn.now_s)
        self._slow_reads = SlowReads(self.turn)

    def tick(self) -> None:
        self._slow_reads.tick()
        # The sweeper deletes the expiry index entries of buckets that have moved away.
        self.state_machine.sweeper.advance()
        # The parser asks the batch which values may be large. A command that would return or copy
        # such a value is too much work for the fast path.
        self.batch.large_rows = self.rows.large_rows
        self.batch.may_be_paged = self.expensive.may_be_paged
        # These two formats of the store are used only once no node can go back to an older release.
        self.rows.late_expiries = self.host.table.protocol >= features.LATE_EXPIRY_INDEX
        self.rows.may_stage = self.host.table.protocol >= features.STAGED_ROWS
        self.sizes.tick()
        if self.serving:
            self._clock.on_leader_tick()
            self._find_replayed()  # a restore may have brought a checkpoint as an ordinary key
            self.proposing.maintain()
            self.scripts.end_prefetches()
            self._probe_disk()
            if self._is_overloaded():
                self._overloaded_until_s = self.turn.now_s + self.turn.answer_s
            self._note_progress()
        super().tick()

    def may_refuse(self, bucket: int) -> bool:
        """Return whether an import, full disks or a full database refuse some writes there."""
        if self.refusal is not None or bucket in self.state_machine.replayed:
            return True
        return bucket in self.sized and self.sized[bucket].may_refuse

    def refused_urgency(self, bucket: int) -> int:
        """Return the highest urgency of the writes to a bucket that are refused, 0 for none."""
        by_size = self.sized[bucket].refused_urgency if bucket in self.sized else 0
        return max(by_size, self.refusal.urgency if self.refusal else 0)

    def refusal_of(self, args: list[bytes]) -> resp.ReplyError | None:
        """Return the error if there is no room for a command for the log, otherwise None."""
        refusal = self.expensive.refusal_of(args)
        if refusal is None and self.sized:
            refusal = self.sizes.refusal_of(args)
        return None if refusal is None or self._has_executed(args) else refusal

    def refusal_of_relayed(self, bucket: int, args: list[bytes]) -> resp.ReplyError | None:
        """Return the same for a client in standalone mode, which an import keeps out too.

        The importer itself sends ERAFT.STORED, so its commands are not relayed.
        """
        is_replayed = bucket in self.state_machine.replayed
        if is_replayed and any(replay.refuses(write) for _, write in writes_in(args)):
            return None if self._has_executed(args) else replay.UNDER_WAY
        return self.refusal_of(args)

    def _find_replayed(self) -> None:
        if self.serving and self.host.table.mode == databases.STANDALONE:
            self.state_machine.find_replayed()

    def _has_executed(self, request: list[bytes]) -> bool:
        """Return whether a request is an `_ONCE` whose token the group knows.

        Such a request has already taken effect, but a refusal would tell its client the opposite.
        """
        if request[0] != idempotency.ONCE:
            return False
        _, key, token, *_ = request
        name = idempotency.name_of(hashing.bucket_of(key), token)
        return self.state_machine.tokens.find(name, self.clock_ms) is not None

    def _note_progress(self) -> None:
        """Note the time if the leader has applied entries, served reads or run scripts."""
        before = self._progress
        reads = self.reads
        self._progress = self.applied, reads.deferred.served, self.scripts.runs
        has_queues = self.batching or self.proposals or reads.deferred
        # Reads go on even while the disks of the followers hang. So progress counts only if the
        # oldest proposal has not waited for too long.
        if has_queues and self._progress != before and self._oldest_wait_s < limits.OVERLOAD_S:
            self.progress_s = self.turn.now_s

    @property
    def is_busy(self) -> bool:
        """Whether the leader works off its queues. No command is late then: its turn will come."""
        return self.serving and self.turn.now_s < self.progress_s + self.turn.answer_s

    @property
    def _oldest_wait_s(self) -> float:
        pending = self.proposals.pending
        return self.turn.now_s - pending[0].proposed_s if pending else 0.0

    def _is_overloaded(self) -> bool:
        """Return whether an entry is late although a majority has answered since it was proposed.

        In that case, disks or stores are merely busy, and the entry's outcome will soon be known.
        """
        raft = self.raft
        waited_s = self._oldest_wait_s
        # A peer is `active` if it has answered since the last check for a quorum. So if the entry
        # is older than an election timeout, that answer has come after the proposal.
        if not (raft.config.election_ticks + 1) * limits.TICK_S < waited_s < limits.OVERLOAD_S:
            return False
        heard = {it.replica_id: it.active for it in raft.status().peers} | {raft.replica_id: True}
        return vote_result(raft.conf.voters, heard, raft.conf.outgoing) is VoteResult.WON

    @property
    def has_long_work(self) -> bool:
        """Whether a long command or a staged write delays all others, or has just done so."""
        return self.turn.now_s < self._extended_until_s

    @property
    def has_extended_deadlines(self) -> bool:
        return self.has_long_work or self.turn.now_s < self._overloaded_until_s

    def _probe_disk(self) -> None:
        """Log an empty entry while a committed one waits for rows that the disk is slow to read.

        The node notices a hanging disk by a sync that does not finish, so the log must not be idle.
        No entry is needed while a sync is under way, and none is logged while the disks are full.
        """
        is_stuck = self._applied_at_tick == self.applied < self.raft.commit
        self._applied_at_tick = self.applied
        if is_stuck and self.read_times.slow and not (self.host.journal.busy_s or self.refusal):
            self.want_clock()

    def expire(self) -> None:
        if self.is_busy:
            # Only a read that waits for a prefetch can be late now, because the prefetch may hang.
            self.reads.expire_parked(self.turn.now_s - limits.OVERLOAD_S)
            return
        self.proposing.expire(CLUSTER_DOWN)
        if self.proposals.deposed and self.host.options.patience_s:
            self.proposals.refuse_before(self.applying.applied_term)
        super().expire()

    # Reads

    def serve_reads(self, reads: list[Read]) -> None:
        """Serve the small reads in one compiled call, and the others as any replica does."""
        others = self._serve_small(reads)
        self._count_reads(reads, others)
        if others:
            super().serve_reads(others)

    def serve_at_once(self, read: Read) -> bool:
        reads = [read]
        if others := self._serve_small(reads):
            return False
        self._count_reads(reads, others)
        return True

    def _serve_small(self, reads: list[Read]) -> list[Read]:
        """Serve the reads that are little work and wait for nothing; return the others."""
        if not self.serving:
            return reads
        state_machine = self.state_machine
        turn = self.turn
        return connection_input.serve(
            reads,
            self.applying.applied,
            self.ownership.version,
            self.rows,
            state_machine.clock_ms,
            self._clock.read(turn.now_s),
            turn.read_budget,
        )

    def _count_reads(self, reads: list[Read], others: list[Read]) -> None:
        """Count reads in the statistics; `others` are those of them that are not small."""
        turn = self.turn
        count = len(reads)
        waited_s = turn.now_s + turn.answer_s - reads[0].deadline_s if reads else 0
        if waited_s >= turn.slow_s:
            self._slow_reads.note(reads)
        self.loads.on_reads(reads, turn.now_s)
        if self.host.table.mode == databases.STANDALONE:
            # `front_reads` counts the reads that clients of this node have sent straight to its
            # replica, past the relay. Those are the `PendingRead`s, which all small reads are.
            for read in others:
                # mypy believes that no `Read` is a `PendingRead`, but `FastPathReads` is both.
                if not isinstance(read, connection_input.PendingRead):  # type: ignore[unreachable]
                    count -= 1
            turn.timings.front_reads.add(waited_s, count)

    def read_behind_clock(self, read: Any) -> None:
        if self.leading:
            read.client.wait_for_reads()
            super().read_behind_clock(read)
        else:
            raft = self.raft
            # Only the leader can advance the log's clock. A READ_INDEX without a context asks it to
            # do so: see `step`.
            self.send(Message(READ_INDEX, self.gid, raft.replica_id, raft.leader_id, raft.term))
            read.reroute()

    def step(self, message: Message) -> None:
        if self.serving and message.term > self.raft.term:
            self.host.listener.on_challenged(self.gid)
        if message.kind == READ_INDEX and not message.context:
            if self.serving:
                self.want_clock()
                self.turn.touch(self)
        else:
            super().step(message)

    # Roles and ownership

    def on_serving_changed(self) -> None:
        self._clock.on_serving_changed()
        if self.serving:
            self.loads = Loads(self.turn.now_s)
            self._find_replayed()
        else:
            self.host.listener.on_deposed(self.gid)
            self.proposing.refuse_batch(NOT_APPLIED)
            self.expensive.refuse(NOT_APPLIED)
            self.scripts.route_again()
        self.host.listener.on_ownership_changed(self.gid)

    @property
    def has_outdated_writes(self) -> bool:
        """Whether writes that came before the last change of buckets are not all applied."""
        return self.proposing.has_outdated

    def on_applied(self) -> None:
        if self.rows.events:
            self.ring.collect(self.applied, self.turn.now_s)
        if self.state_machine.replayed or self.ownership.version != self._ownership:
            self._find_replayed()
        if self.ownership.version != self._ownership:
            self._ownership = self.ownership.version
            self.proposing.on_ownership_changed()
            self.host.listener.on_ownership_changed(self.gid)
            # `changed` lists the changed keys for CLIENT TRACKING, and is None if nobody tracks
            # any.
            if self.rows.changed is not None:  # keys may change in another group from now on
                self.rows.changed.append(EVERYTHING)
        if self.rows.changed:
            self.on_keys_changed()
        self.proposing.on_applied()
        tickets = self.state_machine.tickets
        if tickets.filled or tickets.returned:
            self.host.listener.on_tickets_changed(self.gid)
        if self.applying.applied >= self.wake_at:
            self.wake_at = NEVER
            self.host.listener.on_move_due()

    def execute(self, index: int, term: int, payload: bytes, replies: list[Any] | None) -> bool:
        """Apply an entry as every replica does, but in several turns if it is much work."""
        state_machine = self.state_machine
        if not self.rows.partial:
            state_machine.begin(index, payload)
        return state_machine.execute(replies, self.turn.apply_budget.left_bytes)

    def resolve(self, proposal: Proposal, replies: list[Any]) -> None:
        self.confirmed_s = proposal.proposed_s
        commit_s = self.proposing.commit_s = self.turn.now_s - proposal.proposed_s
        if commit_s >= self.turn.slow_s:
            self._note_slow_writes(proposal, commit_s)
        if self.scripts.timed:
            self.scripts.on_answered()
        if self.rows.changed:
            self.on_keys_changed()
        # A command whose bucket has moved away has the reply `NotOwned`. Usually the entry has
        # none.
        if self.state_machine.not_owned is None:
            proposal.resolve(replies)
            return
        start = 0
        for waiter in proposal.waiters:
            end = start + waiter.count
            if NotOwned in map(type, replies[start:end]):
                self.host.listener.on_rejected(waiter, replies[start:end])
            else:
                waiter.resolve(replies, start)
            start = end

    def _note_slow_writes(self, proposal: Proposal, duration_s: float) -> None:
        index = proposal.index
        entries = self.entries
        waiters = proposal.waiters
        if index < entries.first_index or not any(map(session_of, waiters)):
            return  # it may be a change of members: no client waits for that
        commands = transactions.split(entries.payload(index)[apply.COMMANDS_OFFSET :])
        # The entry has only the writes of these scripts. `on_answered` notes their own commands.
        scripts = self.scripts.timed
        writes = (it for it in slow_commands.by_waiter(waiters, commands) if it[0] not in scripts)
        slow_commands.note_all(self.turn, duration_s, writes)
