"""Repair of metaserver replicas that were quarantined only because of an old bug.

An early release misread the metaserver's log entries of the first format. Its replicas therefore
diverged, and were quarantined, although their logs were intact (see `metaserver/replay.py`).
`reinstated` replays such a log into fresh rows, and so lets the replica take part again.
`Recovery.reinstate` tries this for each quarantined replica of the metaserver.
"""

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
    """Fill the empty `rows` with the correct state of a quarantined replica; return its new state.

    Return None if `metaserver.replay` cannot prove that the old bug caused the quarantine. The
    replica resumes with its whole log, which is `entries`, and with its vote, as after any restart.
    """
    applied, _, _ = old_rows.applied()
    last_index = min(max(old.hard_state.commit, applied), entries.last_index)
    for index in range(applied + 1, last_index + 1):
        # The replay stops before a membership change, because the members come from the old rows.
        if entries.kind(index) == CONF_CHANGE:
            last_index = index - 1
            break
    # A compacted log cannot rebuild the whole state, so the replay begins with the old rows.
    if entries.base_index:
        _copy(old_rows, rows)
    # The reason for the quarantine may name the entry and the digest at which the replica diverged.
    # The replay has to explain that digest, and to match those of the majority.
    own = own_digest(old.quarantined)
    if last_index <= applied or not replay.rebuild(
        rows, initial_table, entries, last_index, own and Digest(*own), _agreed(entries, last_index)
    ):
        return None
    conf = old.conf
    members = old.members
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
