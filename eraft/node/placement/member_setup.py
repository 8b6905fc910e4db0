"""The set-up by which the node of a program creates or joins its groups, without an operator.

A program that embeds eraft (`eraft/host.py`) gives its node, a *member*, a `MemberGoal`. In each
tick, `MemberSetup` sends the metaserver the next request towards that goal. Each step follows from
the config table alone, so every member may take it, also after a crash. The metaserver refuses a
step that another member has taken, or that a stale table has suggested.

Members whose data directories were emptied must never create the groups again. The first group
therefore waits until every member would refuse them (see `table/known_stores.py`), and
`_check_growth` limits the size of the cluster. A group's *founders* are its first replicas.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass

from eraft.diagnosis.faults import Code, Fault
from eraft.errors import ConfigError
from eraft.metaserver.operation_kinds import Operation
from eraft.metaserver.operations import Forget, Join, Replicas
from eraft.metaserver.table import ConfigTable
from eraft.node.peers.handshake import Refused
from eraft.node.peers.known import Peers
from eraft.node.table.known_stores import is_new, stores_digest
from eraft.node.table.meta_client import Answer, MetaClient
from eraft.node.turn import Turn
from eraft.types import METASERVER_GID, NodeAddress

logger = logging.getLogger("eraft.groups")

AGAIN_S = 1.0  # the pause before a step is repeated, if the table has not changed
_UNFINISHED = "this member has not finished its set-up"


@dataclass(slots=True, frozen=True)
class MemberGoal:
    """The place that a member is to take in its cluster."""

    groups: int
    """The number of data groups, with gids from 1. A new group gets the metaserver's nodes."""
    joins: bool = False
    """Whether this node adds a replica of its own to every group."""
    replaces: int = 0
    """The node whose replicas this one takes over, 0 for none."""


def next_step(table: ConfigTable, own: NodeAddress, goal: MemberGoal) -> Operation | str | None:
    """Return the next request to the metaserver, or what the member waits for; None if done.

    Raises:
        ConfigError: the cluster cannot take this member.
    """
    node_id = own.node_id
    old = goal.replaces
    if table.nodes.get(node_id) != own:
        return "a majority of the members, to register with them"
    if old and old not in table.nodes and old not in table.removed_nodes:
        return f"node {old}, which it is to replace, but the cluster has no such node"
    # First, add this node's replicas to the existing groups, and remove the replaced node's.
    for gid, group in table.groups.items():
        wanted = {it.node_id for it in group.replicas}
        remove = (old,) if old in wanted else ()
        # A recovery leaves a group with a single founder, and without the lost members' replicas.
        fills_gap = bool(old) and len(group.founders) == 1
        add = (node_id,) if node_id not in wanted and (remove or fills_gap or goal.joins) else ()
        if add and gid == METASERVER_GID:
            _check_growth(table, node_id, goal)
        if add or remove:
            return Replicas(gid, add, remove)
    # Then wait until the groups have made these changes, and forget the replaced node.
    for gid, group in table.groups.items():
        is_joining = any(
            it.node_id == node_id and it.replica_id in group.joining for it in group.replicas
        )
        if is_joining or any(it.node_id == old for it in group.leaving):
            return f"the change of the members of group {gid}"
    if old in table.nodes:
        return Forget(old)
    # Then create the missing groups. A node has a store id once it has registered.
    for gid in range(1, goal.groups + 1):
        if gid not in table.groups and gid not in table.removed_groups:
            nodes = tuple(it.node_id for it in table.groups[METASERVER_GID].replicas)
            if missing := [str(it) for it in nodes if not table.nodes[it].store_id]:
                return f"the first start of node {', '.join(missing)}"
            return Join(gid, nodes)
    for gid, group in table.groups.items():
        if all(it.node_id != node_id for it in group.replicas):
            return f"a replica of group {gid}: see `eraft meta replicas`, `joins` and `replaces`"
    return None


def _check_growth(table: ConfigTable, node_id: int, goal: MemberGoal) -> None:
    """Raise ConfigError if, with this new member, the members could do without the founders.

    If all founders start on emptied directories, nothing tells them that this is not their first
    start, and they create a second cluster. The first cluster must not keep running beside it, so
    the other members must have no majority without the founders.
    """
    founders = table.groups[METASERVER_GID].founders
    if founders[0] != 1:  # `eraft recover` has replaced the list
        return
    undo = f"Run `eraft meta forget {node_id}`, and see docs/library/members.md"
    if len(founders) == 1:
        raise ConfigError(
            "a cluster that was created by one member takes no other: on an emptied directory,"
            f" that member would create a second cluster. {undo}"
        )
    # This counts nodes, and not replicas. If several members join at once, the last one to register
    # then counts them all.
    if not goal.replaces and len(table.nodes) > 2 * len(founders):
        raise ConfigError(
            f"a cluster that was created by {len(founders)} members can have at most"
            f" {2 * len(founders)}, and {len(table.nodes)} have registered. {undo}"
        )


def _check_admitted(node_id: int, peers: Peers) -> None:
    """Raise ConfigError if another member knows this one with another store."""
    for other, peer in peers.items():
        if isinstance(peer.refusal, Refused) and peer.refusal.code is Code.FORMATTED_AGAIN:
            raise ConfigError(
                f"node {other} knows node {node_id} with another data directory, and refuses this"
                " one. Start the member with its own directory. If that is lost, start one with"
                f" a new id, an empty directory and replaces={node_id}: see docs/library/members.md"
            )


def _with_other_list(peers: Peers) -> str:
    """Return a member that was first started with other peers, and the remedy; "" if none."""
    for other, peer in peers.items():
        if isinstance(peer.refusal, Fault) and peer.refusal.code is Code.BOOTSTRAP_LIST:
            return (
                f"node {other}, which was first started with other `peers`. A directory keeps its"
                " first list: see docs/library/members.md, If a member does not become ready"
            )
    return ""


def _unconfirmed(table: ConfigTable, node_id: int, peers: Peers) -> str:
    """Return which members the first group still waits for, "" if none."""
    digest = stores_digest(table)
    missing = [
        str(it.node_id)
        for it in table.groups[METASERVER_GID].replicas
        if it.node_id != node_id and not (digest and peers[it.node_id].stores == digest)
    ]
    return f"node {', '.join(missing)} to learn of all members" if missing else ""


class MemberSetup:
    """Takes the steps of a goal, one at a time, until none is left."""

    def __init__(self, goal: MemberGoal, own: NodeAddress, turn: Turn, meta: MetaClient) -> None:
        self.done = False
        self.obstacle = _UNFINISHED
        """Why the set-up is not done, in words for the program and its operator."""
        self._goal = goal
        self._own = own
        self._turn = turn
        self._meta = meta
        self._step: Operation | str | None = None
        self._asking = False
        self._again_s = 0.0
        self._refusal = ""

    def tick(self, table: ConfigTable, peers: Peers) -> None:
        """Take the next step, if any. If no step can help, a ConfigError stops the node."""
        if self.done or self._asking:
            return
        before = self._step
        try:
            step = self._choose(table, peers)
        except ConfigError as error:
            self.obstacle = str(error)
            raise
        self._step = step
        self.obstacle = f"this member waits for {step}" if isinstance(step, str) else _UNFINISHED
        if step is None:
            self.done = True
        elif isinstance(step, str):
            if step != before:
                logger.info("%s", self.obstacle)
        elif step != before or self._turn.now_s >= self._again_s:
            if step == before and self._refusal:
                logger.warning("this member cannot finish its set-up yet: %s", self._refusal)
            self._asking = True
            self._meta.request(step, self._on_answer)

    def _choose(self, table: ConfigTable, peers: Peers) -> Operation | str | None:
        """Return the result of `next_step`, or else what a new cluster has to wait for first."""
        node_id = self._own.node_id
        step = next_step(table, self._own, self._goal)
        # The checks below are only for a new cluster. A member with data must not stop because an
        # emptied member refuses it.
        if not is_new(table):
            return step
        _check_admitted(node_id, peers)
        if isinstance(step, Join):
            return _unconfirmed(table, node_id, peers) or step
        if isinstance(step, str):
            return _with_other_list(peers) or step
        return step

    def _on_answer(self, answer: Answer) -> None:
        self._asking = False
        self._again_s = self._turn.now_s + AGAIN_S
        self._refusal = str(answer.get("error", ""))
