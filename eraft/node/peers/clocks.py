"""The span of time on which the wall clocks of most nodes agree.

A group's clock decides when keys expire, so a single node with a wrong wall clock must not set it.
`shards/group_clock.py` and `shards/replica_clock.py` steer the group's clock by the span that this
module computes from the wall clocks in the nodes' announcements.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TypeAlias

from eraft._shared import base_classes
from eraft.node.peers.known import Peers

Span: TypeAlias = tuple[int, int]
"""The earliest and the latest time that it can be, in ms."""

UNBOUNDED_MS = base_classes.UNBOUNDED_MS
"""The second time of a span that is open at the end."""
UNKNOWN: Span = (0, UNBOUNDED_MS)
"""The span without bounds. It never corrects a clock."""


def agreed(clocks: Sequence[int], count: int) -> Span:
    """Return the span on which a majority of `count` nodes agrees.

    `clocks` has the wall clocks of those nodes whose time is known. Most nodes have reached the
    start of the span, and most have not passed its end. So a minority cannot decide, whether its
    clocks are wrong or unknown.
    """
    known = sorted(clocks)
    # Both bounds are medians of all `count` clocks. An unknown clock counts as the earliest for the
    # start of the span, and as the latest for its end.
    first = (count - 1) // 2 - (count - len(known))
    last = count // 2
    earliest_ms = known[first] if first >= 0 else 0
    latest_ms = known[last] if last < len(known) else UNBOUNDED_MS
    return earliest_ms, latest_ms


def agreed_by(
    node_ids: Collection[int], peers: Peers, own_id: int, own_ms: int, now_s: float
) -> Span:
    """Return the span by the wall clocks of these nodes; `own_ms` is this node's clock."""
    clocks = []
    for node_id in node_ids:
        peer = peers.get(node_id)
        if node_id == own_id:
            clocks.append(own_ms)
        elif peer is not None and peer.wall_ms:
            # The peer's clock has run on since its announcement.
            clocks.append(peer.wall_ms + int((now_s - peer.heard_s) * 1000))
    return agreed(clocks, len(node_ids))
