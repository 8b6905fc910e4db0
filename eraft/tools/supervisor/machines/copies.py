"""The warnings of `eraft machine` about groups that are left with too few replicas.

To *drain* a machine is to move all replicas off it. A group shrinks if no other machine can take
its replica, and then counts as *lacking*.
"""

from collections.abc import Mapping, Sequence

from eraft.diagnosis.advice import fewer_replicas, named_groups
from eraft.tools.cluster_client import config_table
from eraft.tools.cluster_client.config_table import Table

Placement = Mapping[int, Sequence[int]]
"""The nodes of each group."""


def shortfalls(before: Table, after: Table) -> list[str]:
    """Return a line for the groups that have fewer replicas than before, or than they should."""
    wanted = config_table.wanted_replicas(before) | config_table.lacking_groups(after)
    counts = {
        gid: (len(nodes), wanted[gid])
        for gid, nodes in config_table.placement(after).items()
        if len(nodes) < wanted.get(gid, 0)
    }
    return fewer_replicas(counts)


def single_copies(before: Table, after: Placement) -> str:
    """Return the warning for the groups that are left on one machine, "" if there are none.

    Replicas on a drained machine do not count, as another drain may be removing them.
    """
    machines = config_table.machines(before)
    places = {it: name or f"node {it}" for it, name in machines.items()}
    old = config_table.placement(before)
    lacking = config_table.lacking_groups(before)
    left: dict[int, str] = {}
    for gid, nodes in after.items():
        had_more = gid in lacking or len({places[it] for it in old[gid]}) > 1
        staying = {places[it] for it in nodes} - {*config_table.drained(before)}
        if had_more and len(staying) <= 1:
            left[gid] = min(staying, default=places[nodes[0]])
    if not left:
        return ""
    return (
        f"warning: this leaves a single copy of {named_groups([*left])}, on"
        f" {', '.join(sorted({*left.values()}))}. If that disk is lost, the data is lost."
    )
