"""The time, as far as the wall clocks of most nodes agree on it."""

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
"""The span without bounds: a clock that is steered by it just runs."""


def agreed(clocks: Sequence[int], count: int) -> Span:
    """Return the span that a majority of `count` nodes gives; only `clocks` are known of them.

    Most nodes have reached the first time, and most have not passed the second
    one. So no minority decides, whether its clocks are wrong or not known.
    """
    known = sorted(clocks)
    first = (count - 1) // 2 - (count - len(known))
    last = count // 2
    return known[first] if first >= 0 else 0, known[last] if last < len(known) else UNBOUNDED_MS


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
            clocks.append(peer.wall_ms + int((now_s - peer.heard_s) * 1000))
    return agreed(clocks, len(node_ids))
