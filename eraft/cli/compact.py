"""`eraft compact`: free the disk space of deleted keys now."""

from __future__ import annotations

import argparse
import time
from math import inf

from eraft.cli.arguments import Commands, add_command
from eraft.cli.flags import cluster_flags
from eraft.cli.flags.cluster_flags import add_nodes
from eraft.errors import EraftError
from eraft.tools.cluster_client import admin
from eraft.tools.cluster_client.status_report import Status
from eraft.tools.failures import CommandFailed, if_interrupted
from eraft.tools.terminal.layout import size

TEXT = """
Frees the disk space of deleted keys by compacting the data of one node at a time. Clients can
read and write meanwhile. A node also compacts by itself once a quarter of its data is deleted.
"""
EXAMPLES = """
  eraft compact --node 10.0.0.1:26379
"""
_POLL_S = 0.2
_STEP_S = 600.0
"""How long a compaction may go without progress before the command gives up on the node."""


def add_parser(commands: Commands) -> None:
    summary = "free the disk space of deleted keys"
    add_nodes(add_command(commands, "compact", run, summary, TEXT, EXAMPLES))


def run(args: argparse.Namespace) -> int:
    problems = []
    for node in cluster_flags.find_status(args)["nodes"]:
        name = f"node {node['node_id']}"
        try:
            with if_interrupted(f"{name} continues its compaction in the background"):
                after = _compact(node)
            print(f"{name}: compacted from {_size(node)} to {_size(after)}", flush=True)
        except EraftError as error:
            problems.append(f"{name} was not compacted: {error}")
    if problems:
        raise CommandFailed("; ".join(problems))
    return 0


def _compact(node: Status) -> Status:
    """Return the status of a node after a compaction."""
    if "error" in node:
        raise CommandFailed(node["error"])
    if "compaction_steps_left" not in node["stats"]:
        raise CommandFailed(f"eraft {node['version']} does not support this command")
    admin.ask(node["asked"], "COMPACT")
    left = 0
    # The deadline is set at the first poll, and moves on whenever a step has been done.
    until_s = inf
    while time.monotonic() < until_s:
        status: Status = admin.ask(node["asked"], "STATUS")
        if status["pid"] != node["pid"]:
            raise CommandFailed("it restarted during the compaction")
        before = left
        left = status["stats"]["compaction_steps_left"]
        if not left:
            return status
        if left != before:
            until_s = time.monotonic() + _STEP_S
        time.sleep(_POLL_S)
    raise CommandFailed(f"no progress for {_STEP_S:g} s; is its disk full? The node keeps trying")


def _size(node: Status) -> str:
    return size(node["stats"]["files_bytes"] + node["stats"]["blob_files_bytes"])
