"""The line of counts below the headline, in the console and in `eraft status`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from eraft.types import METASERVER_GID


def summary(is_up: Sequence[bool], leaders: Mapping[int, int | None], *, standalone: bool) -> str:
    """Return how many nodes are up, and how many groups have a leader.

    `is_up` has an item for each node. `leaders` has the id of each group's leading node, or 0 or
    None if the group has no leader.
    """
    groups = [gid for gid in leaders if gid != METASERVER_GID]
    led = [gid for gid in groups if leaders[gid]]
    parts = [
        f"{is_up.count(True)} of {len(is_up)} nodes up",
        f"{len(led)} of {len(groups)} groups led",
        "metaserver led" if leaders.get(METASERVER_GID) else "metaserver not led",
    ]
    if standalone:
        parts.append("standalone mode")
    return ", ".join(parts)
