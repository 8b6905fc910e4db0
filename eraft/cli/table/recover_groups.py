"""`eraft recover`: disaster recovery of groups that have permanently lost their quorum."""

from __future__ import annotations

import argparse
import sys
import time

from eraft.cli.arguments import Commands, add_command, add_switch, add_timeout, add_value, positive
from eraft.cli.flags import cluster_flags
from eraft.cli.flags.cluster_flags import add_nodes, runnable
from eraft.diagnosis.advice import more_replicas, name_of
from eraft.errors import ConfigError
from eraft.tools import recovery
from eraft.tools.cluster_client import admin, status_report
from eraft.tools.failures import if_interrupted
from eraft.types import METASERVER_GID

ELECTION_S = 5.0
"""How long the command waits for an election before it takes a group for leaderless."""

TEXT = """
Recovers groups that have PERMANENTLY lost a majority of their nodes, including the disks.
This is a last resort. A group that still has a majority needs no recovery. If you can restart
the missing nodes, do that instead, because it loses no data.

The command restarts each group from one surviving node. YOU LOSE ALL WRITES that had not
reached that node, even though clients were told that they succeeded. Usually these are the
writes of the last milliseconds. If the node was cut off, you lose everything since then.
Without --accept-data-loss, the command only shows what has survived, and changes nothing.

The lost replicas never vote again, even if their nodes come back. But never run a majority of
them where they cannot reach this cluster, because they would serve stale data.

If the metaserver (group 0) has also lost its majority, it must be recovered first. It can
restart from any node, because every node has a copy of the config table and of the users.
"""
EXAMPLES = """
  eraft recover all --node 10.0.0.3:26379                              preview the recovery
  eraft recover all --accept-data-loss --node 10.0.0.3:26379
  eraft recover 3 --from 5 --accept-data-loss --node 10.0.0.3:26379    recover group 3 from node 5
  eraft machine balance --node 10.0.0.3:26379                          add replicas afterwards
"""


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "recover",
        run,
        "recover groups that have permanently lost their quorum",
        TEXT,
        EXAMPLES,
    )
    summary = "a group's id, 0 for the metaserver, or `all` for every group without a leader"
    add_value(parser, "gid", "GROUP", _group, summary)
    summary = "recover from the node with this id (default: the node with the newest data)"
    add_value(parser, "--from", "NODE", positive, summary, dest="source")
    add_switch(
        parser, "--anew", "restart a group without any data, if none of its replicas has survived"
    )
    add_switch(
        parser,
        "--accept-data-loss",
        "carry out the recovery; without this flag, the command only shows a preview",
    )
    add_timeout(parser, 60.0, "timeout for each group,")
    add_nodes(parser)


def _group(text: str) -> int | None:
    if text == "all":
        return None
    if not (text.isascii() and text.isdigit()):
        raise argparse.ArgumentTypeError(f"{text} is neither a group number nor `all`")
    return int(text)


def run(args: argparse.Namespace) -> int:
    if args.anew and args.gid is None:
        raise ConfigError("--anew needs the number of one group that has lost all its replicas")
    report = _after_elections(args)
    chosen = recovery.choose_groups(report, args.gid)
    if not chosen:
        print("every group has a leader: none needs to be recovered")
        return 0
    sources: dict[int, int] = {}
    for gid in chosen:
        left = recovery.survivors(report, gid)
        print("\n".join(_describe(report, gid, left)))
        if args.anew:
            sources[gid] = recovery.empty_start_node(report, gid, left, args.source)
            print(f"  it can restart, WITHOUT ANY DATA, on node {sources[gid]}")
        elif left:
            sources[gid] = recovery.choose_source(gid, left, args.source)
            print(f"  it can be recovered from node {sources[gid]}")
        else:
            print("  NO REPLICA IS LEFT")
    if any("error" in node for node in report["nodes"]):
        print("If nodes that are down can be started again, do that: then nothing is lost.")
    if args.accept_data_loss:
        if args.source is None:
            recovery.check_reach(report, chosen)
        sys.stdout.flush()
        with if_interrupted("to continue, run the command again"):
            _recover(args, report, sources)
    else:
        print("Nothing was changed. To recover, add --accept-data-loss.")
    lost = [gid for gid in chosen if gid not in sources]
    for gid in lost:
        anew = runnable(f"eraft recover {gid}", args)
        print(f"{name_of(gid)} has no replica left; to restart it without data: {anew} --anew")
    return 1 if lost else 0


def _recover(
    args: argparse.Namespace, report: status_report.Status, sources: dict[int, int]
) -> None:
    """Recover each group of `sources`, which maps its gid to the node that it restarts from."""
    # `asked` is the admin address at which a node has answered.
    asked = {node["node_id"]: node.get("asked", "") for node in report["nodes"]}
    for gid, source in sources.items():
        accepted = "ACCEPT-TOTAL-LOSS" if args.anew else "ACCEPT-DATA-LOSS"
        admin.ask(asked[source], "RECOVER", gid, accepted)
        recovery.wait_served(gid, asked[source], args.timeout_s)
        print(f"{name_of(gid)} is recovered, with a single replica on node {source}", flush=True)
    if sources:
        machines = (node["machine"] for node in report["nodes"])
        more = runnable(more_replicas(min(sources), machines), args)
        print(
            f"each recovered group has a single replica; to add more, once you have nodes: {more}"
        )


def _after_elections(args: argparse.Namespace) -> status_report.Status:
    """Return the cluster's status, after groups without a leader have had time to elect one."""
    until_s = time.monotonic() + ELECTION_S
    report = cluster_flags.find_status(args)
    if not all(map(status_report.leader_of, report["groups"])):
        print(f"waiting {ELECTION_S:.0f} s, in case groups are electing leaders", file=sys.stderr)
    while time.monotonic() < until_s and not all(map(status_report.leader_of, report["groups"])):
        time.sleep(0.5)
        report = cluster_flags.find_status(args)
    return report


def _describe(report: status_report.Status, gid: int, left: recovery.Survivors) -> list[str]:
    group = next(it for it in report["groups"] if it["gid"] == gid)
    lines = [f"{name_of(gid)} has no leader"]
    for node_id in group["down"]:
        runs = " here, but is running" if node_id in group["unreached"] else ""
        lines.append(f"  node {node_id} does not answer{runs}")
    # `far` says how recent a node's state is. For the metaserver it begins with the table's
    # version.
    for node_id, far in sorted(left.items()):
        if gid == METASERVER_GID:
            lines.append(f"  node {node_id} has version {far[0]} of the config table")
        else:
            is_sound, term, index = far
            suspect = "" if is_sound else ", but IS QUARANTINED"
            lines.append(
                f"  node {node_id} has its log up to entry {index} of term {term}{suspect}"
            )
    return lines
