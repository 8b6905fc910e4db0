"""Application of committed entries, in order and within the work budget of a turn."""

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
from eraft.node.replica.isolation import Isolation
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
    """Applies a replica's entries, those of every kind, to one generation of its rows."""

    def __init__(self, replica: Executor) -> None:
        self._replica = replica
        self._turn, self._proposals = replica.host.turn, replica.proposals
        self._rows, self._entries = replica.rows, replica.entries
        self._members = replica.members
        self.applied, self.applied_term, _ = replica.rows.applied()
        self.up_to = self.applied
        self.retired = replica.retired
        self.execute_fast_path: (
            Callable[[int, bytes, list[Any] | None, int], tuple[int, int, int, int]] | None
        ) = None
        """See `ShardStateMachine`; other state machines have none."""
        self.look_ahead: Callable[[int, int], int] | None = None
        """See `Lookahead.advance`; only the rows of shardkv are prefetched."""
        self._read_times = replica.rows.store.read_times
        self._replies: list[Any] | None = None
        """The replies so far of an entry that is applied in part."""
        self._long_index = 0
        """The last entry with a command of several turns."""
        has_commands = isinstance(replica.state_machine, ShardStateMachine)
        setting = replica.host.options.skip_commands if has_commands else ""
        self._skipping = Skipping(setting, replica.gid, self._entries, self.applied)
        self._skips_up_to = self._skipping.last_index
        """The fast path executes entries as they are logged, so it begins behind this index."""
        if self._skipping.ahead:
            self._skips_up_to = limits.COUNT_LIMIT

    def is_behind(self) -> bool:
        """Return whether committed entries wait to be applied."""
        return self.up_to > self.applied

    def skipped(self) -> list[tuple[int, int, int]]:
        """See `Skipping.positions`."""
        return self._skipping.positions()

    def answer_next(self) -> None:
        """Apply the newest entry, if it is the next one and has a waiter.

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
        """Apply entries up to `last` that have compiled handlers; only one if it may have waiters.

        Return the size of their payloads.
        """
        rows, entries, proposals = self._rows, self._entries, self._proposals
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
        budget, before_bytes = self._turn.apply_budget, overlay.work_of(rows)
        try:
            index, size_bytes, digest, clock_ms = self.execute_fast_path(
                first, run, replies, budget.left_bytes
            )
        except Exception as error:
            self._fail(error, first, proposal)
            return 0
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
        ridden = turn.counts.ridden
        self._replica.resolve(proposal, replies)
        reads = turn.counts.ridden - ridden
        if reads:
            turn.timings.reads.add(duration_s, reads)
        turn.timings.writes.add(duration_s, len(replies) - reads)

    def advance(self) -> None:
        """Apply entries up to the limits of one turn."""
        replica, turn, rows = self._replica, self._turn, self._rows
        budget, slice_bytes = turn.apply_budget, limits.APPLY_SLICE_BYTES
        if rows.exceeds(limits.WRITE_BEHIND_ROWS, limits.WRITE_BEHIND_BYTES):
            # Only now: a turn either applies a large value or hands it to the store.
            before_bytes = rows.size_hint + rows.shadows.size_bytes
            replica.host.writing.write(rows)
            if rows.staging is not None:
                return
            budget.left_bytes -= before_bytes - rows.size_hint - rows.shadows.size_bytes
        if turn.throttled and self._may_pause():
            return
        run_bytes = slice_bytes
        last, times = self.up_to, self._read_times
        if times.slow:
            times.waited = False
            if self.look_ahead is not None:
                last = self.look_ahead(self.applied, last)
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
            run_bytes = 1  # one at a time: otherwise those that follow are copied again and again
            before_bytes, index = overlay.work_of(rows), self.applied + 1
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
            # If long entries followed each other within turns, the rows could never be written.
            if resumes or self._members.removed:
                break
        if self.applied < last:
            turn.touch(replica)

    def _may_pause(self) -> bool:
        """Return whether the throttle holds. A new leader serves only after its first entry."""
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
                self._long_index = index  # the only trace of a command that never ends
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
        replica, host = self._replica, self._replica.host
        report = replica.checks.apply(index, payload, self._rows.digest)
        leader = self._members.node_of(replica.raft.leader_id)
        if leader and not replica.leading and host.peers[leader].connected:
            host.outbox.send_frame(leader, frames.encode_frame(frames.DIGEST, report.encode()))

    def _is_ahead_of_skips(self, index: int) -> bool:
        """Suspend the replica at its first new entry, if the setting names one of those."""
        if index > self._skipping.logged_index:
            self._replica.isolation.suspend(self._skipping.ahead)
        return index > self._skipping.logged_index

    def _flush_skips(self) -> None:
        """Flush the entries with skipped commands, or a crash would need the setting again."""
        if self._replica.rows is self._rows and not self.retired:
            is_stored = self._rows.stored_index() >= self._skips_up_to
            then = self._skipping.on_durable if is_stored else self._flush_skips
            self._replica.host.flushing.call_flushed(then)

    def _fail(self, error: Exception, index: int, proposal: Proposal | None) -> None:
        """Quarantine or suspend the replica, unless the error stops the node.

        The error comes from the entry at `index`, or from a later one of the same run.
        """
        if proposal is not None:
            self._proposals.put_back(proposal)  # a replica that retires answers those that it has
        replica, state_machine = self._replica, self._replica.state_machine
        if isinstance(state_machine, ShardStateMachine) and not isinstance(error, StorageError):
            index = max(index, state_machine.index)
            term, _, payload = self.entry(index)
            self._skipping.report(index, term, payload, state_machine.failed_at)
        term = self.entry(index)[0]
        if isinstance(error, Diverged):
            replica.isolation.quarantine(str(error), index, term)
            return
        is_own_entry = replica.leading and term == replica.raft.term
        if is_own_entry or isinstance(error, (StorageError, MemoryError)):
            raise error
        logger.error("group %d: cannot apply entry %d", replica.gid, index, exc_info=error)
        why = f"entry {index} cannot be applied: {type(error).__name__}: {error}"
        replica.isolation.suspend(why)

    def entry(self, index: int) -> tuple[int, int, bytes]:
        """Return term, kind and payload of a committed entry that is not applied yet."""
        replica, entries = self._replica, self._entries
        if index >= entries.first_index:
            return entries.term(index), entries.kind(index), entries.payload(index)
        return fetching.read_entry(replica.host.journal.log, replica.gid, index)
