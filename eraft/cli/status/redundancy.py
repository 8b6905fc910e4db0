"""The part of `eraft status` about nodes that run, but that the others cannot rely on."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from eraft.cli.elections import through_elections
from eraft.diagnosis import from_status
from eraft.diagnosis.advice import listed
from eraft.diagnosis.from_status import Status

PATIENCE_S = 3.0
"""For which the nodes are asked again: they may be connecting, electing, or a moment behind."""
LAG_S = 1.0
"""A replica is not behind if it has applied what was committed so long before."""


class _Look(NamedTuple):
    report: Status
    is_settled: bool


def settled(gather: Callable[[], Status]) -> Status:
    """Return a report whose nodes have `behind` (gids) and `cut_from` (node ids).

    With either of them it does not count as `served`. Under load some replica always lacks the
    last entries, so a single report cannot tell.
    """
    history: list[tuple[float, Status]] = []

    def look() -> _Look:
        asked_s, report = time.monotonic(), gather()
        old = [it for answered_s, it in history if asked_s - answered_s >= LAG_S]
        history.append((time.monotonic(), report))
        is_sound = mark(report, old[-1] if old else history[0][1])
        is_settled = is_sound and not any(map(_is_electing, report["groups"]))
        return _Look(report | {"served": report["served"] and is_sound}, is_settled)

    first = look()  # fails at once if no node answers
    if first.is_settled:
        return first.report
    return through_elections(look, lambda it: it.is_settled, PATIENCE_S).report


def _is_electing(group: Status) -> bool:
    """Return whether a group may be between two leaders, as after each transfer."""
    return not group["serving"] and 2 * len(group["replicas"]) > len(group["members"])


def mark(report: Status, earlier: Status) -> bool:
    """Mark the nodes that lack connections, or what an earlier report shows as committed.

    Return whether there are none.
    """
    others = ("error", "quarantined", "formatted_again", "removed", "inactive")
    running = {it["node_id"]: it for it in report["nodes"] if not any(map(it.get, others))}
    commits = {it["gid"]: it["commit"] for it in earlier["groups"] if it["leader"] is not None}
    for node in report["nodes"]:
        node["behind"], node["cut_from"] = [], []
    for node in running.values():
        unconnected = {it["node_id"] for it in node.get("unconnected", ())}
        node["cut_from"] = sorted(unconnected & {*running})
    for group in report["groups"]:
        for replica in group["replicas"]:
            votes = replica["replica_id"] in (group["voters"] or ())
            lags = replica["applied"] < commits.get(group["gid"], 0)
            if votes and lags and replica["node_id"] in running and not replica.get("quarantined"):
                running[replica["node_id"]]["behind"].append(group["gid"])
    return not any(node["behind"] or node["cut_from"] for node in running.values())


def alarms(node: Status) -> Iterator[str]:
    """Yield the lines about a marked node."""
    name = f"!! node {node['node_id']}"
    if node.get("behind"):
        yield f"{name} IS BEHIND in {listed('group', node['behind'])}"
        yield "   stop no other node until it has caught up"
    if node.get("cut_from"):
        yield f"{name} CANNOT CONNECT to {from_status.named(node['cut_from'])}"
        yield "   look at the network and the firewall of the peer ports; stop no node until then"
