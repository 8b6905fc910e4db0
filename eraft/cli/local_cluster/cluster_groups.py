"""`eraft cluster add-group` and `remove-group`.

Both change the wanted placement in the config table, and show the progress. The groups' leaders
move the buckets, even if the command is interrupted.
"""

from __future__ import annotations

import argparse
import shlex
from pathlib import Path

from eraft.cli.arguments import Commands, add_command, add_json, add_value, positive
from eraft.cli.flags.cluster_flags import runnable
from eraft.cli.table.meta_operations import joined
from eraft.metaserver.replica_placement import new_group
from eraft.tools.failures import CommandFailed, if_interrupted
from eraft.tools.supervisor.lifecycle import move_progress
from eraft.tools.supervisor.lifecycle.member_changes import LEADER_S
from eraft.tools.supervisor.local_cluster import cluster_file
from eraft.tools.supervisor.local_cluster.cluster_file import Cluster
from eraft.tools.supervisor.local_cluster.local_members import LocalMembers

ADD_TEXT = """
Adds a group (shard), rebalances the buckets (hash slots), and waits until they have moved.
It moves as few buckets as possible, and clients can read and write meanwhile. In standalone
mode, the new group stays empty until you move a database to it with `eraft meta move`.

If you interrupt the command, the buckets keep moving, and `eraft status` shows the progress.
Do not run the command again, because that would add another group.
"""
REMOVE_TEXT = """
Moves all buckets (hash slots) of a group to the other groups, and waits until the empty group
has been removed. Clients can read and write meanwhile. The group's id is never reused. You
cannot remove the last group.

If you interrupt the command, the buckets keep moving, and `eraft status` shows the progress.
"""


def add_parsers(inner: Commands) -> None:
    """Add the operations that add and remove groups."""
    add = add_command(
        inner,
        "add-group",
        run_add,
        "add a group, and move its share of the buckets to it",
        ADD_TEXT,
    )
    # `runnable` reads `args.node`, but this command has only --dir.
    add.set_defaults(node=None)
    add.add_argument(
        "--nodes",
        nargs="+",
        metavar="NODE",
        help="the nodes for the group's replicas"
        " (default: the least used nodes, as many as group 1 has)",
    )
    remove = add_command(
        inner,
        "remove-group",
        run_remove,
        "move all buckets of a group to the others, and remove it",
        REMOVE_TEXT,
    )
    add_value(remove, "gid", "GID", positive, "the group's id")
    for operation in (add, remove):
        add_json(operation)


def run_add(args: argparse.Namespace) -> int:
    with cluster_file.changing_members(Path(args.dir).absolute()) as cluster:
        members = LocalMembers(args.dir, cluster, LEADER_S, as_json=args.json)
        named = [cluster.node(name).id for name in args.nodes or ()]
        nodes = named or _least_used(members.placement(), cluster)
        gid = members.join(nodes)
        members.say(runnable("\n".join(joined(gid, nodes)), args))
        # Note the new group for cluster.json now, in case the wait for its buckets is interrupted.
        cluster.follow(members.table())
        with if_interrupted(
            f"the buckets go on moving to group {gid}; do not repeat add-group; to watch:"
            f" {_status_command(args)}"
        ):
            move_progress.rebalance(members.nodes, "add-group")
        members.finish({"added group": gid})
    return 0


def run_remove(args: argparse.Namespace) -> int:
    with cluster_file.changing_members(Path(args.dir).absolute()) as cluster:
        members = LocalMembers(args.dir, cluster, LEADER_S, as_json=args.json)
        members.ask("LEAVE", args.gid)
        with if_interrupted(
            f"the buckets go on moving away from group {args.gid}; to watch:"
            f" {_status_command(args)}"
        ):
            move_progress.wait(members.nodes, "remove-group", move_progress.departure(args.gid))
        members.finish({"removed group": args.gid})
    return 0


def _least_used(placement: dict[int, list[int]], cluster: Cluster) -> list[int]:
    """Return the running nodes with the fewest replicas, as many as the first group has."""
    wanted = len(cluster.groups[0].nodes)
    running = {node.id: node.name for node in cluster.nodes if node.state == "running"}
    if len(running) < wanted:
        raise CommandFailed(f"the new group needs {wanted} running nodes; name fewer with --nodes")
    return new_group(placement, running, wanted)


def _status_command(args: argparse.Namespace) -> str:
    return shlex.join(["eraft", "status", "--dir", args.dir])
