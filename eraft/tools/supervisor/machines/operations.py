"""`eraft machine`: balancing, draining and replacing machines while the cluster serves.

These functions run in the operator's command, not in a supervisor. They choose nodes with
`eraft.metaserver.replica_placement`, and request each change through `Members`. To *drain* a
machine is to move all replicas off it.

A group shrinks if no other machine can take its replica. The config table remembers its former
size, and `Members.replenish` restores that once there is room. A `Target` chooses the node to which
a replica moves.
"""

import asyncio
import shlex
import time
from collections.abc import Callable
from functools import partial
from itertools import chain
from typing import Any

from eraft import features
from eraft.errors import ProtocolError
from eraft.metaserver.replica_placement import (
    Change,
    new_group,
    next_changes,
    successor,
    surplus,
)
from eraft.tools.cluster_client import config_table, credentials
from eraft.tools.cluster_client.config_table import Table
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle import move_progress, processes
from eraft.tools.supervisor.lifecycle.member_changes import Members, Target, moved_away
from eraft.tools.supervisor.machines import port
from eraft.tools.supervisor.machines.up_settings import supervisor_of


def _nodes_on(members: Members, machine: str) -> dict[int, dict[str, Any]]:
    """Return the nodes of a machine by id; CommandFailed if there are none."""
    nodes = members.table()["nodes"]
    found = {int(key): it for key, it in nodes.items() if it["machine"] == machine}
    if not found:
        known = ", ".join(sorted({it["machine"] for it in nodes.values()} - {""}))
        raise CommandFailed(f"no node is on machine {machine}; known machines: {known or 'none'}")
    return found


def serving_machines(members: Members) -> dict[int, str]:
    """Return the machine of each node that serves."""
    serving = members.serving()
    nodes = members.table()["nodes"]
    return {it: nodes[str(it)]["machine"] or str(it) for it in serving if str(it) in nodes}


def _zones(members: Members) -> dict[int, str]:
    return config_table.zones(members.table())


def _carry_out(members: Members, changes: list[Change]) -> None:
    for gid, add, remove in changes:
        members.check(gid, add, remove)
        members.change(gid, add, remove)
    members.wait_completed()


Approval = Callable[[Table, dict[int, list[int]]], None]
"""Gets the table and the nodes of each group after a drain; raises CommandFailed to end it."""


def drain(members: Members, machine: str, approve: Approval) -> list[int]:
    """Move all replicas off a machine, and return its nodes. A group without room shrinks.

    The first refusal comes before any change. The outcome is approved again before each node,
    because machines can fail or be drained meanwhile.
    """
    leaving = [*_nodes_on(members, machine)]

    def others() -> dict[int, str]:
        return {node: where for node, where in members.usable().items() if node not in leaving}

    def approved_targets() -> dict[int, Target]:
        machine_of = others()
        table = members.table()
        targets = {it: _successor_of(it, machine_of, table) for it in leaving}
        placement = config_table.placement(table)
        for node_id, target in targets.items():
            moved_away(placement, node_id, target)
        approve(table, placement)
        return targets

    members.wait_for_earlier_changes(others())
    for node_id, target in approved_targets().items():
        # The plan is not needed. The call refuses an impossible move before anything has changed.
        members.plan_move(node_id, target)
    if records_drains(members.table()):
        members.ask("DRAIN", machine)
    for node_id in leaving:
        members.move(node_id, approved_targets()[node_id])
    while changes := surplus(members.placement(), others(), _zones(members)):
        _carry_out(members, changes)
    members.replenish()
    if {*leaving} & {*chain(*members.placement().values())}:
        raise CommandFailed(f"another command has given {machine} replicas again")
    return leaving


def _successor_of(node_id: int, machine_of: dict[int, str], table: Table) -> Target:
    """Return the chooser of new nodes for the replicas of a node."""
    return partial(
        successor,
        leaving=node_id,
        machine_of=machine_of,
        # An earlier release did not record its drains, so any machine without replicas may be one.
        spared=config_table.unused_machines(table),
        zone_of=config_table.zones(table),
        all_machines=config_table.machines(table),
    )


def records_drains(table: Table) -> bool:
    """Return whether a cluster remembers drains, which it does not during an upgrade."""
    return bool(table["protocol"] >= features.DRAINS)


def idle_drained_machines(members: Members) -> list[str]:
    """Return the drained machines that serve, and so could have replicas again."""
    serving = {*serving_machines(members).values()}
    return [it for it in config_table.drained(members.table()) if it in serving]


def balance(members: Members, patience_s: float) -> None:
    """Spread groups, replicas and buckets over all nodes that serve.

    This is repeated if further nodes begin to serve meanwhile, or within `patience_s` from now.
    """
    until_s = time.monotonic() + patience_s
    known: set[int] = set()

    def none_new() -> str:
        return "" if _learn_nodes(members) - known else "waiting for machines that may be starting"

    while True:
        known |= _learn_nodes(members)
        for machine in idle_drained_machines(members):
            members.ask("UNDRAIN", machine)
            members.say(f"{machine} was drained, and now gets replicas again")
        members.wait_for_earlier_changes(known)
        members.replenish()
        _add_groups(members)
        while changes := _next_changes(members):
            _carry_out(members, changes)
        move_progress.rebalance(members.nodes, "balance")
        is_early = time.monotonic() < until_s
        # This is the text of `none_new`, so it is empty if a further node has begun to serve.
        has_none_new = (
            processes.wait_while(none_new, until_s, members.say) if is_early else none_new()
        )
        if has_none_new:
            return


def _next_changes(members: Members) -> list[Change]:
    usable = members.usable()
    table = members.table()
    placement = config_table.placement(table)
    return next_changes(placement, usable, config_table.zones(table), config_table.machines(table))


def _learn_nodes(members: Members) -> set[int]:
    """Learn the admin addresses of all registered nodes, and return the nodes that serve."""
    for node_id, node in members.table()["nodes"].items():
        members.nodes.know(int(node_id), node["admin"])
    return {*serving_machines(members)}


def too_few(members: Members, wanted: int) -> str:
    """Return a sentence if fewer than `wanted` nodes serve, or else ""."""
    count = len(_learn_nodes(members))
    return "" if count >= wanted else f"{count} of {wanted} nodes are serving"


def _add_groups(members: Members) -> None:
    """Add groups until there are as many as nodes, each on the nodes with the fewest replicas."""
    machine_of = members.usable()
    # The placement includes the metaserver, which does not count as a group here.
    for _ in range(len(machine_of) - (len(members.placement()) - 1)):
        nodes = new_group(members.placement(), machine_of, zone_of=_zones(members))
        gid = members.join(nodes)
        members.say(f"created group {gid} on nodes {', '.join(map(str, nodes))}")


def replace(members: Members, machine: str) -> list[int]:
    """Give the replicas of a machine's lost nodes to new nodes there, and return those."""
    every = _nodes_on(members, machine)
    serving = members.serving()
    old = {it: node for it, node in every.items() if it not in serving}
    new = [it for it in every if it in serving]
    if not old:
        raise CommandFailed(f"nothing to replace: all nodes of {machine} are serving")
    if not new:
        _begin_anew(machine, old, members.table()["removed_nodes"])
        new = _wait_for_new(members, machine, old)
    members.wait_for_earlier_changes(members.serving())
    zones = _zones(members)
    is_drained = machine in config_table.drained(members.table())
    for index, node_id in enumerate(sorted(old)):
        # The replicas stay on this machine, unless it is drained or has come back in another zone.
        stays = not is_drained and zones[node_id] in ("", zones[new[0]])
        if stays:
            members.move(node_id, _among(new, index))
        else:
            usable = members.usable()
            machines = config_table.machines(members.table())
            anywhere = partial(successor, machine_of=usable, zone_of=zones, all_machines=machines)
            members.move(node_id, partial(anywhere, leaving=node_id))
        members.forget(node_id)
    members.replenish()
    return new


def _among(new: list[int], index: int) -> Target:
    """Return the chooser of a replica's new node, which prefers the node at the same index."""
    order = new[index % len(new) :] + new
    return lambda placement, gid: next((it for it in order if it not in placement[gid]), None)


def _begin_anew(name: str, old: dict[int, dict[str, Any]], removed: list[int]) -> None:
    """Allow a machine's supervisor to join with new nodes, although it has lost its data."""
    where = supervisor_of([node["peer"] for node in old.values()])
    try:
        asyncio.run(
            port.ask(
                where,
                {"ask": "begin anew", "old": [*old, *removed]},
                credentials.mine.context,
            )
        )
    except ProtocolError as error:
        remove = shlex.join(["eraft", "machine", "remove", name])
        raise CommandFailed(
            f"{name} cannot start new nodes: {error}. If its data is lost, start `eraft up` there"
            f" with an empty directory; if it does not come back: {remove}"
        ) from error
    print(f"{name} is starting new nodes", flush=True)


def _wait_for_new(members: Members, name: str, old: dict[int, dict[str, Any]]) -> list[int]:
    """Return the new nodes of a machine, once all of them serve."""
    found: list[int] = []

    def missing() -> str:
        nodes = _nodes_on(members, name)
        found[:] = sorted(nodes.keys() - old.keys())
        for node_id in found:
            members.nodes.know(node_id, nodes[node_id]["admin"])
        ready = set(found) <= members.serving()
        return "" if len(found) >= len(old) and ready else f"{name} has not started its new nodes"

    members.wait(missing)
    return found
