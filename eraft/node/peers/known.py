"""This node's view of the other nodes.

A `Peer` holds the state of the connection to one node, and the content of that node's last
announcement, which `gossip.py` fills in. Routing, placement and monitoring read it from
`Node.peers`.
"""

from dataclasses import dataclass
from functools import partial
from typing import Annotated, NamedTuple

from eraft import limits
from eraft.node.peers.node_load import UNKNOWN, LoadStats
from eraft.schema import U32, U63, address, array, whole

_Address = Annotated[str, partial(address, optional=True)]


class Reach(NamedTuple):
    """The nodes and leaders that a node reaches, as it announces them; see `LinkHealth`."""

    unreached: Annotated[tuple[int, ...], array(whole(1, U32), limits.TABLE_NODES)]
    broken_links: int
    leaders: int
    """The number of data groups that it leads, or to whose leader its link is whole."""


class Standing(NamedTuple):
    """A node's part in Sentinel's discovery, as it announces it; see `MasterChoice`."""

    claim: Annotated[int, whole(0, U63)] = 0
    """The term in which it claims to be the master, 0 if it does not."""
    refuses: bool = False
    """Whether it refuses clients."""
    is_unfit: bool = False
    """Whether another node has fewer broken links."""
    sentinel: _Address = ""
    """The address of its sentinel port, "" if it has none."""
    sentinel_replica: _Address = ""


@dataclass(slots=True)
class Peer:
    """This node's view of another one; times are monotonic seconds of this node."""

    connected: bool = False
    refusal: str = ""
    """The reason for which the handshake fails, "" if none is known."""
    address: str = ""
    """The node's peer address by its own word, "" if it has not told one."""
    full: bool = False
    """Whether its disk is full."""
    refused_urgency: int | None = None
    """The highest urgency of writes for which its disk has no room, None if it does not tell."""
    quarantined: bool = False
    """Whether it, or one of its replicas, is quarantined; False before features.DRAINS."""
    leaving: bool = False
    """Whether it is about to stop."""
    reach: Reach | None = None
    """The nodes and leaders that it reaches, None if it has not announced them."""
    standing: Standing | None = None
    """Its part in Sentinel's discovery, None if it has not announced one."""
    stores: str = ""
    """The `stores_digest` of its durable config table, "" if it does not tell."""
    stats: LoadStats = UNKNOWN
    wall_ms: int = 0
    """The node's wall clock when it was last heard, 0 before that."""
    heard_s: float = 0.0
    asked_s: float = -1.0
    """When it was last asked for the config table."""


class Peers(dict[int, Peer]):
    """The other nodes by id; `peers[node_id]` makes the entry of a node that is new."""

    def __init__(self, own_id: int) -> None:
        self._excluded = {own_id}
        """This node and the removed nodes. They get no entry, which would count as a broken link.
        """

    def __missing__(self, node_id: int) -> Peer:
        return Peer() if node_id in self._excluded else self.setdefault(node_id, Peer())

    def remove(self, node_id: int) -> bool:
        """Forget a node for good; return whether it had an entry."""
        self._excluded.add(node_id)
        return self.pop(node_id, None) is not None
