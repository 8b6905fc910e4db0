"""The rank of a write on a filling disk: by its job library, or else by its commands."""

from __future__ import annotations

from eraft import databases
from eraft.jobs import libraries
from eraft.node.replica.disk_space import Role
from eraft.shardkv.write_ranking import rank_of, writes_in
from eraft.shardkv.write_ranks import Rank


def rank_and_role(args: list[bytes]) -> tuple[Rank, Role]:
    """Return the rank of a command for the log, and its sender."""
    rank, declared = rank_of(args), None
    if rank < Rank.EXCHANGE:  # a request that removes something is never taken for a producer's
        writes = [[it[0], *map(_untagged, it[1:2]), *it[2:]] for _, it in writes_in(args)]
        declared = libraries.rank_of(writes)
    if declared is not None and declared is not Rank.PUSH:
        return max(rank, declared), Role.WORKER
    rank = declared or rank
    return rank, Role.PRODUCER if rank is Rank.PUSH else Role.OTHER


def _untagged(key: bytes) -> bytes:
    return (databases.split_key(key) or (0, key))[1]
