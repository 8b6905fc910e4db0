"""The addresses at which another node is dialled.

Only the metaserver can put a new address into the config table, and it needs a majority of its
nodes for that. So if most nodes have changed their addresses, they must find each other without the
table. The shell (`net/peers/peer_link.py`) therefore tries several candidates, and the handshake
shows whether the right node has answered.
"""

from __future__ import annotations

import re

from eraft.metaserver.table import ConfigTable
from eraft.types import split_address

_ITEM = re.compile(r"([^=,;\s]+)\s*=\s*([^,;\s]+)")
CANDIDATES = 3
"""The max number of addresses of a node."""


def candidates(node_id: int, table: ConfigTable, told: str, listed: str) -> list[str]:
    """Return the distinct addresses to try for a node, in order.

    The first is from the config table. The second is `told`, which the node itself has named. The
    third is from `listed`, the setting `peers_at`. If that setting names the node's machine, its
    port is for the machine's first node, and the other nodes keep their offsets from that port.
    """
    node = table.nodes[node_id]
    at = dict(_ITEM.findall(listed))
    given = at.get(str(node_id), "")
    if node.machine in at:
        ports = [
            split_address(it.peer)[1] for it in table.nodes.values() if it.machine == node.machine
        ]
        host, _, first = at[node.machine].rpartition(":")
        given = f"{host}:{int(first) + split_address(node.peer)[1] - min(ports)}"
    return [*dict.fromkeys(filter(None, (node.peer, told, given)))]
