"""Checks of commits: equal on all replicas, on a majority of disks, and as clients were told."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

from eraft.node.replica.replica import Replica
from eraft.raft.kinds import COMMANDS, CONF_CHANGE
from eraft.types import ConfState
from tests.sim.check_state import NOTHING, History, Violation, is_quorum

if TYPE_CHECKING:
    from tests.sim.checks import Checks

VALUE = re.compile(rb"<\d+\.\d+-*>")
"""Matches the values that simulated clients write."""


class CommitChecks:
    """State state_machine safety, commits by a majority, and replies to clients that are true."""

    def __init__(self, checks: Checks) -> None:
        self._checks = checks
        self._values: set[bytes] = set()
        """The values that committed entries write."""
        self._refused: set[bytes] = set()
        """The values that clients were told are not written."""
        self.rejects = False
        """Whether groups reject committed commands because their buckets have moved. Then a refused
        write may be committed, and only the histories show whether it was executed."""

    def acknowledged(self, value: bytes, client: str) -> None:
        """Called when a client is told that a write has taken effect."""
        if value not in self._values:
            raise Violation(
                f"acknowledged: {client} was told that {value!r} is written; it is not committed"
            )

    def refused(self, value: bytes, client: str) -> None:
        """Called when a client is told that a write was not executed."""
        self._refused.add(value)
        if value in self._values and not self.rejects:
            raise Violation(
                f"not executed: {client} was told that {value!r} is not written; it is committed"
            )

    def advanced(
        self, node_id: int, replica: Replica, group: History, first: int, applied: int
    ) -> None:
        """Called when a replica commits entries from `first` on; it had applied `applied`."""
        gid, log, last = replica.gid, replica.raft.log, replica.raft.commit
        disk = self._checks.disks[node_id].get(gid, NOTHING)
        switching = disk.generation != replica.rows.generation
        base_index = log.base_index if switching else disk.base_index
        for index in range(max(first, base_index + 1), last + 1):
            # Applied entries may have left the log in memory; then they are on disk.
            term = log.term(index) if index >= log.base_index else disk.term(index)
            known = group.committed.get(index)
            if known is None:
                self._first_committed(replica, group, index, term)
            elif known[0] != term:
                raise Violation(
                    f"state machine safety: node {node_id} commits entry {index} of group {gid}"
                    f" with term {term}, others with term {known[0]}"
                )
        if last > group.commit:
            seen_commit, group.commit = group.commit, last
            if last > disk.base_index:
                confs = self._confs_of(node_id, replica, applied)
                if not applied:
                    # It may have crashed as leader between this commit and the check of that turn.
                    # Then it starts with an older configuration than the one that has counted.
                    known_at = sorted(it for it in group.confs if it <= seen_commit)
                    confs = (*confs, *(group.confs[it] for it in known_at[-1:]))
                self._on_quorum(replica, last, group.committed[last][0], confs)

    def _first_committed(self, replica: Replica, group: History, index: int, term: int) -> None:
        entry = group.entries.get((index, term))
        if entry is None:
            raise Violation(
                f"committed: entry {index} of term {term} of group {replica.gid} is not durable"
                " anywhere"
            )
        group.committed[index] = (term, replica.raft.term)
        if entry[1] == COMMANDS and replica.gid:
            written = VALUE.findall(entry[2])
            self._values.update(written)
            if not self.rejects and not self._refused.isdisjoint(written):
                raise Violation(
                    f"not executed: a client was told that one of {written} is not written"
                )

    def _confs_of(self, node_id: int, replica: Replica, applied: int) -> Sequence[ConfState]:
        """Return the configurations that may commit entries in this turn.

        These are the one before the turn and one applied in it, unless the newest committed entry
        is that change itself.
        """
        before, after = self._checks.confs(node_id, replica)
        raft, last = replica.raft, replica.applied
        begins = applied < last == raft.commit > raft.log.base_index
        return (before,) if begins and raft.log.kind(last) == CONF_CHANGE else (before, after)

    def _on_quorum(
        self, replica: Replica, index: int, term: int, confs: Sequence[ConfState]
    ) -> None:
        dissolved = self._checks.dissolved(replica.gid)

        def has(replica_id: int) -> bool:
            node_id = replica.members.node_of(replica_id)
            group = self._checks.disks.get(node_id, {}).get(replica.gid)
            if group is None:  # it may have acknowledged the entry, and deleted its state since
                return dissolved or node_id in self._checks.destroyed
            return node_id in self._checks.destroyed or group.has(index, term)

        if not any(is_quorum(conf, has) for conf in confs):
            durable = [member for conf in confs for member in conf.members if has(member)]
            raise Violation(
                f"committed: entry {index} of term {term} of group {replica.gid} counts as"
                f" committed, but is durable only on {sorted(set(durable))} of"
                f" {' or '.join(map(str, confs))}"
            )
