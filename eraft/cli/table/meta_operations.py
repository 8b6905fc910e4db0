"""`eraft meta`: changes to the config table, queries and history."""

from __future__ import annotations

import argparse
import contextlib
import sys
from datetime import datetime
from typing import Any

import orjson

from eraft.cli import admin
from eraft.cli.arguments import CommandFailed, Commands, add_command, add_json, positive
from eraft.cli.lifecycle import config_table
from eraft.cli.lifecycle.member_changes import Members
from eraft.cli.nodes import Nodes, add_nodes, named_nodes, runnable
from eraft.cli.status import database_status, move_status
from eraft.cli.table import move_operations
from eraft.cli.table.meta_request import ask, change, sends, show
from eraft.databases import MODES

START_S = 10.0
"""How long `join` and `replicas` wait for nodes that have not registered yet."""

TEXT = """
The config table has the group of each bucket (hash slot), the nodes of each
group's replicas, and the addresses of each node. Every change makes the next
version, and every version can be read again. Give the admin address of any node,
or of several in case one is down: it passes the request on to the metaserver. For a
local cluster, --dir is enough.

First let all groups join. Then open the table, once: this splits the 16384
buckets between the groups. `join` and `replicas` wait up to 10 s for nodes that
have not registered yet.

Later `rebalance`, `move` and `leave` move buckets between groups while clients use
them. These commands return at once, or with --wait when the buckets have moved.
Each can be repeated: what is already under way does not begin again.
"""
EXAMPLES = """
  eraft meta join 1 1 2 3 --node 127.0.0.1:26379     group 1 on the nodes 1, 2 and 3
  eraft meta join 2 1 2 3 --node 127.0.0.1:26379
  eraft meta open --node 127.0.0.1:26379             split the buckets between them
  eraft meta query --node 127.0.0.1:26379            the newest version
  eraft meta replicas 1 --add 4 --remove 3 --node 127.0.0.1:26379
  eraft meta forget 3 --node 127.0.0.1:26379         once no group needs node 3
  eraft meta rebalance --wait --node 127.0.0.1:26379 give groups that joined later their share
  eraft meta move 2 0-4095 8192 --node 127.0.0.1:26379
  eraft meta move 2 db3 --node 127.0.0.1:26379       a database, in standalone mode
  eraft meta leave 1 --node 127.0.0.1:26379          move all buckets of group 1, then remove it
  eraft meta log --node 127.0.0.1:26379              what has changed, and when
  eraft meta query 2 --node 127.0.0.1:26379          version 2
"""
REPLICAS_TEXT = """
Changes which nodes have a replica of a group (0: the metaserver). The command
returns when the config table has the change; the group's leader then carries it
out. A new replica is a learner until it has caught up. Then it becomes a voter,
and the old replica is removed in the same step. `eraft status` shows the
progress. A node in both lists gets a new replica in place of its old one. The
leader waits with a step that would cost the group its quorum.
"""
MODE_TEXT = """
In cluster mode, the default, clients are those of Redis Cluster. In standalone mode
every node appears as one whole Redis with 16 databases. Once the cluster is open, its
mode is final.
"""
LOG_TEXT = """
Shows when each version of the config table was made, and what it has changed: the
last 32 versions up to VERSION. The times are those of the nodes that passed on the
requests.
"""
ADOPT_TEXT = """
Gives a node the config table of another node. It is for a node that was down while
all others were replaced: the addresses that it knows no longer lead to them.
"""


def add_parser(commands: Commands) -> None:
    parser = add_command(commands, "meta", None, "change and show the config table", TEXT, EXAMPLES)
    inner = parser.add_subparsers(title="operations", metavar="OPERATION", required=True)

    join = add_command(inner, "join", run_join, "add a group on some nodes")
    join.add_argument("gid", type=positive, metavar="GID", help="the new group's number")
    join.add_argument("nodes", type=positive, nargs="+", metavar="NODE_ID", help="one per replica")
    join.add_argument(
        "--weight", type=positive, metavar="N", help="share of the buckets (default 1)"
    )
    replicas = add_command(
        inner, "replicas", run_replicas, "add and remove replicas of a group", REPLICAS_TEXT
    )
    replicas.add_argument("gid", type=int, help="the group's number, 0 for the metaserver")
    for flag, what in (("--add", "get a new replica"), ("--remove", "lose theirs")):
        replicas.add_argument(
            flag, type=positive, nargs="+", default=[], metavar="node_id", help=f"nodes that {what}"
        )
    forget = add_command(
        inner,
        "forget",
        sends("FORGET", "node_id"),
        "remove a node without replicas; its id is never used again",
    )
    forget.add_argument("node_id", type=positive)
    mode = add_command(
        inner, "mode", sends("MODE", "mode"), "choose the mode, before `open`", MODE_TEXT
    )
    mode.add_argument("mode", choices=MODES)
    add_command(inner, "open", sends("OPEN"), "split the buckets between the groups, once")
    query = add_command(inner, "query", run_query, "show a version of the table")
    query.add_argument(
        "version", type=int, nargs="?", metavar="VERSION", help="default: the newest"
    )
    log = add_command(inner, "log", run_log, "show what each version has changed", LOG_TEXT)
    log.add_argument(
        "version", type=int, nargs="?", metavar="VERSION", help="the last one: default the newest"
    )
    log.add_argument("--all", action="store_true", help="from the first version on")
    adopt = add_command(
        inner, "adopt", run_adopt, "give a node the config table of another one", ADOPT_TEXT
    )
    adopt.add_argument(
        "--from",
        dest="source",
        required=True,
        metavar="HOST:ADMINPORT",
        help="admin address of a node that is up to date",
    )
    adopt.add_argument(
        "--node",
        required=True,
        metavar="HOST:ADMINPORT",
        help="admin address of the node that gets the table",
    )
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
    """Warn of nodes whose peer address is another port. A node that is down is no mistake."""
    try:
        nodes = known.ask("STATUS", "TABLE")["nodes"]
    except admin.WrongPort:
        raise
    except admin.Unreachable:
        return
    for node_id, node in nodes.items():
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
    status = change(args, "JOIN", args.gid, *args.nodes, *weight)
    if not args.json:
        print(runnable("\n".join(joined(args.gid, args.nodes)), args))
    return status


def joined(gid: int, nodes: list[int]) -> list[str]:
    """Return lines that say which group `join` has made, with a warning if that looks wrong."""
    count = len(nodes)
    lines = [
        f"group {gid} has joined: replicas on nodes {', '.join(map(str, nodes))}; it has no buckets"
    ]
    if count == 1 or count % 2 == 0:
        better = max(3, count + 1)
        replicas = "1 replica tolerates" if count == 1 else f"{count} replicas tolerate"
        lines.append(
            f"warning: {replicas} {(count - 1) // 2} dead nodes, {better} would"
            f" tolerate {better // 2}: eraft meta replicas {gid} --add NODE_ID"
        )
    return lines


def run_replicas(args: argparse.Namespace) -> int:
    _wait_registered(args, args.add)
    words = [args.gid, "ADD", *args.add, "REMOVE", *args.remove]
    return change(args, "REPLICAS", *words)


def run_adopt(args: argparse.Namespace) -> int:
    # Not META QUERY: the metaserver may need this very node for its majority.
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
    table = ask(named_nodes(args), "QUERY", *version)
    print(orjson.dumps(table).decode() if args.json else runnable("\n".join(describe(table)), args))
    return 0


def run_log(args: argparse.Namespace) -> int:
    versions: list[dict[str, Any]] = []
    last = [] if args.version is None else [args.version]
    while True:
        older = ask(named_nodes(args), "LOG", *last)["versions"]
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
        if group["joining"]:
            joining = " ".join(map(str, group["joining"]))
            lines.append(f"group {gid}: joining: replica {joining}")
        for replica in group["leaving"]:
            old, node = replica["replica_id"], replica["node_id"]
            lines.append(f"group {gid}: leaving: replica {old} on node {node}")
    for epoch, start, end, src, dst, cancelling in table["moves"]:
        state = "is being cancelled" if cancelling else "is under way"
        lines.append(f"move {epoch}: buckets {start}-{end} from group {src} to {dst} {state}")
    for start, end, gid in table["wanted"]:
        lines.append(f"buckets {start}-{end} are to move to group {gid}")
    lines += database_status.describe(config_table.mode(table), config_table.databases(table))
    return lines + move_status.settings(table)
