"""`eraft upgrade`: the status of a rolling upgrade, and its final step."""

from __future__ import annotations

import argparse
import sys
import time
from math import inf
from typing import Final

from eraft import features, limits
from eraft.cli.arguments import Commands, add_command, add_operations
from eraft.cli.flags import cluster_flags
from eraft.cli.flags.cluster_flags import add_nodes, named_nodes
from eraft.tools.cluster_client import admin, status_report
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import CommandFailed
from eraft.tools.terminal import layout

TEXT = """
Checks and finishes a rolling upgrade. Nodes with the old and the new version of eraft can run
in one cluster. Until you run `finish`, the cluster uses only the formats and protocols that
both versions know, and you can downgrade any node. Run `finish` once all nodes and the
archiver have the new version. After that, the cluster uses the new formats and protocols.
"""
EXAMPLES = """
  eraft upgrade status --node 10.0.0.1:26379
  eraft upgrade finish --node 10.0.0.1:26379
"""
REDELIVER_HINT = """
A popped element still goes to one client at most, and can be lost with that client's node.
For job queues, let it be delivered again in that case:
  redis-cli CONFIG SET redeliver blocking"""
_FOR_ARCHIVER: Final = "TRYAGAIN "
"""The code with which a node refuses the upgrade because of the archiver."""
_POLL_S: Final = 0.5
_ARCHIVER_S: Final = limits.ARCHIVER_SILENT_S + 2
"""How long `finish` retries while a node refuses because of an old archiver. By then the node has
noticed an archiver that was stopped just before this command."""


def add_parser(commands: Commands) -> None:
    inner = add_operations(
        commands, "upgrade", "check and finish a rolling upgrade", TEXT, EXAMPLES
    )
    for name, run, summary in (
        ("status", run_status, "show which version each node and the archiver run"),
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
    archives = [it["archive"] for it in report["nodes"] if it.get("archive")]
    if archives:
        rows.append(_archiver_row(archives))
    print("\n".join(layout.columns(("node", "eraft", "formats and protocols"), rows)))
    newest = max(node["protocol"] for node in table["nodes"].values())
    print(f"\nthe cluster uses version {table['protocol']} of formats and protocols")
    if newest > table["protocol"]:
        who = "all nodes and the archiver" if archives else "all nodes"
        print(f"once {who} have the new version, run: eraft upgrade finish")
    return 0


def _archiver_row(archives: list[status_report.Status]) -> tuple[str, ...]:
    """Return the archiver's row of the table, from the node that has heard from it last."""
    running = [it for it in archives if _knows_archiver(it)]
    if not running:
        return "archiver", "-", "-"
    last = min(running, key=lambda it: it["silent_s"])
    return "archiver", last["version"], str(last["protocol"])


def _knows_archiver(archive: status_report.Status) -> bool:
    """Return whether a node knows the version of a running archiver. Earlier releases do not."""
    return bool(archive.get("version")) and archive["silent_s"] < limits.ARCHIVER_SILENT_S


def run_finish(args: argparse.Namespace) -> int:
    nodes = _by_news_of_the_archiver(cluster_flags.find_status(args))
    table = nodes.ask("META", "QUERY")
    if "protocol" not in table:
        raise CommandFailed(f"{nodes.first}: {admin.EARLIER}")
    newest = max(node["protocol"] for node in table["nodes"].values())
    if newest == table["protocol"]:
        raise CommandFailed(f"the cluster already uses version {newest}, the newest that it knows")
    _upgrade(nodes, newest)
    print(f"the cluster uses version {newest} of formats and protocols")
    # This upgrade has brought tickets, with which popped jobs can be delivered again.
    if table["protocol"] < features.TICKETS <= newest:
        print(REDELIVER_HINT)
    archive = nodes.ask("STATUS").get("archive")
    if archive and not _knows_archiver(archive):
        print("warning: the archiver is silent: start it with the new version", file=sys.stderr)
    return 0


def _by_news_of_the_archiver(report: status_report.Status) -> Nodes:
    """Return the nodes that answer, first the one that has heard from the archiver last.

    The node that is asked decides whether the archiver is too old, and some nodes may not hear from
    the archiver at all.
    """

    def silence_s(node: status_report.Status) -> tuple[bool, float]:
        archive = node.get("archive") or {}
        silent_s = archive.get("silent_s")
        return not archive, inf if silent_s is None else silent_s

    answering = [it for it in report["nodes"] if "error" not in it]
    # Nodes that were removed from the cluster come last. `asked` is the admin address at which a
    # node has answered.
    answering.sort(key=lambda it: (it.get("removed", False), silence_s(it)))
    return Nodes({it["node_id"]: it["asked"] for it in answering})


def _upgrade(nodes: Nodes, protocol: int) -> None:
    """Let the cluster use a version; wait for an archiver that is just being restarted."""
    deadline_s = time.monotonic() + _ARCHIVER_S
    while True:
        try:
            nodes.ask("META", "UPGRADE", protocol)
            return
        except admin.Refused as error:
            if not str(error).startswith(_FOR_ARCHIVER):
                raise
            if time.monotonic() > deadline_s:
                raise CommandFailed(str(error).removeprefix(_FOR_ARCHIVER)) from None
        time.sleep(_POLL_S)
