"""Repeated reports, which tell a node that stays behind or cut off from a passing state."""

from __future__ import annotations

import time
from collections.abc import Callable

from eraft.diagnosis import from_status
from eraft.diagnosis.from_status import Status
from eraft.tools.cluster_client.elections import through_elections

PATIENCE_S = 3.0
"""For which the nodes are asked again: they may be connecting, electing, or a moment behind."""
LAG_S = 1.0
"""A replica is not behind if it has applied what was committed so long before."""


def settled(gather: Callable[[], Status]) -> Status:
    """Return a report whose nodes have `behind` (gids) and `cut_from` (node ids).

    With either of them it does not count as `served`. Under load some replica always lacks the
    last entries, so a single report cannot tell.
    """
    history: list[tuple[float, Status]] = []

    def look() -> Status:
        asked_s, report = time.monotonic(), gather()
        old = [it for answered_s, it in history if asked_s - answered_s >= LAG_S]
        history.append((time.monotonic(), report))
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
