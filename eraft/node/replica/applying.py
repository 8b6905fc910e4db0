"""Application of committed entries, in order and within the work budget of a turn.

`Replica.apply` calls `advance` in the second half of each turn. Entries whose commands all have
compiled handlers take the fast path, `_apply_fast`. Any other entry goes through `_apply`, and may
take several turns. The leader then hands the replies to the entry's waiters.

An error in an entry quarantines or suspends the replica, or stops the node: see `_fail`.

The rows are `partial` while an entry is applied only in part. `staging` is set while a huge overlay
is written to the store in steps, and no entry may be applied then. `skip_commands` is the setting
by which an operator has the replicas skip a logged command that makes them fail.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, Protocol

from eraft import limits
from eraft._impl import entry_log, frames
from eraft.errors import Diverged, StorageError
from eraft.node.replica import fetching
from eraft.node.replica.divergence import DigestChecks
from eraft.node.replica.group_members import Members
from eraft.node.replica.isolation import CannotApply, Isolation
from eraft.node.replica.proposals import Proposal, Proposals
from eraft.node.replica.replica_host import ReplicaHost
from eraft.node.replica.skipping import Skipping
from eraft.node.turn import LocalReplica
from eraft.raft.kinds import CHECK, COMMANDS, CONF_CHANGE
from eraft.shardkv.shard_state_machine import ShardStateMachine
from eraft.storage import overlay
from eraft.storage.state_machine import StateMachine
from eraft.types import METASERVER_GID

logger = logging.getLogger("eraft.replica")

_HEADER_BYTES = entry_log.ENTRY_HEADER_BYTES


class Executor(LocalReplica, Protocol):
    """The replica, which gives entries their meaning; see `Replica` for the methods."""

    host: ReplicaHost
    entries: entry_log.EntryLog
    proposals: Proposals
    members: Members
    checks: DigestChecks
    isolation: Isolation
    state_machine: StateMachine

    @property
    def leading(self) -> bool: ...
    @property
    def clock_ms(self) -> int: ...
    def execute(self, index: int, term: int, payload: bytes, replies: list[Any] | None) -> bool: ...
    def resolve(self, proposal: Proposal, replies: list[Any]) -> None: ...
    def on_members_changed(self) -> None: ...


class Applying:
    """Applies a replica's entries of every kind. A new snapshot gets a new `Applying`."""

    def __init__(self, replica: Executor) -> None:
        self._replica = replica
        self._turn = replica.host.turn
        self._proposals = replica.proposals
        self._rows = replica.rows
        self._entries = replica.entries
        self._members = replica.members
        self.applied, self.applied_term, _ = replica.rows.applied()
        self.up_to = self.applied
        """The index up to which entries are committed, and may be applied."""
        self.retired = replica.retired
        self.execute_fast_path: (
            Callable[[int, bytes, list[Any] | None, int], tuple[int, int, int, int]] | None
        ) = None
        """See `ShardStateMachine.execute_fast_path`. Other state machines have no fast path."""
        self.look_ahead: Callable[[int, int], int] | None = None
        """See `Lookahead.advance`; only the rows of shardkv are prefetched."""
        self._read_times = replica.rows.store.read_times
        self._replies: list[Any] | None = None
        """The replies so far of an entry that is applied in part."""
        self._long_index = 0
        """The index of the last entry that was reported as taking long."""
        has_commands = isinstance(replica.state_machine, ShardStateMachine)
        setting = replica.host.options.skip_commands if has_commands else ""
        self._skipping = Skipping(setting, replica.gid, self._entries, self.applied)
        self._skips_up_to = self._skipping.last_index
        """The fast path cannot skip commands, so it is used only behind this index."""
        # The setting names an index beyond the log, so the slow path has to check every entry.
        if self._skipping.ahead:
            self._skips_up_to = limits.COUNT_LIMIT

    def is_behind(self) -> bool:
        """Return whether committed entries wait to be applied."""
        return self.up_to > self.applied

    def skipped(self) -> list[tuple[int, int, int]]:
        """See `Skipping.positions`."""
        return self._skipping.positions()

    def answer_next(self) -> None:
        """Apply the last committed entry, if it is the only unapplied one and may have waiters.

        The shell calls this before the second half of a turn, so that the replies need not wait for
        the node's other work.
        """
        rows = self._rows
        if (
            self.execute_fast_path is not None
            and self.up_to == self.applied + 1
            and self._proposals.pending
            and not self.retired
            and not rows.partial
            and rows.staging is None
            and not self._turn.throttled
            and not rows.exceeds(limits.WRITE_BEHIND_ROWS, limits.WRITE_BEHIND_BYTES)
            and not self._read_times.slow
        ):
            self._apply_fast(self.up_to, limits.APPLY_SLICE_BYTES)

    def _apply_fast(self, last: int, limit_bytes: int) -> int:
        """Apply entries up to `last` with compiled handlers; return the size of their payloads.

        While proposals are pending, this applies only one entry, because that may have waiters.
        """
        rows = self._rows
        entries = self._entries
        proposals = self._proposals
        first = self.applied + 1
        if self.execute_fast_path is None or first < entries.first_index:
            return 0
        if first <= self._skips_up_to:
            return 0
        proposal: Proposal | None = None
        replies: list[Any] | None = None
        if proposals.pending or proposals.deposed:
            last = first
            proposal = proposals.take(first, entries.term(first))
            if proposal is not None and proposal.waiters:
                replies = []
        run, _ = entries.slice(first, last, limit_bytes)
        budget = self._turn.apply_budget
        before_bytes = overlay.work_of(rows)
        try:
            index, size_bytes, digest, clock_ms = self.execute_fast_path(
                first, run, replies, budget.left_bytes
            )
        except Exception as error:
            self._fail(error, first, proposal)
            return 0
        # `index` is that of the first entry that is not applied completely.
        if index > first:
            self.applied, self.applied_term = index - 1, entries.term(index - 1)
            rows.set_applied(self.applied, self.applied_term, clock_ms, digest)
            if proposal is not None and replies is not None:
                self._answer(proposal, replies)
        elif proposal is not None:
            self._replies = replies
            proposals.put_back(proposal)
        size_bytes -= (index - first) * _HEADER_BYTES
        budget.left_bytes -= overlay.work_of(rows) - before_bytes + size_bytes
        return size_bytes

    def _answer(self, proposal: Proposal, replies: list[Any]) -> None:
        """Pass the replies of an entry to its waiters."""
        turn = self._turn
        duration_s = turn.now_s - proposal.proposed_s
        turn.timings.commits.add(duration_s)
        # Resolving counts the riding reads among the commands. They are timed as reads, not writes.
        ridden = turn.counts.ridden
        self._replica.resolve(proposal, replies)
        reads = turn.counts.ridden - ridden
        if reads:
            turn.timings.reads.add(duration_s, reads)
        turn.timings.writes.add(duration_s, len(replies) - reads)

    def advance(self) -> None:
        """Apply entries up to the limits of one turn."""
        replica = self._replica
        turn = self._turn
        rows = self._rows
        budget = turn.apply_budget
        slice_bytes = limits.APPLY_SLICE_BYTES
        if rows.exceeds(limits.WRITE_BEHIND_ROWS, limits.WRITE_BEHIND_BYTES):
            # Write the rows before applying, not afterwards. So one turn does not both apply a
            # large value and hand it to the store.
            before_bytes = rows.size_hint + rows.shadows.size_bytes
            replica.host.writing.write(rows)
            if rows.staging is not None:
                return
            budget.left_bytes -= before_bytes - rows.size_hint - rows.shadows.size_bytes
        if turn.throttled and self._may_pause():
            return
        run_bytes = slice_bytes
        last = self.up_to
        times = self._read_times
        # Reads of rows have to wait for the disk. So apply only entries whose rows are prefetched,
        # and stop as soon as one read has `waited` all the same.
        if times.slow:
            times.waited = False
            if self.look_ahead is not None:
                last = self.look_ahead(self.applied, last)
        # This call continues an entry that an earlier turn has applied in part.
        resumes = rows.partial
        while self.applied < last and slice_bytes > 0 and budget.left_bytes > 0:
            if times.waited:
                break  # the next turn prefetches
            if not rows.partial and self.execute_fast_path is not None:
                done_bytes = self._apply_fast(last, min(run_bytes, slice_bytes))
                if self.retired:
                    return
                slice_bytes -= done_bytes
                if done_bytes or budget.spent:
                    continue
            # This entry needs the slow path. From now on, offer the fast path only one entry at a
            # time. Otherwise the following entries would be copied for it again and again.
            run_bytes = 1
            before_bytes = overlay.work_of(rows)
            index = self.applied + 1
            if index <= self._skips_up_to and self._is_ahead_of_skips(index):
                return
            term, kind, payload = self.entry(index)
            slice_bytes -= len(payload)
            if not self._apply(index, term, kind, payload):
                return
            budget.left_bytes -= overlay.work_of(rows) - before_bytes + len(payload)
            if rows.partial:
                break
            self.applied, self.applied_term = index, term
            rows.set_applied(index, term, replica.clock_ms)
            if index == self._skips_up_to:
                self._flush_skips()
            # End the turn's work after an entry of several turns. If the next such entry began in
            # the same turn, there might never be a moment at which the rows can be written.
            if resumes or self._members.removed:
                break
        if self.applied < last:
            turn.touch(replica)

    def _may_pause(self) -> bool:
        """Return whether the disk throttle may pause this replica.

        It never pauses the metaserver, or an entry that is applied in part. Nor does it pause a
        replica before the first entry of the term, without which a new leader cannot serve.
        """
        replica = self._replica
        is_urgent = replica.gid == METASERVER_GID or self.applied_term < replica.raft.term
        return not (is_urgent or self._rows.partial)

    def _apply(self, index: int, term: int, kind: int, payload: bytes) -> bool:
        """Apply an entry, or as much as a turn allows; return False if that retired the replica."""
        replica = self._replica
        proposal = self._proposals.take(index, term)
        replies, self._replies = self._replies, None
        if replies is None and proposal is not None and proposal.waiters:
            replies = []
        try:
            if kind == COMMANDS:
                if index <= self._skips_up_to and not self._rows.partial:
                    payload = self._skipping.payload(index, term, payload)
                self._rows.partial = not replica.execute(index, term, payload, replies)
            elif kind == CHECK:
                self._apply_check(index, payload)
        except Exception as error:
            self._fail(error, index, proposal)
            return False
        if self._rows.partial:
            if self._rows.torn and self._long_index != index:
                # If a command never ends, the following log line is its only trace.
                self._long_index = index
                logger.info("group %d: entry %d is taking long to apply", replica.gid, index)
            self._replies = replies
            if proposal is not None:
                self._proposals.put_back(proposal)
            return True
        if kind == CONF_CHANGE:
            if self._members.apply(index, payload):
                self._rows.set_conf(replica.raft.conf, self._members.addresses)
                replica.on_members_changed()
            if replies is not None:
                replies.append(None)
        if proposal is not None and replies is not None:
            self._answer(proposal, replies)
        return True

    def _apply_check(self, index: int, payload: bytes) -> None:
        """Apply a CHECK entry: note this replica's digest and report it; raises Diverged."""
        replica = self._replica
        host = self._replica.host
        report = replica.checks.apply(index, payload, self._rows.digest)
        leader = self._members.node_of(replica.raft.leader_id)
        if leader and not replica.leading and host.peers[leader].connected:
            host.outbox.send_frame(leader, frames.encode_frame(frames.DIGEST, report.encode()))

    def _is_ahead_of_skips(self, index: int) -> bool:
        """Return whether an entry is beyond the log that the replica started with; if so, suspend.

        This matters only if `skip_commands` names an index beyond the log: see `Skipping`.
        """
        if index > self._skipping.logged_index:
            self._replica.isolation.suspend(self._skipping.ahead)
        return index > self._skipping.logged_index

    def _flush_skips(self) -> None:
        """Make the effect of the skips durable. Otherwise a crash would need the setting again."""
        if self._replica.rows is self._rows and not self.retired:
            is_stored = self._rows.stored_index() >= self._skips_up_to
            then = self._skipping.on_durable if is_stored else self._flush_skips
            self._replica.host.flushing.call_flushed(then)

    def _fail(self, error: Exception, index: int, proposal: Proposal | None) -> None:
        """Quarantine or suspend the replica, unless the error stops the node.

        The error comes from the entry at `index`, or from a later one of the same run.
        """
        if proposal is not None:
            # A replica that retires answers all of its proposals, so this one has to be among them.
            self._proposals.put_back(proposal)
        replica = self._replica
        state_machine = self._replica.state_machine
        if isinstance(state_machine, ShardStateMachine) and not isinstance(error, StorageError):
            index = max(index, state_machine.index)
            term, _, payload = self.entry(index)
            self._skipping.report(index, term, payload, state_machine.failed_at)
        term = self.entry(index)[0]
        if isinstance(error, Diverged):
            replica.isolation.quarantine(str(error), index, term)
            return
        if isinstance(error, CannotApply):
            replica.isolation.suspend(f"entry {index} cannot be applied: {error}")
            return
        # A leader that fails at an entry of its own making stops the node, as do errors of the disk
        # and of memory. Any other error suspends only this replica.
        is_own_entry = replica.leading and term == replica.raft.term
        if is_own_entry or isinstance(error, (StorageError, MemoryError)):
            raise error
        logger.error("group %d: cannot apply entry %d", replica.gid, index, exc_info=error)
        why = f"entry {index} cannot be applied: {type(error).__name__}: {error}"
        replica.isolation.suspend(why)

    def entry(self, index: int) -> tuple[int, int, bytes]:
        """Return term, kind and payload of a committed entry that is not applied yet."""
        replica = self._replica
        entries = self._entries
        if index >= entries.first_index:
            return entries.term(index), entries.kind(index), entries.payload(index)
        return fetching.read_entry(replica.host.journal.log, replica.gid, index)
