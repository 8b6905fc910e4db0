"""`eraft cluster add-node`, `remove-node` and `replace-node`.

This module starts and stops the node processes and updates cluster.json. The
changes to the groups' members are in `lifecycle/member_changes.py`.
"""

from __future__ import annotations

import argparse
import shlex
import sys
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import Any

import orjson

from eraft.cli.arguments import (
    CommandFailed,
    Commands,
    add_command,
    add_json,
    add_timeout,
    if_interrupted,
)
from eraft.tools.cluster_client import config_table
from eraft.tools.supervisor.lifecycle.member_changes import NEW_NODE, Members
from eraft.tools.supervisor.lifecycle.replica_placement import successor
from eraft.tools.supervisor.local_cluster import cluster_file, cluster_nodes, free_ports
from eraft.tools.supervisor.local_cluster.cluster_file import Cluster, NodeEntry
from eraft.types import METASERVER_GID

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
    add.add_argument(
        "--group",
        type=int,
        action="append",
        default=[],
        metavar="GID",
        help="add a replica of this group (0 is the metaserver); can be repeated",
    )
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
        members = LocalMembers(args, cluster, args.timeout_s)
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
        members = LocalMembers(args, cluster, args.timeout_s, node)
        machines = {it: str(it) for it in members.serving() - {node.id}}
        members.move(node.id, partial(successor, leaving=node.id, machine_of=machines))
        members.remove_node(node)
        members.finish({"removed": node.name, "node_id": node.id})
    return 0


def run_replace(args: argparse.Namespace) -> int:
    chosen = ["--with", args.by] if args.by else []
    again = _resumable("replace-node", args.name, "--dir", args.dir, *chosen)
    with again, cluster_file.changing_members(Path(args.dir).absolute()) as cluster:
        node = cluster.node(args.name)
        members = LocalMembers(args, cluster, args.timeout_s, node)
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


class LocalMembers(Members):
    """The nodes of a local cluster, with their processes and their entries in cluster.json."""

    def __init__(
        self,
        args: argparse.Namespace,
        cluster: Cluster,
        timeout_s: float,
        leaving: NodeEntry | None = None,
    ) -> None:
        """A node that is leaving is asked last: it may be the broken one."""
        running = [it for it in cluster.nodes if it.state == "running"]
        if not running:
            raise CommandFailed(f"no node runs; `eraft cluster start --dir {args.dir}` starts them")
        cluster_nodes.check_release(running)
        nodes = sorted(running, key=lambda it: it is leaving)
        say = partial(print, file=sys.stderr if args.json else sys.stdout, flush=True)
        super().__init__({node.id: node.admin for node in nodes}, say, timeout_s)
        self._directory = Path(args.dir).absolute()
        self._cluster = cluster
        self._json = args.json
        self.wait_led(METASERVER_GID)

    def replacement(self, node: NodeEntry) -> NodeEntry:
        """Return a new node, or the one that an interrupted command has made to replace a node."""
        for begun in self._cluster.nodes:
            if begun.replaces == node.name:
                self._bring_up(begun)
                self.check_serves(begun)
                return begun
        self.plan_move(node.id, lambda *_: NEW_NODE)  # refused before a node is made in vain
        return self.add_node(replaces=node.name)

    def check_serves(self, node: NodeEntry) -> None:
        """Refuse a node that could not take over replicas."""
        if node.id not in self.serving():
            raise CommandFailed(f"{node.name} is not serving; start it first")

    def add_node(self, replaces: str | None = None) -> NodeEntry:
        """Format and start a new node, and wait until it is registered."""
        table, nodes = self.table(), self._cluster.nodes
        made = [node.id for node in nodes]
        # The directory of a node that never registered stays, too.
        made += [int(it.name[1:]) for it in self._directory.glob("n*") if it.name[1:].isdecimal()]
        node_id = max(config_table.next_node(table), 1 + max(made))
        tls, sentinel = bool(nodes[0].setting("tls_cert")), bool(nodes[0].setting("sentinel"))
        count = len(free_ports.port_kinds(tls=tls, sentinel=sentinel))
        base = free_ports.choose_base_port(1, count)
        ports = range(base, base + count)
        node = cluster_nodes.new_node(
            self._directory, node_id, ports, nodes[0].command, sentinel_ports=sentinel
        )
        node.replaces = replaces
        cluster_nodes.format_node(self._cluster, node, config_table.metaserver_peers(table))
        nodes.append(node)  # before the start, so that no interruption loses the process
        self._bring_up(node)
        return node

    def _bring_up(self, node: NodeEntry) -> None:
        """Start the node if it is stopped, and wait until it is registered."""
        if node.state == "stopped":
            cluster_nodes.spawn(self._cluster, node)
            cluster_file.save(self._directory, self._cluster)
        cluster_nodes.wait_answers(node)
        self.wait_registered(node.id)
        self.nodes.know(node.id, node.admin)

    def remove_node(self, node: NodeEntry) -> None:
        """Remove a node without replicas, and stop its process."""
        self.forget(node.id)
        cluster_nodes.stop([node])
        self._cluster.nodes.remove(node)

    def finish(self, result: dict[str, Any]) -> None:
        """Update the groups and their nodes from the config table, and print the result."""
        table = self.table()
        self._cluster.follow(table)
        if self._json:
            print(orjson.dumps({**result, "table_version": table["version"]}).decode())
        else:
            words = ", ".join(f"{key} {value}" for key, value in result.items() if key != "node_id")
            node_id = f", node id {result['node_id']}" if "node_id" in result else ""
            print(words.replace(", by", " by") + node_id)
