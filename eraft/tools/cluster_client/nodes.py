"""Admin client for a cluster, with failover between the nodes that --node or --dir names."""

from __future__ import annotations

import argparse
import re
import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from eraft.cli.arguments import CommandFailed, add_path
from eraft.errors import ConfigError
from eraft.tools.cluster_client import admin, credentials
from eraft.tools.settings import address, environment
from eraft.tools.supervisor.local_cluster import cluster_file
from eraft.types import METASERVER_GID

_COMMAND = re.compile(
    r"eraft (meta (?!adopt)[a-z]+( \d+)*|machine balance|recover (all|\d+)|queues$)", re.MULTILINE
)


@dataclass(slots=True)
class Nodes:
    """The admin addresses of nodes by node id; ids of 0 and below stand for unknown ids."""

    addresses: dict[int, str]
    cluster_id: str = ""

    @property
    def first(self) -> str:
        """The address that is asked first, which is that of the last answer."""
        return next(iter(self.addresses.values()))

    def ask(self, *words: str | bytes | int) -> Any:
        """Send a command to the first node that answers; Refused if the answer is an error."""
        problems = []
        for _ in range(len(self.addresses)):
            try:
                return admin.ask(self.first, *words)
            except admin.Unreachable as error:
                problems.append(error)
                self.rotate()
        if len(problems) == 1:
            raise problems[0]
        raise admin.Unreachable(f"no node answers: {'; '.join(map(str, problems))}")

    def rotate(self) -> None:
        """Move the first node to the end of the order."""
        node_id = next(iter(self.addresses))
        self.addresses[node_id] = self.addresses.pop(node_id)

    def know(self, node_id: int, where: str) -> None:
        """Add a node that can be asked, unless its address is known without its id.

        A node that has replaced another one may have the same address.
        """
        if all(known != where or it > 0 for it, known in self.addresses.items()):
            self.addresses[node_id] = where


def add_nodes(
    parser: argparse.ArgumentParser, *, required: bool = True
) -> argparse._MutuallyExclusiveGroup:
    """Add the flags that name the cluster, for `named_nodes`; return their group."""
    where = parser.add_mutually_exclusive_group(required=required and not _in_environment())
    where.add_argument(
        "--node",
        action="append",
        metavar="HOST:ADMINPORT",
        help="the admin address of any node; repeat it in case one is down"
        " (default: the comma-separated list in ERAFT_NODE)",
    )
    add_path(where, "--dir", "DIR", "the directory of a local cluster, instead of --node")
    credentials.add_flags(parser, again=True)
    return where


def _in_environment() -> list[str]:
    return environment.text("node").replace(",", " ").split()


def runnable(text: str, args: argparse.Namespace) -> str:
    """Return a text whose `eraft` commands name the cluster by the same flags as this command."""
    if not (args.node or args.dir):
        return text
    where = f"--node {args.node[0]}" if args.node else f"--dir {shlex.quote(args.dir)}"
    return _COMMAND.sub(lambda command: f"{command[0]} {where}", text)


def named_nodes(args: argparse.Namespace) -> Nodes:
    """Return the nodes that --node or --dir names, or else ERAFT_NODE."""
    if args.dir is None:
        given = args.node or _in_environment()
        if not given:
            raise ConfigError("name the cluster with --node or --dir")
        for where in given:
            address.parse(where, "--node" if args.node else environment.variable("node"))
        return Nodes({-n: where for n, where in enumerate(given)})
    cluster = cluster_file.read(Path(args.dir).absolute())
    return Nodes({node.id: node.admin for node in cluster.nodes}, cluster.cluster_id)


def is_hosted(status: dict[str, Any]) -> bool:
    """Return whether a node's STATUS is that of a program. Older releases show no buckets then."""
    groups = [it for it in status.get("groups", ()) if it["gid"] != METASERVER_GID]
    return "hosted" in status or any(it["buckets"] is None for it in groups)


def all_nodes(args: argparse.Namespace) -> Nodes:
    """Return all nodes of the cluster that --node or --dir names, so that one may die meanwhile.

    Raises:
        CommandFailed: the cluster is a program's, so it has no keys to copy or to restore.
    """
    nodes = named_nodes(args)
    if is_hosted(nodes.ask("STATUS")):
        raise CommandFailed(
            "this cluster runs a program's own state machine, and this command handles only Redis"
            " keys: see docs/library/members.md"
        )
    for node_id, node in nodes.ask("STATUS", "TABLE")["nodes"].items():
        nodes.know(int(node_id), node["admin"])
    return nodes
