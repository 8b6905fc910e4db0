"""The checks of `/ready` that compare this node with the reports of the others.

In a rolling restart, the next node may be stopped only once the others can rely on this one. So
this node is unready while one of its voters lags behind its leader, or while it is cut off from a
node that others reach. `Watch` passes the reports in, and adds these reasons to those of
`health.py`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from math import inf
from typing import NamedTuple

from eraft import limits
from eraft.node.monitoring.node_reports import Report
from eraft.node.node import Node


class _Target(NamedTuple):
    """The commit indexes in the last two reports of a group's leader."""

    before: int
    last: int
    told_s: float


class Readiness:
    """Compares this node with the reports of the others.

    A node that is down makes no other one unready: otherwise a load balancer would have none left.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._targets: dict[int, _Target] = {}
        self._leaderless_s: dict[int, float] = {}
        """By group: when the replica here was last seen without a leader, or first seen at all."""
        self._began_s = node.turn.now_s
        self._uncut_s: dict[int, float] = {}
        """When each node was last not cut off: either this node reached it, or no node did."""

    def on_report(self, report: Report) -> None:
        """Called with the report of any node, this one included."""
        now_s = self._node.turn.now_s
        for gid, commit in report.commits:
            if gid in self._node.replicas:
                known = self._target(gid)
                self._targets[gid] = _Target(known.last if known else commit, commit, now_s)

    def tick(self, reports: Mapping[int, Report], up: Collection[int]) -> None:
        """Called once a second, with the nodes that are up and their last reports."""
        node = self._node
        now_s = self._node.turn.now_s
        self._leaderless_s = {
            gid: self._leaderless_s.get(gid, now_s) if it.leading or it.following else now_s
            for gid, it in node.replicas.items()
        }
        heard = _heard(reports)
        is_informed = now_s - self._began_s >= limits.LEAD_STALE_S
        self._uncut_s |= {
            it: now_s for it in node.table.nodes if it in up or (is_informed and it not in heard)
        }

    def reasons(self, reports: Mapping[int, Report], up: Collection[int]) -> list[str]:
        """Return why a group might stop if another one of its nodes did."""
        node = self._node
        now_s = self._node.turn.now_s
        voting = {gid: it for gid, it in node.replicas.items() if it.raft.conf.votes(it.replica_id)}
        found = [why for gid in sorted(voting) if voting[gid].following and (why := self._lag(gid))]
        # Relayed writes carry the number of this start, which is 0 until it is durable.
        if node.router.standalone and not node.relays.start.number:
            found.append("this node relays no writes until its store is flushed")
        members = {it for replica in voting.values() for it in replica.members.nodes.values()}
        return found + [
            f"this node is cut off from node {it}, which others reach"
            for it in sorted(members & _heard(reports) - {*up})
            if now_s - self._uncut_s.get(it, -inf) >= limits.LEAD_STALE_S
        ]

    def _target(self, gid: int) -> _Target | None:
        known = self._targets.get(gid)
        is_fresh = known and self._node.turn.now_s - known.told_s <= limits.LEAD_STALE_S
        return known if is_fresh else None

    def _lag(self, gid: int) -> str:
        """Return why the replica of a group is behind, or "" if it has caught up.

        It has caught up once it has applied the commit index of its leader's last report but one.
        """
        now_s = self._node.turn.now_s
        target = self._target(gid)
        if target is None:  # leaders of earlier releases never tell
            is_new = now_s - self._leaderless_s.get(gid, now_s) < limits.LEAD_STALE_S
            return f"the leader of group {gid} has not reported its progress yet" if is_new else ""
        applied = self._node.replicas[gid].applied
        if applied >= target.before:
            return ""
        return f"the replica of group {gid} is {target.last - applied} entries behind"


def _heard(reports: Mapping[int, Report]) -> set[int]:
    """Return the nodes that at least one reporting node reaches."""
    return {node_id for report in reports.values() for node_id in report.reaches}
