"""`eraft machine`: online balance, drain, replace and remove of machines."""

from __future__ import annotations

import argparse
import asyncio
import time
from collections import Counter
from functools import partial
from itertools import chain
from typing import Any, Final

import orjson

from eraft.cli.arguments import (
    CommandFailed,
    Commands,
    add_command,
    add_count,
    add_json,
    add_operations,
    add_timeout,
    if_interrupted,
)
from eraft.errors import ProtocolError
from eraft.tools.cluster_client import config_table, credentials, status_report
from eraft.tools.cluster_client.nodes import add_nodes, named_nodes
from eraft.tools.supervisor.lifecycle import move_progress, processes
from eraft.tools.supervisor.lifecycle.member_changes import Members, Target
from eraft.tools.supervisor.lifecycle.replica_placement import (
    Change,
    new_group,
    next_changes,
    successor,
    surplus,
)
from eraft.tools.supervisor.machines import port
from eraft.tools.supervisor.machines.up_settings import supervisor_of
from eraft.types import METASERVER_GID

_REGISTRATION_S: Final = 10.0
"""The time allowed from `eraft up` on a new machine until its nodes serve."""

TEXT = """
Manages the machines of a cluster. A machine is a host that runs `eraft up`, or all nodes of
`eraft serve` that have the same --machine. Clients can read and write during every operation.
If an operation is interrupted, run it again, and it continues where it stopped.
"""
EXAMPLES = """
  eraft machine list --node 10.0.0.1:26379
  eraft machine balance --node 10.0.0.1:26379       after `eraft up` on a new machine
  eraft machine drain m2 --node 10.0.0.1:26379      before a long downtime of m2
  eraft machine replace m2 --node 10.0.0.1:26379    m2 has come back without its data
  eraft machine remove m2 --node 10.0.0.1:26379     m2 is gone permanently
"""
BALANCE_TEXT = f"""
Spreads the data evenly over the machines. The command adds groups until there is one per
node, and divides the buckets (hash slots) between them. Each group gets three replicas, on
different machines and in different zones if there are enough of them. In standalone mode,
each database stays in its group.

A new machine is included once its nodes have registered. Without --wait-for, the command
runs for at least {_REGISTRATION_S:g} s, so that it finds a machine that you have just started.
"""
DRAIN_TEXT = """
Moves all replicas from a machine to the other machines. The machine stays in the cluster. It
gets replicas again when you run `eraft machine balance`, or if too few other machines remain.
"""
REMOVE_TEXT = """
Drains a machine and removes its nodes from the cluster. The machine may be down. Stop
`eraft up` on it before or after this command. Its data directory is useless afterwards.
"""
REPLACE_TEXT = """
Lets a machine that has lost its data rejoin the cluster. First start `eraft up` on it with an
empty data directory, where it waits for this command. The machine's new nodes then take over
the replicas of its old nodes. If the machine has moved to another zone, eraft instead places
those replicas so that each group stays spread over the zones.
"""


def add_parser(commands: Commands) -> None:
    inner = add_operations(
        commands, "machine", "list, balance, drain, replace and remove machines", TEXT, EXAMPLES
    )
    for name, run, summary, text in (
        ("list", run_list, "list the machines with their nodes and replicas", ""),
        ("balance", run_balance, "spread the data evenly over the machines", BALANCE_TEXT),
        ("drain", run_drain, "move all replicas off a machine", DRAIN_TEXT),
        ("replace", run_replace, "let a machine that has lost its data rejoin", REPLACE_TEXT),
        ("remove", run_remove, "remove a machine from the cluster", REMOVE_TEXT),
    ):
        operation = add_command(inner, name, run, summary, text)
        if name in ("drain", "replace", "remove"):
            operation.add_argument("machine", metavar="NAME", help="the machine's name")
        if name == "balance":
            add_count(operation, "--wait-for", "wait until N nodes are serving before balancing")
        if name != "list":
            add_timeout(operation, 3600.0)
        else:
            add_json(operation)
        add_nodes(operation)


def access(args: argparse.Namespace) -> Members:
    """Return access to a running cluster."""
    known = named_nodes(args).ask("STATUS", "TABLE")["nodes"]
    addresses = {int(node_id): node["admin"] for node_id, node in known.items()}
    members = Members(addresses, lambda line: print(line, flush=True), args.timeout_s)
    members.wait_led(METASERVER_GID)
    return members


def _nodes_on(members: Members, machine: str) -> dict[int, dict[str, Any]]:
    """Return the nodes of a machine by id; CommandFailed if there are none."""
    nodes = members.table()["nodes"]
    found = {int(key): it for key, it in nodes.items() if it["machine"] == machine}
    if not found:
        known = ", ".join(sorted({it["machine"] for it in nodes.values()} - {""}))
        raise CommandFailed(f"no node is on machine {machine}; known machines: {known or 'none'}")
    return found


def _machines(members: Members) -> dict[int, str]:
    """Return the machine of each node that serves."""
    serving, nodes = members.serving(), members.table()["nodes"]
    return {it: nodes[str(it)]["machine"] or str(it) for it in serving if str(it) in nodes}


def _zones(members: Members) -> dict[int, str]:
    return config_table.zones(members.table())


def _carry_out(members: Members, changes: list[Change]) -> None:
    for gid, add, remove in changes:
        members.check(gid, add, remove)
        members.change(gid, add, remove)
    members.wait_completed()


def _drain(members: Members, machine: str) -> list[int]:
    """Move all replicas off a machine, and return its nodes.

    Other machines without replicas have been drained, or wait for their share: they are spared.
    """
    leaving = [*_nodes_on(members, machine)]
    machine_of = {node: where for node, where in _machines(members).items() if node not in leaving}
    used = {machine_of.get(node) for node in chain(*members.placement().values())}
    spared = {*machine_of.values()} - used
    choose = partial(successor, machine_of=machine_of, spared=spared, zone_of=_zones(members))
    for node_id in leaving:
        members.move(node_id, partial(choose, leaving=node_id))
    while changes := surplus(members.placement(), machine_of, _zones(members)):
        _carry_out(members, changes)
    return leaving


def run_list(args: argparse.Namespace) -> int:
    rows = machine_rows(status_report.find(args))
    if args.json:
        print(orjson.dumps(rows).decode())
        return 0
    cells: list[tuple[str, ...]] = [
        (
            row["machine"] or "-",
            row["zone"] or "-",
            " ".join(map(str, row["nodes"])),
            " ".join(map(str, row["down"])) or "-",
            str(row["replicas"]),
            str(row["leads"]),
        )
        for row in rows
    ]
    titles = ("machine", "zone", "nodes", "down", "replicas", "leads")
    print("\n".join(status_report.columns(titles, cells)))
    return 0


def machine_rows(report: status_report.Status) -> list[dict[str, Any]]:
    """Return a row for each machine. For a machine that is down, the config table is used."""
    groups = report["groups"]
    leads = Counter(map(status_report.leader_of, groups))
    silent = Counter(node_id for group in groups for node_id in group["down"])
    rows = []
    for name in sorted({node.get("machine", "") for node in report["nodes"]}):
        nodes = [node for node in report["nodes"] if node.get("machine", "") == name]
        ids = [node["node_id"] for node in nodes]
        rows.append(
            {
                "machine": name,
                "zone": nodes[0].get("zone", ""),
                "nodes": ids,
                "down": [node["node_id"] for node in nodes if "error" in node],
                "replicas": sum(
                    len(node.get("groups", ())) or silent[node["node_id"]] for node in nodes
                ),
                "leads": sum(leads[node_id] for node_id in ids),
            }
        )
    return rows


def run_balance(args: argparse.Namespace) -> int:
    members = access(args)
    with _resumable("balance", args):
        if args.wait_for:
            members.wait(partial(_too_few, members, args.wait_for))
        _balance(members, 0 if args.wait_for else min(_REGISTRATION_S, args.timeout_s))
    every = {it["machine"] for it in members.table()["nodes"].values()}
    if silent := sorted(every - {*_machines(members).values()} - {""}):
        names = ", ".join(silent)
        print(f"balanced the machines that answer; {names} got no replicas: see `eraft status`")
        print(
            f"if its data is lost: eraft machine replace {silent[0]}; if it is gone for good:"
            f" eraft machine remove {silent[0]}"
        )
    else:
        names = ", ".join(sorted(every - {""}))
        print("the machines are balanced" + (names and f": {names}"))
    return 0


def _balance(members: Members, patience_s: float) -> None:
    """Balance, and again if nodes begin to serve meanwhile or within `patience_s` from now."""
    until_s = time.monotonic() + patience_s
    known: set[int] = set()

    def none_new() -> str:
        return "" if _learn_nodes(members) - known else "waiting for machines that may be starting"

    while True:
        known |= _learn_nodes(members)
        _add_groups(members)
        while changes := next_changes(members.placement(), _machines(members), _zones(members)):
            _carry_out(members, changes)
        move_progress.rebalance(members.nodes, "balance")
        is_early = time.monotonic() < until_s
        if processes.wait_while(none_new, until_s, members.say) if is_early else none_new():
            return


def _learn_nodes(members: Members) -> set[int]:
    """Learn the admin addresses of all registered nodes, and return the nodes that serve."""
    for node_id, node in members.table()["nodes"].items():
        members.nodes.know(int(node_id), node["admin"])
    return {*_machines(members)}


def _too_few(members: Members, wanted: int) -> str:
    """Return how many nodes serve, "" if those are enough."""
    count = len(_learn_nodes(members))
    return "" if count >= wanted else f"{count} of {wanted} nodes are serving"


def _add_groups(members: Members) -> None:
    """Add groups until there are as many as nodes, each on the nodes with the fewest replicas."""
    machine_of = _machines(members)
    for _ in range(len(machine_of) - (len(members.placement()) - 1)):
        nodes = new_group(members.placement(), machine_of, zone_of=_zones(members))
        gid = members.join(nodes)
        members.say(f"created group {gid} on nodes {', '.join(map(str, nodes))}")


def run_drain(args: argparse.Namespace) -> int:
    with _resumable(f"drain {args.machine}", args):
        _drain(access(args), args.machine)
    print(f"{args.machine} has no replicas")
    return 0


def run_remove(args: argparse.Namespace) -> int:
    with _resumable(f"remove {args.machine}", args):
        members = access(args)
        for node_id in _drain(members, args.machine):
            members.forget(node_id)
    print(f"{args.machine} is no longer in the cluster")
    return 0


def run_replace(args: argparse.Namespace) -> int:
    with _resumable(f"replace {args.machine}", args):
        members = access(args)
        every, serving = _nodes_on(members, args.machine), members.serving()
        old = {it: node for it, node in every.items() if it not in serving}
        new = [it for it in every if it in serving]
        if not old:
            raise CommandFailed(f"nothing to replace: all nodes of {args.machine} are serving")
        if not new:
            _begin_anew(args.machine, old, members.table()["removed_nodes"])
            new = _wait_for_new(members, args.machine, old)
        zones = _zones(members)
        anywhere = partial(successor, machine_of=_machines(members), zone_of=zones)
        for index, node_id in enumerate(sorted(old)):
            stays = zones[node_id] in ("", zones[new[0]])
            members.move(
                node_id, _among(new, index) if stays else partial(anywhere, leaving=node_id)
            )
            members.forget(node_id)
    print(f"{args.machine} has new nodes: {', '.join(map(str, new))}")
    return 0


def _among(new: list[int], index: int) -> Target:
    """Return the chooser of a replica's new node, which prefers the node at the same index."""
    order = new[index % len(new) :] + new
    return lambda placement, gid: next((it for it in order if it not in placement[gid]), None)


def _begin_anew(name: str, old: dict[int, dict[str, Any]], removed: list[int]) -> None:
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
        raise CommandFailed(
            f"{name} cannot start new nodes: {error}. If its data is lost, start `eraft up` there"
            f" with an empty directory; if it does not come back: eraft machine remove {name}"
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


def _resumable(operation: str, args: argparse.Namespace) -> Any:
    where = f" --node {args.node[0]}" if args.node else ""
    return if_interrupted(f"to continue, run: eraft machine {operation}{where}")
