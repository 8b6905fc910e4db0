"""Nodes that run but take no part in the cluster, found in their replies to STATUS.

Such a node answers the operator, and so looks healthy. But its peers refuse it, it has not
registered, its disk hangs, or it has no connection. `tools/cluster_client/status_report.py` calls
`mark` when it builds the report of `eraft status`.
"""

from __future__ import annotations

from eraft.diagnosis.advice import listed
from eraft.diagnosis.faults import Code, Fault, code_of
from eraft.diagnosis.from_status import SIDELINED, Status

JOIN_S = 10.0
"""The time that a node gets after its start to register, and to connect to the other nodes. A disk
that has been busy for this long counts as stalled."""


def mark(nodes: dict[int, Status]) -> None:
    """Set the field `inactive` of each node: why it takes no part although it runs, or None."""
    running = {
        node_id: node for node_id, node in nodes.items() if not any(map(node.get, SIDELINED))
    }
    refused = _refused(running)
    for node_id, node in nodes.items():
        why = refused.get(node_id) or (_alone(node_id, running) if node_id in running else "")
        node["inactive"] = why or None


def _refused(running: dict[int, Status]) -> dict[int, Fault]:
    """Return the nodes that others refuse, and why.

    A refusal involves two nodes, and either may report it. The node that is involved in the most
    refusals is blamed. In a tie, the node that started last is blamed.
    """
    pairs = {
        frozenset((node_id, other["node_id"])): other["refusal"]
        for node_id, node in running.items()
        for other in node.get("unconnected", ())
        if other["refusal"] and other["node_id"] in running
    }
    found = {}
    while pairs:
        counts = {it: sum(it in pair for pair in pairs) for it in running}
        worst = max(running, key=lambda it: (counts[it], -running[it]["uptime_s"]))
        own = {pair: pairs.pop(pair) for pair in list(pairs) if worst in pair}
        whys = sorted({_told(why) for why in own.values()})
        others = frozenset().union(*own) - {worst}
        # Of several codes, the first in the order of `Code` decides the next step.
        code = min(map(code_of, own.values()), key=[*Code].index)
        found[worst] = Fault(f"refused by {listed('node', others)}: {'; '.join(whys)}", code)
    return found


def _told(why: str) -> str:
    """Return the reason that the refusing node gave; the refused one reports it in quotes.

    The refused node's text has the form `refuses this one: 'REASON'`.
    """
    refusal = "refuses this one: "
    return why[len(refusal) + 1 : -1] if why.startswith(refusal) else why


def _alone(node_id: int, running: dict[int, Status]) -> str:
    """Return why a node that no other one refuses takes no part, "" if it does."""
    node = running[node_id]
    if node["uptime_s"] < JOIN_S:
        return ""
    if why := node.get("unregistered"):
        return Fault(f"not registered: {why}")
    if node.get("disk_busy_s", 0) >= JOIN_S:
        return Fault(
            f"its disk has not answered for {node['disk_busy_s']:.0f} s", Code.DISK_STALLED
        )
    others = {it for it, other in running.items() if other["uptime_s"] >= JOIN_S} - {node_id}
    if others and others <= {it["node_id"] for it in node.get("unconnected", ())}:
        return Fault(f"no connection to {listed('node', others)}", Code.NO_CONNECTION)
    return ""
