"""The flags that name a cluster, --node and --dir, and the lookup of its nodes from them."""

import argparse
import re
import shlex
from pathlib import Path

from eraft.cli.arguments import add_path
from eraft.cli.flags import login_flags
from eraft.errors import ConfigError
from eraft.tools.cluster_client.nodes import Nodes, is_hosted
from eraft.tools.cluster_client.status_report import Status, gather
from eraft.tools.failures import CommandFailed
from eraft.tools.settings import address, environment

_COMMAND = re.compile(
    r"eraft (meta (?!adopt)[a-z]+( \d+)*|machine balance|recover (all|\d+)|queues$)", re.MULTILINE
)
"""Matches the suggested commands to which `runnable` adds --node or --dir."""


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
    login_flags.add_flags(parser, again=True)
    return where


def _in_environment() -> list[str]:
    return environment.text("node").replace(",", " ").split()


def runnable(text: str, args: argparse.Namespace) -> str:
    """Return a text whose `eraft` commands name the cluster by the same flags as this command."""
    return _COMMAND.sub(lambda command: with_cluster(command[0], args), text)


def with_cluster(command: str, args: argparse.Namespace) -> str:
    """Return a command line with the flag by which this command has named the cluster, if any."""
    if args.node:
        return f"{command} --node {shlex.quote(args.node[0])}"
    return f"{command} --dir {shlex.quote(args.dir)}" if args.dir else command


def named_nodes(args: argparse.Namespace) -> Nodes:
    """Return the nodes that --node or --dir names, or else ERAFT_NODE."""
    if args.dir is None:
        given = args.node or _in_environment()
        if not given:
            raise ConfigError("name the cluster with --node or --dir")
        for where in given:
            address.parse(where, "--node" if args.node else environment.variable("node"))
        # The node ids are not known yet, so numbers from 0 downwards stand in for them.
        return Nodes({-n: where for n, where in enumerate(given)})
    from eraft.tools.supervisor.local_cluster import cluster_file  # only --dir needs a supervisor

    cluster = cluster_file.read(Path(args.dir).absolute())
    return Nodes({node.id: node.admin for node in cluster.nodes}, cluster.cluster_id)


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


def find_status(args: argparse.Namespace, *, count_keys: bool = False) -> Status:
    """Return the report on the cluster that --node or --dir names."""
    found = named_nodes(args)
    return gather(found.addresses, found.cluster_id, count_keys=count_keys)
