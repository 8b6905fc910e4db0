"""`eraft upgrade`: the status of a rolling upgrade, and its final step."""

from __future__ import annotations

import argparse

from eraft import features
from eraft.cli.arguments import Commands, add_command, add_operations
from eraft.cli.flags import cluster_flags
from eraft.cli.flags.cluster_flags import add_nodes, named_nodes
from eraft.tools.cluster_client import admin
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal import layout

TEXT = """
Checks and finishes a rolling upgrade. Nodes with the old and the new version of eraft can run
in one cluster. Until you run `finish`, the cluster uses only the formats and protocols that
both versions know, and you can downgrade any node. Run `finish` once all nodes have the new
version. After that, the cluster uses the new formats and protocols.
"""
EXAMPLES = """
  eraft upgrade status --node 10.0.0.1:26379
  eraft upgrade finish --node 10.0.0.1:26379
"""
REDELIVER_HINT = """
A popped element still goes to one client at most, and can be lost with that client's node.
For job queues, let it be delivered again in that case:
  redis-cli CONFIG SET redeliver blocking"""


def add_parser(commands: Commands) -> None:
    inner = add_operations(
        commands, "upgrade", "check and finish a rolling upgrade", TEXT, EXAMPLES
    )
    for name, run, summary in (
        ("status", run_status, "show which version each node runs"),
        (
            "finish",
            run_finish,
            "switch to the new formats and protocols; you cannot downgrade afterwards",
        ),
    ):
        add_nodes(add_command(inner, name, run, summary))


def run_status(args: argparse.Namespace) -> int:
    report = cluster_flags.find_status(args)
    table = named_nodes(args).ask("STATUS", "TABLE")
    rows: list[tuple[str, ...]] = [
        (
            str(node["node_id"]),
            node.get("version", "-"),
            str(table["nodes"].get(str(node["node_id"]), {}).get("protocol", "-")),
        )
        for node in report["nodes"]
    ]
    print("\n".join(layout.columns(("node", "eraft", "formats and protocols"), rows)))
    newest = max(node["protocol"] for node in table["nodes"].values())
    print(f"\nthe cluster uses version {table['protocol']} of formats and protocols")
    if newest > table["protocol"]:
        print("once all nodes have the new version, run: eraft upgrade finish")
    return 0


def run_finish(args: argparse.Namespace) -> int:
    nodes = named_nodes(args)
    table = nodes.ask("META", "QUERY")
    if "protocol" not in table:
        raise CommandFailed(f"{nodes.first}: {admin.EARLIER}")
    newest = max(node["protocol"] for node in table["nodes"].values())
    if newest == table["protocol"]:
        raise CommandFailed(f"the cluster already uses version {newest}, the newest that it knows")
    nodes.ask("META", "UPGRADE", newest)
    print(f"the cluster uses version {newest} of formats and protocols")
    if table["protocol"] < features.TICKETS <= newest:
        print(REDELIVER_HINT)
    return 0
