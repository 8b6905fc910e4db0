"""The steps by which a program's member sets up its groups, in place of an operator.

Each step follows from the config table alone, so every member may take it, also after a crash. The
metaserver refuses a step that another member has taken, or that a stale table has suggested.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass

from eraft.metaserver.operation_kinds import Operation
from eraft.metaserver.operations import Forget, Join, Replicas
from eraft.metaserver.table import ConfigTable
from eraft.node.table.meta_client import Answer, MetaClient
from eraft.node.turn import Turn
from eraft.types import METASERVER_GID, NodeAddress

logger = logging.getLogger("eraft.groups")

AGAIN_S = 1.0  # before the same step is taken again, if the table has not changed


@dataclass(slots=True, frozen=True)
class Plan:
    """The place of a member in its cluster."""

    groups: int
    """The groups 1 to this one exist, and a new one gets the nodes of the metaserver."""
    joins: bool = False
    """Whether this node adds a replica of its own to every group."""
    replaces: int = 0
    """The node whose replicas this one takes over, 0 for none."""


def next_step(table: ConfigTable, own: NodeAddress, plan: Plan) -> Operation | str | None:
    """Return the next request to the metaserver, or what the member waits for; None if done."""
    node_id, old = own.node_id, plan.replaces
    if table.nodes.get(node_id) != own:
        return "a majority of the members, to register with them"
    if old and old not in table.nodes and old not in table.removed_nodes:
        return f"node {old}, which it is to replace, but the cluster has no such node"
    for gid, group in table.groups.items():
        wanted = {it.node_id for it in group.replicas}
        remove = (old,) if old in wanted else ()
        add = (node_id,) if node_id not in wanted and (remove or plan.joins) else ()
        if add or remove:
            return Replicas(gid, add, remove)
    for gid, group in table.groups.items():
        is_joining = any(
            it.node_id == node_id and it.replica_id in group.joining for it in group.replicas
        )
        if is_joining or any(it.node_id == old for it in group.leaving):
            return f"the change of the members of group {gid}"
    if old in table.nodes:
        return Forget(old)
    for gid in range(1, plan.groups + 1):
        if gid not in table.groups and gid not in table.removed_groups:
            nodes = tuple(it.node_id for it in table.groups[METASERVER_GID].replicas)
            if missing := [str(it) for it in nodes if not table.nodes[it].store_id]:
                return f"the first start of node {', '.join(missing)}"
            return Join(gid, nodes)
    return None


class MemberSetup:
    """Takes the steps of a plan, one at a time, until none is left."""

    def __init__(self, plan: Plan, own: NodeAddress, turn: Turn, meta: MetaClient) -> None:
        self.done = False
        self._plan = plan
        self._own = own
        self._turn = turn
        self._meta = meta
        self._step: Operation | str | None = None
        self._asking = False
        self._again_s = 0.0
        self._refusal = ""

    def tick(self, table: ConfigTable) -> None:
        """Take the next step, if there is one."""
        if self.done or self._asking:
            return
        before, step = self._step, next_step(table, self._own, self._plan)
        self._step = step
        if step is None:
            self.done = True
        elif isinstance(step, str):
            if step != before:
                logger.info("this member waits for %s", step)
        elif step != before or self._turn.now_s >= self._again_s:
            if step == before and self._refusal:
                logger.warning("this member cannot finish its set-up yet: %s", self._refusal)
            self._asking = True
            self._meta.request(step, self._on_answer)

    def _on_answer(self, answer: Answer) -> None:
        self._asking = False
        self._again_s = self._turn.now_s + AGAIN_S
        self._refusal = str(answer.get("error", ""))
