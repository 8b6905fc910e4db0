"""`eraft status`: the command, and the report as text, with the health first.

`eraft.tools.cluster_client` gathers the report from all nodes, and `eraft.diagnosis` finds its
problems. This module prints the problems and the tables of nodes and groups. `usage_status.py`
prints the other tables.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from itertools import compress

import orjson

from eraft.cli.arguments import Commands, add_command, add_json
from eraft.cli.flags.cluster_flags import add_nodes, find_status, runnable
from eraft.cli.status import usage_status
from eraft.databases import STANDALONE
from eraft.diagnosis import from_status, problems, size_problems, usage_problems
from eraft.diagnosis.advice import BALANCE, duration, listed
from eraft.diagnosis.problems import ALL_SERVED, Level, Problem, Shown
from eraft.diagnosis.summary import summary
from eraft.tools.cluster_client import move_status, redundancy, status_report
from eraft.tools.cluster_client.nodes import is_hosted
from eraft.tools.cluster_client.status_report import (
    Status,
    buckets_owned,
    changes_of,
    describe_databases,
    leader_of,
)
from eraft.tools.terminal.layout import columns, size
from eraft.types import BUCKETS, METASERVER_GID

TEXT = """
Shows the state of a cluster. The command gets the config table from one node, and then
queries every node in that table. The report has these parts:

- If the cluster is healthy, the headline and the counts with which the console opens.
- Problems: nodes that do not answer, quarantined nodes (their log is damaged), quarantined
  replicas (their state differs from the group's), refused pushes, and neglected queues.
- Each node's role, addresses, uptime and implementation.
- Each group's leader, term, commit index, applied index, log size, buckets and keys.
- The databases, the job queues, the largest other collections, and the disks.

The exit status is 0 if all keys are served: every bucket (hash slot) has an owner, and every
group with buckets has a leader that accepts reads and writes. One dead node or a stuck queue
does not change that. The exit status is 1 in these cases:

- Some keys are not served, or no node answers.
- A node is running but takes no part in the cluster, for example because its peers refuse it.
- A running node lags behind, or cannot connect to another node, for 3 s. Do not stop any
  other node in this state.

For a health check, give several --node flags and --no-keys. To count its keys, a node that
has just started must read them all, which takes about a second per million keys.
"""
EXAMPLES = """
  eraft status --node 127.0.0.1:26379
  eraft status --dir ./try             a cluster made by `eraft cluster start --dir ./try`
  eraft status --dir ./try --json
  eraft status --node 10.0.0.1:26379 --node 10.0.0.2:26379 --no-keys > /dev/null || echo trouble
"""


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands, "status", run, "show the state and the problems of a cluster", TEXT, EXAMPLES
    )
    add_nodes(parser)
    add_output(parser)


def add_output(parser: argparse.ArgumentParser) -> None:
    """Add the flags for the contents and the form of the report."""
    parser.add_argument(
        "--no-keys",
        dest="count_keys",
        action="store_false",
        help="do not count the keys, which is slow on a node that has just started",
    )
    add_json(parser)


def run(args: argparse.Namespace) -> int:
    # `served` decides the exit status. `settled` also clears it if a running node lags or lacks a
    # connection, and the usage tells whether a database is being restored.
    report = redundancy.settled(lambda: find_status(args, count_keys=args.count_keys))
    report |= status_report.ask_usage(report)
    report["served"] = report["served"] and not report["restoring"]
    print(
        orjson.dumps(report).decode() if args.json else runnable("\n".join(describe(report)), args)
    )
    return 0 if report["served"] else 1


def describe(report: Status) -> list[str]:
    """Return the report as lines of text."""
    lines = [*_if_healthy(report), *alarms(report)]
    standalone = report["mode"] == STANDALONE
    hosted = any(map(is_hosted, report["nodes"]))
    opened = "open" if report["opened"] else "not open yet"
    state = "the groups run a program's own state machine" if hosted else opened
    lines.append(f"config table version {report['table_version']}, {state}")
    lines += _mixed_versions(report["nodes"])
    lines += _unused_machines(report)
    # Each table has one column that only cluster mode shows.
    for titles, rows, of_cluster_mode in (
        (NODE_TITLES, map(node_cells, report["nodes"]), "role"),
        (GROUP_TITLES, map(group_cells, report["groups"]), "buckets"),
    ):
        lines += ["", *_table(titles, rows, without=of_cluster_mode if standalone else "")]
    owned = buckets_owned(report["groups"])
    changes = [line for group in report["groups"] for line in changes_of(group, report["mode"])]
    lines += ["", *changes] if changes else []
    with_buckets = any(group["buckets"] is not None for group in report["groups"])
    if with_buckets:
        lines += [""] if standalone else ["", f"{owned} of {BUCKETS} buckets owned"]
    databases = {group["gid"]: group["databases"] for group in report["groups"]}
    lines += describe_databases(report["mode"], databases)
    if report["buckets_to_move"]:
        what = "databases" if standalone else f"{report['buckets_to_move']} buckets"
        lines.append(f"{what} are waiting to move to other groups")
    lines += move_status.settings(report)
    if report["moves"]:
        moves = [move_status.cells(move) for move in report["moves"]]
        lines += ["", *columns(move_status.TITLES, moves)]
    if freezes := move_status.freezes(report["moved"]):
        lines.append(freezes)
    lines += usage_status.describe(report)
    if not report["opened"]:
        if any(node.get("opening") for node in report["nodes"]):
            lines += ["", "next: wait, as `eraft up` opens the cluster once all machines are up"]
        elif all(group["gid"] == METASERVER_GID for group in report["groups"]):
            then = "" if hosted else ", then eraft meta open"
            lines += ["", f"next: eraft meta join ... for each group{then}"]
        elif with_buckets:
            lines += ["", "next: eraft meta open, once all groups have joined"]
    return lines


def _table(titles: tuple[str, ...], rows: Iterable[tuple[str, ...]], without: str) -> list[str]:
    kept = [title != without for title in titles]
    return columns(tuple(compress(titles, kept)), [tuple(compress(row, kept)) for row in rows])


def _unused_machines(report: Status) -> list[str]:
    """Return a line for each machine that is up, and waits for its first replicas."""
    ready = {it["machine"] for it in report["nodes"] if "error" not in it and not it.get("drained")}
    return [
        f"machine {name} has no replicas; to give it its share: {BALANCE}"
        for name in report.get("unused_machines", ())
        if name in ready
    ]


def _mixed_versions(nodes: list[Status]) -> list[str]:
    """Return a line if the nodes run different versions. It is no alarm: every upgrade has that."""
    found: dict[str, list[int]] = {}
    for node in nodes:
        if "error" not in node:
            found.setdefault(node["version"], []).append(node["node_id"])
    # Pad the numbers, so that 0.9 sorts before 0.10.
    in_order = sorted(found, key=lambda it: [part.zfill(9) for part in it.split(".")])
    parts = [f"eraft {version} on {listed('node', found[version])}" for version in in_order]
    return [f"the nodes run different versions: {'; '.join(parts)}"] if len(found) > 1 else []


def _if_healthy(report: Status) -> list[str]:
    """Return the first lines of the console, unless a problem has to come first."""
    has_alarms = any(problem.level is not Level.NOTE for problem, _ in _problems(report))
    if has_alarms or not report["served"]:
        return []
    is_up = ["error" not in node for node in report["nodes"]]
    leaders = {group["gid"]: leader_of(group) for group in report["groups"]}
    return [ALL_SERVED, summary(is_up, leaders, standalone=report["mode"] == STANDALONE), ""]


def _problems(report: Status) -> list[tuple[Problem, int]]:
    """Return the present problems, the worst first, each with its age in seconds or 0."""
    found = [(it, 0) for it in problems.find(from_status.state(report))]
    found += usage_problems.find(status_report.NO_USAGE | report, report["mode"] == STANDALONE)
    found += ((it, 0) for it in size_problems.of_old_setting(report.get("databases", ())))
    # A problem that is shown only AFTERWARDS is implied by another one while it lasts.
    present = [(problem, age_s) for problem, age_s in found if problem.shown != Shown.AFTERWARDS]
    return sorted(present, key=lambda it: [*Level].index(it[0].level))


def alarms(report: Status) -> list[str]:
    """Return the problems as lines, the worst first."""
    lines = []
    for problem, age_s in _problems(report):
        mark = "" if problem.level is Level.NOTE else "!! "
        age = f", for {duration(age_s)}" if age_s else ""
        step = f"{problem.todo}: {problem.command}" if problem.command else problem.todo
        lines.append(f"{mark}{problem.what.rstrip('.')}{age}")
        lines += [f"   {it}" for it in (problem.why, step) if it]
    return lines


NODE_TITLES = (
    *("node", "machine", "state", "role", "client", "admin"),
    *("table", "uptime", "impl", "pid", "eraft"),
)


def node_cells(node: Status) -> tuple[str, ...]:
    if "error" in node:
        return (
            str(node["node_id"]),
            node.get("machine") or "-",
            "NO ANSWER" if node.get("connected_to") else "DOWN",
            "-",
            "-",
            node["admin"],
            *["-"] * 5,
        )
    state = "up"
    if node["quarantined"]:
        state = "QUARANTINED"
    elif node.get("inactive"):
        state = "INACTIVE"
    return (
        str(node["node_id"]),
        node["machine"] or "-",
        "REFUSED" if node.get("formatted_again") else state,
        node["role"],
        node["client"] or node["client_tls"],
        node["admin"],
        str(node["table_version"]),
        duration(node["uptime_s"]),
        node["impl"],
        str(node["pid"]),
        node["version"],
    )


GROUP_TITLES = (
    *("group", "leader", "term", "commit", "applied"),
    *("log", "buckets", "keys", "replicas"),
)


def group_cells(group: Status) -> tuple[str, ...]:
    name = "0 (metaserver)" if group["gid"] == 0 else str(group["gid"])
    known = leader_of(group)
    leader = f"node {known}" if known else "NONE"
    cells = {it["node_id"]: _replica_cell(it, group["leader"]) for it in group["replicas"]}
    cells |= dict.fromkeys(group["down"], "DOWN") | dict.fromkeys(group["unreached"], "?")
    replicas = " ".join(f"{node_id}:{what}" for node_id, what in sorted(cells.items()))

    def numbers(*names: str) -> list[str]:
        return ["-" if group[name] is None else str(group[name]) for name in names]

    return (
        name,
        leader,
        *numbers("term", "commit", "applied"),
        "-" if group["log_size_bytes"] is None else size(group["log_size_bytes"]),
        *numbers("buckets", "keys"),
        replicas or "-",
    )


def _replica_cell(replica: Status, leader: int | None) -> str:
    """Return what a replica has applied, and its role unless that is clear from the leader."""
    implied = replica["role"] == "follower" or replica["node_id"] == leader
    return f"{replica['applied']}" if implied else f"{replica['role']}@{replica['applied']}"
