"""Checks of the trees and the garbage in the rows of a replica."""

from __future__ import annotations

from eraft.node.shards.shard_replica import ShardReplica
from eraft.storage import rows as layout
from tests.shardkv.types.trees import check_trees
from tests.sim.check_state import Violation


def check_pages(node_id: int, replica: ShardReplica) -> None:
    """Check the trees of the served buckets, between two entries."""
    rows = _rows_of(replica, layout.DATA, layout.PAGE, layout.GARBAGE)
    try:
        check_trees(rows, replica.state_machine.ownership.served)
    except (AssertionError, KeyError) as error:
        raise Violation(
            f"trees: group {replica.gid} on node {node_id}, as of entry {replica.applied}:"
            f" {error!r}"
        ) from error


def has_garbage(replica: ShardReplica) -> bool:
    """Return whether some pages are still to be swept."""
    return bool(_rows_of(replica, layout.GARBAGE))


def _rows_of(replica: ShardReplica, *kinds: int) -> dict[bytes, bytes]:
    rows = replica.rows
    return {
        key[layout.GENERATION_BYTES :]: row
        for kind in kinds
        for key, row in rows.scan(*layout.kind_range(rows.generation, kind))
    }
