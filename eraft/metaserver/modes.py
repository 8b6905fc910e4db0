"""The choice of a cluster's mode, which is final once the cluster is open.

The mode is cluster or standalone. `MetaStateMachine` calls `choose` for META MODE. It asks
`refusal` once more before it opens a cluster in standalone mode.
"""

from typing import Final

from eraft import features
from eraft.databases import STANDALONE
from eraft.metaserver.membership import Outcome, next_version
from eraft.metaserver.table import ConfigTable

DEFAULT: Final = STANDALONE
"""The mode that eraft's commands give a new cluster unless its operator names one. A stored table
or record that names no mode is in cluster mode."""


def choose(table: ConfigTable, mode: str) -> Outcome:
    """Return the table with this mode."""
    if why := refusal(table):
        return table, why
    return next_version(table, mode=mode)


def refusal(table: ConfigTable) -> str:
    """Return why no mode can be chosen, "" if one can."""
    if table.opened:
        return (
            f"the cluster is already open, in {table.mode} mode: `eraft export` and `eraft import`"
            " carry its data to a new cluster of the other mode"
        )
    # Standalone mode needs the relay. A node without a store id has not registered yet, so its
    # protocol version is not known.
    old = [
        str(node_id)
        for node_id, node in table.nodes.items()
        if node.store_id and node.protocol < features.RELAY
    ]
    return f"these nodes know only cluster mode, upgrade them: {', '.join(old)}" if old else ""
