"""Entries that are no longer in memory, read back from the log on disk.

The Raft core keeps only the tail of the log in memory, and does no I/O. `Replica` calls `fetch`
when the core asks for older entries for a follower that is behind. `applying.py` calls `read_entry`
when this replica itself has yet to apply such an entry.
"""

from __future__ import annotations

import logging

from eraft._impl import entry_log
from eraft.errors import LogCompacted
from eraft.raft import Fetch, RaftReplica
from eraft.storage.write_ahead_log import WriteAheadLog

logger = logging.getLogger("eraft.fetching")


def read_entry(log: WriteAheadLog, gid: int, index: int) -> tuple[int, int, bytes]:
    """Return term, kind and payload of one entry."""
    blob, _ = log.read(gid, index, index, 0)
    found = entry_log.EntryLog(index - 1)
    found.extend(index, blob)
    return found.term(index), found.kind(index), found.payload(index)


def fetch(raft: RaftReplica, log: WriteAheadLog, wanted: Fetch) -> None:
    """Read the entries that the core wants for a follower that is behind."""
    gid = raft.config.gid
    first_index = wanted.first_index
    try:
        prev_term = _term(log, gid, first_index - 1)
        # The entries behind `base_index` are in memory, so the core sends those by itself.
        blob, _ = log.read(gid, first_index, raft.log.base_index, wanted.limit_bytes)
    except LogCompacted as error:
        logger.info("replica %d needs a snapshot: %s", wanted.replica_id, error)
        raft.on_fetch_failed(wanted.replica_id, compacted=True)
        return
    raft.on_fetched(wanted.replica_id, first_index, prev_term, blob)


def _term(log: WriteAheadLog, gid: int, index: int) -> int:
    group = log.groups[gid]
    if index == group.base_index:
        return group.base_term
    term, _, _ = read_entry(log, gid, index)
    return term
