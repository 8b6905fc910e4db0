"""Aliases for the names of earlier releases, so that programs which use them keep working.

`Ready.after` and `RaftReplica.follow_shortly` are two more such aliases.
"""

from eraft.raft.raft_replica import RaftReplica


class RaftGroup(RaftReplica):
    """`RaftReplica` with the names that it had in the first release."""

    persisted = RaftReplica.on_persisted
    applied_to = RaftReplica.on_applied
    unreachable = RaftReplica.on_unreachable
    fetched = RaftReplica.on_fetched
    fetch_failed = RaftReplica.on_fetch_failed
    snapshot_done = RaftReplica.on_snapshot_installed
    snapshot_failed = RaftReplica.on_snapshot_failed
    restored = RaftReplica.restore
    tell_commit = RaftReplica.broadcast_commit
