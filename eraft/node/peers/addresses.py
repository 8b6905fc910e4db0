"""The addresses at which another node is dialled.

A new address gets into the config table only through the metaserver, which needs a majority of its
nodes for that. So if they have moved, they have to be found without the table. The handshake shows
whether the right node answers.
"""

from __future__ import annotations

import re

from eraft.metaserver.table import ConfigTable
from eraft.types import split_address

_ITEM = re.compile(r"([^=,;\s]+)\s*=\s*([^,;\s]+)")
CANDIDATES = 3
"""The max number of addresses of a node."""


def candidates(node_id: int, table: ConfigTable, told: str, listed: str) -> list[str]:
    """Return a node's peer address in the config table, by its own word, and by the operator's.

    `listed` is the setting `peers_at`. The nodes of a machine keep the distance of their ports.
    """
    node, at = table.nodes[node_id], dict(_ITEM.findall(listed))
    given = at.get(str(node_id), "")
    if node.machine in at:
        ports = [
            split_address(it.peer)[1] for it in table.nodes.values() if it.machine == node.machine
        ]
        host, _, first = at[node.machine].rpartition(":")
        given = f"{host}:{int(first) + split_address(node.peer)[1] - min(ports)}"
    return [*dict.fromkeys(filter(None, (node.peer, told, given)))]
