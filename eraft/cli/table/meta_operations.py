"""`eraft meta`: changes to the config table, queries and history."""

from __future__ import annotations

import argparse
import contextlib
import sys
from datetime import datetime
from functools import partial
from typing import Any

import orjson

from eraft.cli.arguments import (
    Commands,
    add_command,
    add_count,
    add_json,
    add_operations,
    add_switch,
    add_value,
    positive,
)
from eraft.cli.flags.cluster_flags import add_nodes, named_nodes, runnable, with_cluster
from eraft.cli.table import mode_choice, move_operations
from eraft.cli.table.meta_request import change, sends, show
from eraft.databases import MODES
from eraft.quoting import counted
from eraft.tools.cluster_client import admin, config_table, move_status
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.cluster_client.status_report import ask_metaserver, describe_databases
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle import default_password
from eraft.tools.supervisor.lifecycle.member_changes import Members

START_S = 10.0
"""How long `join` and `replicas` wait for nodes that have not registered yet."""

TEXT = """
Shows and changes the config table. This table records which group (shard) owns each bucket
(hash slot), which nodes hold each group's replicas, and the addresses of each node. Every
change creates a new version, and you can still read the old ones.

The metaserver (group 0) stores the table, and any node forwards requests to it. Name a node
with --node, or several in case one is down. For a local cluster, give --dir instead.

To set up a cluster, add each group with `join`. Then run `open` once, which divides the 16384
buckets between the groups. The cluster is in standalone mode, unless you run `mode cluster`
before `open`. `join` and `replicas` wait up to 10 s for nodes that have not registered yet.

Later, `rebalance`, `move` and `leave` move buckets between groups while clients use them.
They return immediately, unless you give --wait. You can safely repeat them, because they do
not restart a move that is in progress.
"""
EXAMPLES = """
  eraft meta join 1 1 2 3 --node 127.0.0.1:26379      add group 1 on nodes 1, 2 and 3
  eraft meta join 2 1 2 3 --node 127.0.0.1:26379
  eraft meta open --node 127.0.0.1:26379              divide the buckets between the groups
  eraft meta query --node 127.0.0.1:26379             show the newest version
  eraft meta replicas 1 --add 4 --remove 3 --node 127.0.0.1:26379
  eraft meta forget 3 --node 127.0.0.1:26379          remove node 3, once it has no replicas
  eraft meta rebalance --wait --node 127.0.0.1:26379  move buckets to groups that joined later
  eraft meta move 2 0-4095 8192 --node 127.0.0.1:26379
  eraft meta move 2 db3 --node 127.0.0.1:26379        move a database, in standalone mode
  eraft meta leave 1 --node 127.0.0.1:26379           empty group 1, and then remove it
  eraft meta log --node 127.0.0.1:26379               show what has changed, and when
  eraft meta query 2 --node 127.0.0.1:26379           show version 2
"""
REPLICAS_TEXT = """
Changes which nodes hold the replicas of a group. The command returns once the config table
records the change. The group's leader then carries it out, and `eraft status` shows the
progress.

A new replica is a learner until it has caught up. Then it becomes a voter, and the old replica
is removed in the same step. The leader delays any step that would cost the group its quorum.
If you name a node in both --add and --remove, it gets a new replica in place of its old one.
"""
MODE_TEXT = """
Sets the mode of a new cluster. In standalone mode, the default, every node acts as a single
Redis with 16 databases. In cluster mode, clients must support Redis Cluster. You cannot
change the mode after `eraft meta open`.
"""
OPEN_TEXT = """
Opens a new cluster: it divides the buckets between the groups, and makes the mode final.

If the user `default` has no password, --password-file sets it first, unless --user names
another user.
"""
LOG_TEXT = """
Shows when each version of the config table was created, and what it changed. By default, the
command lists the last 32 versions up to VERSION. Each time comes from the clock of the node
that forwarded the request.
"""
ADOPT_TEXT = """
Copies the config table from one node to another. Use it for a node that was down while all
other nodes were replaced. Such a node knows only outdated addresses, so it cannot find the
cluster by itself.
"""


def add_parser(commands: Commands) -> None:
    inner = add_operations(
        commands, "meta", "show and change the groups, replicas and buckets", TEXT, EXAMPLES
    )

    join = add_command(inner, "join", run_join, "add a group with replicas on the given nodes")
    add_value(join, "gid", "GID", positive, "the new group's id")
    add_value(join, "nodes", "NODE_ID", positive, "the nodes that each get a replica", nargs="+")
    add_count(join, "--weight", "the group's relative share of the buckets (default 1)")
    replicas = add_command(
        inner, "replicas", run_replicas, "add and remove replicas of a group", REPLICAS_TEXT
    )
    replicas.add_argument("gid", type=int, help="the group's id, or 0 for the metaserver")
    for flag, what in (("--add", "get a new replica"), ("--remove", "lose their replica")):
        summary = f"the nodes that {what}"
        add_value(replicas, flag, "node_id", positive, summary, nargs="+", default=[])
    forget = add_command(
        inner,
        "forget",
        sends("FORGET", "node_id"),
        "remove a node that has no replicas; its id is never reused",
    )
    forget.add_argument("node_id", type=positive)
    mode = add_command(
        inner, "mode", run_mode, "choose cluster or standalone mode, before `open`", MODE_TEXT
    )
    mode.add_argument("mode", choices=MODES)
    add_command(
        inner,
        "open",
        run_open,
        "open a new cluster by dividing the buckets between its groups",
        OPEN_TEXT,
    )
    query = add_command(inner, "query", run_query, "show the config table")
    log = add_command(inner, "log", run_log, "show the history of the config table", LOG_TEXT)
    for operation, what in ((query, "version to show"), (log, "last version to list")):
        summary = f"the {what} (default: the newest)"
        add_value(operation, "version", "VERSION", int, summary, nargs="?")
    add_switch(log, "--all", "list all versions, starting with the first")
    adopt = add_command(
        inner,
        "adopt",
        run_adopt,
        "copy the config table to a node that cannot find the cluster",
        ADOPT_TEXT,
    )
    add_address = partial(adopt.add_argument, required=True, metavar="HOST:ADMINPORT")
    add_address("--from", dest="source", help="the admin address of a node that is up to date")
    add_address("--node", help="the admin address of the node that gets the table")
    move_operations.add_parsers(inner)
    for operation in inner.choices.values():
        add_json(operation)
        if operation is not adopt:
            add_nodes(operation)


def _wait_registered(args: argparse.Namespace, nodes: list[int]) -> None:
    """Wait until the nodes have registered, which they do shortly after their start."""
    known = named_nodes(args)
    _check_ports(known)
    members = Members(
        known.addresses, lambda why: print(f"waiting: {why}", file=sys.stderr), START_S
    )
    with contextlib.suppress(CommandFailed):  # the reply to the request will say what is wrong
        for node_id in nodes:
            members.wait_registered(node_id)


def _check_ports(known: Nodes) -> None:
    """Warn of unregistered nodes whose peer address leads to another kind of port.

    A node that is down gets no warning.
    """
    try:
        nodes = known.ask("STATUS", "TABLE")["nodes"]
    except admin.WrongPort:
        raise
    except admin.Unreachable:
        return
    for node_id, node in nodes.items():
        # A node has a store id in the table once it has registered.
        found = "" if node["store_id"] else admin.whose_port(node["peer"])
        if found not in ("", admin.PEERS):
            print(
                f"warning: node {node_id} has the peer address {node['peer']} in `eraft init"
                f" --metaserver`, but that port is for {found}, not for {admin.PEERS}",
                file=sys.stderr,
            )


def run_join(args: argparse.Namespace) -> int:
    _wait_registered(args, args.nodes)
    weight = [] if args.weight is None else ["WEIGHT", args.weight]
    has_set_mode = mode_choice.apply_default(named_nodes(args))
    status = change(args, "JOIN", args.gid, *args.nodes, *weight)
    if not args.json:
        print(runnable("\n".join(joined(args.gid, args.nodes)), args))
        if has_set_mode:
            command = with_cluster("eraft meta mode cluster", args)
            print(f"the cluster is in standalone mode; for a Redis Cluster, run now: {command}")
    return status


def run_mode(args: argparse.Namespace) -> int:
    mode_choice.apply_default(named_nodes(args))
    return change(args, "MODE", args.mode)


def run_open(args: argparse.Namespace) -> int:
    nodes = named_nodes(args)
    table = ask_metaserver(nodes, "QUERY")
    if not table["opened"]:
        default_password.apply(nodes.first, default_password.login_digest())
    status = change(args, "OPEN")
    if not args.json:
        print(f"the cluster is open, in {config_table.mode(table)} mode")
    return status


def joined(gid: int, nodes: list[int]) -> list[str]:
    """Return lines that say which group `join` has made, with a warning if that looks wrong."""
    count = len(nodes)
    lines = [
        f"group {gid} has joined: replicas on nodes {', '.join(map(str, nodes))}; it has no buckets"
    ]
    if count == 1 or count % 2 == 0:
        better = max(3, count + 1)
        replicas = counted(count, "replica tolerates", "replicas tolerate")
        lines.append(
            f"warning: {replicas} {(count - 1) // 2} failed nodes, but {better} would tolerate"
            f" {better // 2}; to add one: eraft meta replicas {gid} --add NODE_ID"
        )
    return lines


def run_replicas(args: argparse.Namespace) -> int:
    _wait_registered(args, args.add)
    words = [args.gid, "ADD", *args.add, "REMOVE", *args.remove]
    return change(args, "REPLICAS", *words)


def run_adopt(args: argparse.Namespace) -> int:
    # Read the source's own copy of the table. META QUERY needs a majority of the metaserver, which
    # may depend on the very node that is outdated.
    table = admin.ask(args.source, "STATUS", "TABLE")
    update = orjson.dumps({"table": table, "diffs": []})
    answer = admin.ask(args.node, "ADOPT", update)
    if answer["version"] > table["version"]:
        raise CommandFailed(
            f"{args.node} has config table {answer['version']}, {args.source} only"
            f" {table['version']}: are --from and --node the wrong way round?"
        )
    return show(args, "adopt", answer)


def run_query(args: argparse.Namespace) -> int:
    version = [] if args.version is None else [args.version]
    table = ask_metaserver(named_nodes(args), "QUERY", *version)
    print(orjson.dumps(table).decode() if args.json else runnable("\n".join(describe(table)), args))
    return 0


def run_log(args: argparse.Namespace) -> int:
    versions: list[dict[str, Any]] = []
    last = [] if args.version is None else [args.version]
    while True:
        older = ask_metaserver(named_nodes(args), "LOG", *last)["versions"]
        versions = older + versions
        if not args.all or not older or older[0]["version"] <= 1:
            break
        last = [older[0]["version"] - 1]
    print(
        orjson.dumps(versions).decode()
        if args.json
        else "\n".join(history(versions) or ["no changes yet"])
    )
    return 0


def history(versions: list[dict[str, Any]]) -> list[str]:
    """Return versions of the config table as lines of text, one for each change."""
    lines = []
    for found in versions:
        when = datetime.fromtimestamp(found["time_ms"] / 1000).isoformat(" ", "seconds")
        start = f"{found['version']:>6}  {when if found['time_ms'] else '-':19}"
        for text in found["changes"]:
            lines.append(f"{start}  {text}")
            start = " " * len(start)
    return lines


def describe(table: dict[str, Any]) -> list[str]:
    """Return the config table as lines of text."""
    lines = [f"version {table['version']}, {'open' if table['opened'] else 'not open yet'}"]
    for node_id, node in sorted(table["nodes"].items(), key=lambda item: int(item[0])):
        lines.append(
            f"node {node_id}: client {node['client']}, peer {node['peer']}, admin {node['admin']}"
            if node["store_id"]
            else f"node {node_id}: peer {node['peer']}, has not registered yet"
        )
    for gid, group in sorted(table["groups"].items(), key=lambda item: int(item[0])):
        nodes = ", ".join(str(replica["node_id"]) for replica in group["replicas"])
        ranges = [(start, end) for start, end, owner in table["buckets"] if owner == int(gid)]
        count = sum(end - start + 1 for start, end in ranges)
        shown = " ".join(f"{start}-{end}" for start, end in ranges)
        share = f"weight {group['weight']}" if group["weight"] else "leaving"
        what = "metaserver" if gid == "0" else f"{share}, {count} buckets {shown}"
        lines.append(f"group {gid}: nodes {nodes}; {what.strip()}")
        if wanted := group.get("wanted_replicas"):
            lines.append(f"group {gid}: should have {wanted} replicas")
        if group["joining"]:
            joining = " ".join(map(str, group["joining"]))
            lines.append(f"group {gid}: joining: replica {joining}")
        for replica in group["leaving"]:
            old = replica["replica_id"]
            node = replica["node_id"]
            lines.append(f"group {gid}: leaving: replica {old} on node {node}")
    lines += [f"machine {name} is drained" for name in config_table.drained(table)]
    for epoch, start, end, src, dst, cancelling in table["moves"]:
        state = "is being cancelled" if cancelling else "is under way"
        lines.append(f"move {epoch}: buckets {start}-{end} from group {src} to {dst} {state}")
    for start, end, gid in table["wanted"]:
        lines.append(f"buckets {start}-{end} will move to group {gid}")
    lines += describe_databases(config_table.mode(table), config_table.databases(table))
    return lines + move_status.settings(table)
