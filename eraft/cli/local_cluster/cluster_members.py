"""`eraft cluster add-node`, `remove-node` and `replace-node`."""

from __future__ import annotations

import argparse
import shlex
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

from eraft.cli.arguments import Commands, add_command, add_json, add_timeout, add_value
from eraft.metaserver.replica_placement import successor
from eraft.tools.failures import CommandFailed, if_interrupted
from eraft.tools.supervisor.lifecycle.member_changes import NEW_NODE
from eraft.tools.supervisor.local_cluster import cluster_file
from eraft.tools.supervisor.local_cluster.local_members import LocalMembers

ADD_TEXT = """
Formats and starts a new node with the same settings as the others, and waits until it has
registered. The node has no replicas at first. With --group, the command also adds a replica
of that group to the node, and waits until the replica is a voter.
"""
REMOVE_TEXT = """
Removes a node from the cluster. The node may be down. Each of its replicas moves to another
node: the one with the fewest replicas among those that are not in the group yet. If there is
no such node, the group continues with fewer replicas. The command then removes the node from
the config table and stops it. The node's directory stays, and its id is never reused.

The command refuses if a group would lose its quorum or its last replica, or is already
changing its members.
"""
REPLACE_TEXT = """
Replaces a node with a new one, or with an existing one (--with NODE), while the cluster keeps
serving. Use it if a node has lost its disk, or if the node or one of its replicas is
quarantined. The replacement joins each group of the old node, and copies the data from the
other replicas.

The old node may be down. The command stops it at the end, and keeps its directory. If you
run the command again after an interruption, it continues with the node that it has created.
It refuses if a group has no quorum without the old node, or is already changing its members.
"""


def add_parsers(inner: Commands) -> None:
    """Add the operations that add, remove and replace nodes."""
    add = add_command(inner, "add-node", run_add, "add a node", ADD_TEXT)
    summary = "add a replica of this group (0 is the metaserver); can be repeated"
    add_value(add, "--group", "GID", int, summary, action="append", default=[])
    remove = add_command(
        inner, "remove-node", run_remove, "move a node's replicas away and remove it", REMOVE_TEXT
    )
    replace = add_command(
        inner,
        "replace-node",
        run_replace,
        "replace a node, even one that is down or damaged",
        REPLACE_TEXT,
    )
    replace.add_argument(
        "--with",
        dest="by",
        metavar="NODE",
        help="use this existing node as the replacement (default: create a new node)",
    )
    for operation in (remove, replace):
        operation.add_argument(
            "name", metavar="NODE", help="the node's name, such as n1, or its id"
        )
    for operation in (add, remove, replace):
        add_timeout(operation, 600.0)
        add_json(operation)


def run_add(args: argparse.Namespace) -> int:
    with cluster_file.changing_members(Path(args.dir).absolute()) as cluster:
        members = LocalMembers(args.dir, cluster, args.timeout_s, as_json=args.json)
        for gid in args.group:
            members.check(gid, NEW_NODE)  # before a node is made in vain
        node = members.add_node()
        for gid in args.group:
            members.add(gid, node.id)
        members.finish({"added": node.name, "node_id": node.id})
    return 0


def run_remove(args: argparse.Namespace) -> int:
    again = _resumable("remove-node", args.name, "--dir", args.dir)
    with again, cluster_file.changing_members(Path(args.dir).absolute()) as cluster:
        node = cluster.node(args.name)
        if len(cluster.nodes) == 1:
            raise CommandFailed(f"{node.name} is the only node of the cluster")
        members = LocalMembers(args.dir, cluster, args.timeout_s, node, as_json=args.json)
        # `successor` keeps replicas on different machines, so each local node counts as a machine.
        machines = {it: str(it) for it in members.usable() if it != node.id}
        members.move(node.id, partial(successor, leaving=node.id, machine_of=machines))
        members.remove_node(node)
        members.finish({"removed": node.name, "node_id": node.id})
    return 0


def run_replace(args: argparse.Namespace) -> int:
    chosen = ["--with", args.by] if args.by else []
    again = _resumable("replace-node", args.name, "--dir", args.dir, *chosen)
    with again, cluster_file.changing_members(Path(args.dir).absolute()) as cluster:
        node = cluster.node(args.name)
        members = LocalMembers(args.dir, cluster, args.timeout_s, node, as_json=args.json)
        new = cluster.node(args.by) if args.by else members.replacement(node)
        if new is node:
            raise CommandFailed(f"{node.name} cannot be replaced by itself")
        if args.by:
            members.check_serves(new)
        members.move(node.id, lambda *_: new.id)
        members.remove_node(node)
        members.finish({"replaced": node.name, "by": new.name, "node_id": new.id})
    return 0


def _resumable(*words: str) -> AbstractContextManager[None]:
    """After an interruption, name the command that finishes the work."""
    command = shlex.join(["eraft", "cluster", *words])
    return if_interrupted(f"to finish, run: {command}")
