"""The index of a replica's keys has to know exactly its rows, as far as it is filled."""

from __future__ import annotations

from eraft._impl import row_codec as codec
from eraft.node.replica.replica import Replica
from eraft.node.shards.shard_replica import ShardReplica
from eraft.storage import rows as layout
from eraft.types import BUCKETS
from tests.sim.check_state import Violation


def check_keys(node_id: int, replica: Replica) -> None:
    """Compare the index with the rows: the expiry time of each key, and their number."""
    if not isinstance(replica, ShardReplica):
        return
    rows, index = replica.rows, replica.rows.key_index
    start, end = layout.kind_range(rows.generation, layout.DATA)
    found = {key: codec.decode_row(row)[1] for key, row in rows.scan(start, index.cursor or end)}
    known = {key: index.expiry_ms(key) for key in found}
    count = index.count(b"\1" * BUCKETS, 0)
    if known != found or count != len(found):
        differing = sorted(set(known.items()) ^ set(found.items()))[:4]
        raise Violation(
            f"index of keys: group {replica.gid} on node {node_id} has {len(found)} keys, "
            f"its index {count}: {differing}"
        )
