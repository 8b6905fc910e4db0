"""`eraft machine`: online balance, drain, replace and remove of machines."""

from __future__ import annotations

import argparse
import shlex
import sys
from collections import Counter
from functools import partial
from typing import Any, Final

import orjson

from eraft.cli.arguments import (
    Commands,
    add_command,
    add_count,
    add_json,
    add_operations,
    add_switch,
    add_timeout,
)
from eraft.cli.flags import cluster_flags
from eraft.cli.flags.cluster_flags import add_nodes, runnable
from eraft.diagnosis.advice import BALANCE, listed
from eraft.tools.cluster_client import config_table, status_report
from eraft.tools.cluster_client.config_table import Table
from eraft.tools.failures import CommandFailed, if_interrupted
from eraft.tools.supervisor.lifecycle.member_changes import Members
from eraft.tools.supervisor.machines import copies, operations
from eraft.tools.terminal import layout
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
each database stays in its group. A drained machine that is up gets replicas again.

A new machine is included once its nodes have registered. Without --wait-for, the command
runs for at least {_REGISTRATION_S:g} s, so that it finds a machine that you have just started.
"""
DRAIN_TEXT = """
Moves all replicas from a machine to the other machines. The machine stays in the cluster, but
gets no replicas until you run `eraft machine balance` while it is up.

A group that finds no other machine goes on with fewer replicas, and gets them back once there
is room. Before the command leaves a single copy of any data, it warns. At a terminal, it also
asks whether to go on.
"""
REMOVE_TEXT = """
Drains a machine as `drain` does, and removes its nodes from the cluster. It may be down. Stop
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
        if name in ("drain", "remove"):
            add_switch(operation, "--yes", "do not ask before leaving a single copy of the data")
        if name == "balance":
            add_count(operation, "--wait-for", "wait until N nodes are serving before balancing")
        if name != "list":
            add_timeout(operation, 3600.0)
        else:
            add_json(operation)
        add_nodes(operation)


def access(args: argparse.Namespace) -> Members:
    """Return a client of the cluster that prefers the nodes with the most connections.

    The node that the operator has named may be a bad choice: it may be removed, or be cut off and
    about to be drained.
    """
    nodes = [it for it in cluster_flags.find_status(args)["nodes"] if not it.get("removed")]
    answering = [it for it in nodes if "error" not in it]
    if not answering:
        raise CommandFailed("only removed nodes answer: name another one with --node")
    known = status_report.known_table(max(answering, key=lambda it: it["table_version"]))["nodes"]
    nodes.sort(key=lambda it: ("error" in it, len(it.get("unconnected", ()))))
    ids = [it["node_id"] for it in nodes if str(it["node_id"]) in known]
    addresses = {it: known[str(it)]["admin"] for it in ids}
    members = Members(addresses, lambda line: print(line, flush=True), args.timeout_s)
    members.wait_led(METASERVER_GID)
    return members


def run_list(args: argparse.Namespace) -> int:
    rows = machine_rows(cluster_flags.find_status(args))
    if args.json:
        print(orjson.dumps(rows).decode())
        return 0
    cells: list[tuple[str, ...]] = [
        (
            row["machine"] or "-",
            row["zone"] or "-",
            " ".join(map(str, row["nodes"])),
            " ".join(map(str, row["down"])) or "-",
            "?" if row["down"] and not row["replicas"] else str(row["replicas"]),
            str(row["leads"]),
            "yes" if row["drained"] else "-",
        )
        for row in rows
    ]
    titles = ("machine", "zone", "nodes", "down", "replicas", "leads", "drained")
    print("\n".join(layout.columns(titles, cells)))
    return 0


def machine_rows(report: status_report.Status) -> list[dict[str, Any]]:
    """Return a row for each machine. For a machine that is down, the config table is used."""
    groups = report["groups"]
    leads = Counter(map(status_report.leader_of, groups))
    # For each node that is down: the number of groups in which it has a replica.
    silent = Counter(node_id for group in groups for node_id in group["down"])
    members = [node for node in report["nodes"] if not node.get("removed")]
    rows = []
    for name in sorted({node.get("machine", "") for node in members}):
        nodes = [node for node in members if node.get("machine", "") == name]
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
                "drained": nodes[0].get("drained", False),
            }
        )
    return rows


def run_balance(args: argparse.Namespace) -> int:
    members = access(args)
    before = members.table()
    with _resumable(args, "balance"):
        if args.wait_for:
            members.wait(partial(operations.too_few, members, args.wait_for))
        operations.balance(members, 0 if args.wait_for else min(_REGISTRATION_S, args.timeout_s))
    table = members.table()
    every = {*config_table.machines(table).values()} - {""}
    silent = every - {*operations.serving_machines(members).values()}
    drained = config_table.drained(table)
    if missing := sorted(silent - {*drained}):
        print(
            f"balanced the machines that answer, but not {', '.join(missing)}: see `eraft status`"
        )
        print(
            f"if its data is lost: {_command('replace', missing[0])}; if it is gone for good:"
            f" {_command('remove', missing[0])}"
        )
    else:
        names = ", ".join(sorted(every - {*drained}))
        print("the machines are balanced" + (names and f": {names}"))
    for name in drained:
        print(f"{name} stays drained" + (", as it does not serve" if name in silent else ""))
    _tell_shortfalls(before, table)
    return 0


def run_drain(args: argparse.Namespace) -> int:
    with _resumable(args, "drain", args.machine):
        members = access(args)
        # `undone` says which node still keeps its old replicas, and is "" if none does.
        undone = members.wait_deleted(_drain(members, args))
    if undone:
        # This is no failure, as a drain is the cure for a machine that is cut off from the others.
        print(f"no group needs {args.machine} any more, but {undone}: see `eraft status`")
    else:
        print(f"{args.machine} has no replicas")
    return 0


def run_remove(args: argparse.Namespace) -> int:
    with _resumable(args, "remove", args.machine):
        members = access(args)
        for node_id in _drain(members, args):
            members.forget(node_id)
    print(f"{args.machine} is no longer in the cluster")
    return 0


def _drain(members: Members, args: argparse.Namespace) -> list[int]:
    """Drain a machine, say which replicas that has cost, and return its nodes."""
    # Each warning is given once. "" stands for an outcome without a single copy, which needs none.
    warnings = {""}

    def approve(table: Table, outcome: copies.Placement) -> None:
        warning = copies.single_copies(table, outcome)
        if warning not in warnings:
            warnings.add(warning)
            print(warning, file=sys.stderr)
            if spare := sorted({*operations.idle_drained_machines(members)} - {args.machine}):
                hint = f"to use the drained {listed('machine', spare)} too, first run: {BALANCE}"
                print(runnable(hint, args), file=sys.stderr)
            if not args.yes:
                _confirm_at_terminal(args.machine)

    before = members.table()
    nodes = operations.drain(members, args.machine, approve)
    _tell_shortfalls(before, members.table())
    return nodes


def _confirm_at_terminal(machine: str) -> None:
    """Ask whether to go on. A script cannot answer, so it goes on after the warning."""
    if not all(it is not None and it.isatty() for it in (sys.stdin, sys.stdout, sys.stderr)):
        return
    print(f"Move the replicas off {machine} anyway? [y/N] ", end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise CommandFailed(f"{machine} keeps its replicas")


def _tell_shortfalls(before: Table, after: Table) -> None:
    """Print which groups now have fewer replicas, and whether they will get them back."""
    lines = copies.shortfalls(before, after)
    if config_table.lacking_groups(after):
        lines.append("eraft restores the number once a machine that is not drained has room")
    elif lines and not operations.records_drains(after):
        lines.append("before `eraft upgrade finish`, eraft does not restore the number by itself")
    for line in lines:
        print(line)


def run_replace(args: argparse.Namespace) -> int:
    with _resumable(args, "replace", args.machine):
        members = access(args)
        before = members.table()
        new = operations.replace(members, args.machine)
        after = members.table()
    _tell_shortfalls(before, after)
    print(f"{args.machine} has new nodes: {', '.join(map(str, new))}")
    if args.machine in config_table.drained(after):
        print(runnable(f"{args.machine} stays drained; to give it replicas: {BALANCE}", args))
    return 0


def _command(*words: str) -> str:
    return shlex.join(["eraft", "machine", *words])


def _resumable(args: argparse.Namespace, *words: str) -> Any:
    command = cluster_flags.with_cluster(_command(*words), args)
    return if_interrupted(f"to continue, run: {command}")
