"""Checks of standalone mode: clients see neither the cluster nor tags, and each key has a tag."""

from __future__ import annotations

import re

from eraft import databases
from eraft._impl import row_codec as codec
from eraft.node.replica.replica import Replica
from eraft.storage import rows as layout
from tests.sim.check_state import Violation

_OF_CLUSTERS = re.compile(rb"^-(MOVED|TRYAGAIN|CROSSSLOT) .*|\{db\d+\}.*", re.MULTILINE)


def check_output(node_id: int, data: bytes) -> None:
    """Check the bytes that a node sends to a client."""
    found = _OF_CLUSTERS.search(data)
    if found:
        raise Violation(f"standalone: node {node_id} tells a client {found[0]!r}")


def check_tags(node_id: int, replica: Replica) -> None:
    """Check that each key of a data group has a tag, and is in the bucket of that."""
    rows = replica.rows
    head_bytes = len(codec.data_key(rows.data_prefix, b""))
    for row_key, _ in rows.scan(*layout.kind_range(rows.generation, layout.DATA)):
        key = row_key[head_bytes:]
        if databases.split_key(key) is None or codec.data_key(rows.data_prefix, key) != row_key:
            raise Violation(f"tags: group {replica.gid} on node {node_id} has {row_key!r}")
