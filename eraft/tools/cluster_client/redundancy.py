"""The check for replicas that stay behind, and for nodes that stay cut off from each other.

Under load, some replica always lacks the last entries, so a single status report cannot tell.
`settled` compares several reports.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from eraft.diagnosis import from_status
from eraft.diagnosis.from_status import Status
from eraft.tools.cluster_client.elections import through_elections

PATIENCE_S = 3.0
"""How long the nodes are asked again. They may be connecting, electing, or a moment behind."""
LAG_S = 1.0
"""A replica is behind if it has not applied what was committed this long before."""


def settled(gather: Callable[[], Status]) -> Status:
    """Return a report in which each node has `behind` (gids) and `cut_from` (node ids).

    While a node lags or a group may be electing, `gather` is called again, for up to PATIENCE_S.
    If any of these lists is not empty, the report's `served` is False.
    """
    history: list[tuple[float, Status]] = []

    def look() -> Status:
        asked_s = time.monotonic()
        report = gather()
        old = [it for answered_s, it in history if asked_s - answered_s >= LAG_S]
        history.append((time.monotonic(), report))
        # Compare with the newest report that is at least LAG_S old, or else with the first one.
        is_sound = from_status.mark_lagging(report, old[-1] if old else history[0][1])
        return report | {"served": report["served"] and is_sound}

    first = look()  # fails at once if no node answers
    return first if _is_settled(first) else through_elections(look, _is_settled, PATIENCE_S)


def _is_settled(report: Status) -> bool:
    lags = any(node["behind"] or node["cut_from"] for node in report["nodes"])
    return not (lags or any(map(_is_electing, report["groups"])))


def _is_electing(group: Status) -> bool:
    """Return whether a group may be between two leaders, as after each transfer."""
    return not group["serving"] and 2 * len(group["replicas"]) > len(group["members"])
