"""The offsets of the groups' clocks from the wall clocks.

Expiry times in files are by the wall clocks, but a group expires keys by its own clock, which may
be off. So restores and imports add the offset to each expiry time that they load.
"""

from __future__ import annotations

from eraft.tools.cluster_client import redundancy, status_report
from eraft.tools.cluster_client.nodes import Nodes
from eraft.types import BUCKETS


def by_bucket(nodes: Nodes) -> list[int]:
    """Return by how many ms each bucket's clock is ahead of the wall clocks, [] if none is off."""
    # Followers know the offset too, but after a start only once their group has had a leader.
    report = redundancy.settled(lambda: status_report.gather(nodes.addresses))
    by_group = {group["gid"]: group["clock_offset_ms"] or 0 for group in report["groups"]}
    if not any(by_group.values()):
        return []
    offsets_ms = [0] * BUCKETS
    for first, last, gid in nodes.ask("STATUS", "TABLE")["buckets"]:
        offsets_ms[first : last + 1] = [by_group.get(gid, 0)] * (last - first + 1)
    return offsets_ms
