"""The mode of a cluster that is set up with `eraft meta`.

A config table begins in cluster mode, which stored tables rely on. So the first `eraft meta join`
or `eraft meta mode` switches a new cluster to the default mode. The table's history then shows that
this has happened, and no later command undoes an operator's choice of cluster mode.
"""

from __future__ import annotations

from eraft.metaserver import modes
from eraft.tools.cluster_client import config_table, records
from eraft.tools.cluster_client.nodes import Nodes, is_hosted
from eraft.tools.cluster_client.status_report import ask_metaserver
from eraft.types import METASERVER_GID


def apply_default(nodes: Nodes) -> bool:
    """Give a new cluster the default mode; return False if it has a mode already, or needs none."""
    table = records.read_table(ask_metaserver(nodes, "QUERY"))
    has_groups = table.groups.keys() != {METASERVER_GID}
    if has_groups or modes.refusal(table) or is_hosted(nodes.ask("STATUS")):
        return False
    history = (ask_metaserver(nodes, "QUERY", it + 1) for it in range(table.version))
    if modes.DEFAULT in map(config_table.mode, history):
        return False
    ask_metaserver(nodes, "MODE", modes.DEFAULT)
    return True
