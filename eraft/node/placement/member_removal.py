"""The members of a program's cluster, and the steps by which one of them removes another.

A program's cluster is one that embeds eraft as a library (`eraft/host.py`, which calls this
module). It needs no operator, so its members change the membership themselves. As in
`member_setup.py`, each step follows from the config table alone. So any member can finish a removal
that another one has begun.
"""

from __future__ import annotations

from typing import NamedTuple

from eraft.errors import ConfChangeRefused
from eraft.metaserver.operation_kinds import Operation
from eraft.metaserver.operations import Forget, Replicas
from eraft.metaserver.table import ConfigTable
from eraft.node.peers.known import Peer, Peers


class MemberStatus(NamedTuple):
    """A member of the cluster, as another one knows it."""

    node_id: int
    peer: str
    """Its host:port for the other members."""
    is_connected: bool
    """Whether the asking member has a connection to it, or is that member."""
    is_voter: bool
    """Whether it votes in all groups. A member that is joining or leaving does not."""
    is_quarantined: bool
    """Whether it has a quarantined replica, as far as the asking member has heard."""


def statuses(table: ConfigTable, peers: Peers, own_id: int, own: Peer) -> list[MemberStatus]:
    """Return all members by their ids; `own` describes the asking member."""
    found = []
    for node_id, address in sorted(table.nodes.items()):
        peer = own if node_id == own_id else peers.get(node_id, Peer())
        is_voter = _votes_in_all(table, node_id)
        found.append(
            MemberStatus(node_id, address.peer, peer.connected, is_voter, peer.quarantined)
        )
    return found


def _votes_in_all(table: ConfigTable, node_id: int) -> bool:
    return all(
        any(it.node_id == node_id and it.replica_id not in group.joining for it in group.replicas)
        for group in table.groups.values()
    )


def check_removal(table: ConfigTable, node_id: int, members: list[MemberStatus]) -> None:
    """Raise ConfChangeRefused if there is no such member, or a group could not do without it."""
    if node_id not in table.nodes and node_id not in table.removed_nodes:
        raise ConfChangeRefused(f"the cluster has no member {node_id!r}")
    healthy = {it.node_id for it in members if it.is_connected and not it.is_quarantined}
    for gid, group in table.groups.items():
        left = [it for it in group.node_ids if it != node_id]
        up = [it for it in left if it in healthy]
        if node_id in group.node_ids and 2 * len(up) <= len(left):
            raise ConfChangeRefused(
                f"without member {node_id}, group {gid} would have no majority: {len(up)} of its"
                f" {len(left)} other members are reachable and not quarantined"
            )


def next_removal_step(table: ConfigTable, node_id: int) -> Operation | str | None:
    """Return the next request to the metaserver, or what the removal waits for; None if done."""
    for gid, group in sorted(table.groups.items(), reverse=True):  # The metaserver comes last.
        if any(it.node_id == node_id for it in group.replicas):
            # The request adds no replica, and removes the one on this node.
            return Replicas(gid, (), (node_id,))
        if any(it.node_id == node_id for it in group.leaving):
            return f"the members of group {gid} are still changing"
    # The node is in no group any more, so it can leave the config table.
    return Forget(node_id) if node_id in table.nodes else None
