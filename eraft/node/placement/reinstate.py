"""Reinstatement of metaserver replicas that were quarantined only because of the first format."""

from __future__ import annotations

from dataclasses import replace

from eraft._impl import entry_log
from eraft.metaserver import replay
from eraft.metaserver.replay import Digest
from eraft.metaserver.table import ConfigTable
from eraft.node.replica.divergence import Check, Verdict, own_digest
from eraft.raft.kinds import CHECK, CONF_CHANGE
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows
from eraft.types import GroupState


def reinstated(
    old: GroupState,
    entries: entry_log.EntryLog,
    initial_table: ConfigTable,
    old_rows: ReplicaRows,
    rows: ReplicaRows,
) -> GroupState | None:
    """Fill empty rows with the correct state of a quarantined replica; return its new state.

    Return None if the quarantine has another reason than `metaserver.replay` knows. The replica
    resumes with all of its log, which is `entries`, and with its vote, as after any restart.
    """
    applied = old_rows.applied()[0]
    last_index = min(max(old.hard_state.commit, applied), entries.last_index)
    for index in range(applied + 1, last_index + 1):
        if entries.kind(index) == CONF_CHANGE:  # the old rows have the members before it
            last_index = index - 1
            break
    if entries.base_index:  # the state begins with the old rows, which the log cannot check
        _copy(old_rows, rows)
    own = own_digest(old.quarantined)
    if last_index <= applied or not replay.rebuild(
        rows, initial_table, entries, last_index, own and Digest(*own), _agreed(entries, last_index)
    ):
        return None
    conf, members = old.conf, old.members
    changed = old_rows.conf()
    if changed is not None:
        conf, members = changed
        rows.set_conf(conf, members)
    return replace(
        old,
        generation=rows.generation,
        conf=conf,
        members=members,
        base_index=entries.base_index,
        base_term=entries.base_term,
        quarantined="",
    )


def _copy(old_rows: ReplicaRows, rows: ReplicaRows) -> None:
    """Copy all rows of a replica to an empty generation."""
    prefix = rows.generation.to_bytes(layout.GENERATION_BYTES, "big")
    for key, row in old_rows.scan(*layout.generation_range(old_rows.generation)):
        rows.rows[prefix + key[layout.GENERATION_BYTES :]] = row
    rows.digest = old_rows.digest


def _agreed(entries: entry_log.EntryLog, last_index: int) -> dict[int, int]:
    """Return the digests that a majority had, by index."""
    checks = [
        Check.decode(entries.payload(index))
        for index in range(entries.first_index, last_index + 1)
        if entries.kind(index) == CHECK
    ]
    return {check.index: check.digest for check in checks if check.verdict is Verdict.AGREED}
