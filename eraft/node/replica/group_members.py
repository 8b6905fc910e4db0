"""The members of a group: their nodes, and the entries that change them.

The Raft core knows only replica ids. To send a message, a replica needs the node behind such an id.
So each `ConfChange` carries the addresses of the replicas that it adds, in its context, which the
core does not read. The context is JSON: `[[replica id, node id, store id], ...]`.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

import orjson

from eraft import limits, schema
from eraft.errors import ProtocolError
from eraft.metaserver.parts import REPLICA
from eraft.raft import RaftReplica, confchange
from eraft.raft.confchange import describe
from eraft.types import ReplicaAddress

logger = logging.getLogger("eraft.members")

_WHERE = "context of a configuration change"
_ADDRESSES = schema.array(REPLICA.read_array, limits.CONF_CHANGES)


class Members:
    """One replica's view of the replicas of its group, itself included."""

    def __init__(self, raft: RaftReplica, addresses: tuple[ReplicaAddress, ...]) -> None:
        self._raft = raft
        self._issued: dict[int, int] = {}
        """By replica id: the nodes of all replicas that the config table has, members or not."""
        self.removed = False
        """Whether an applied entry has removed this replica. If it was the leader then, it leaves
        only once another replica leads. The others may not know that the entry is committed, and
        need its vote to find out."""
        self.adopt(addresses)

    def adopt(self, addresses: tuple[ReplicaAddress, ...]) -> None:
        """Replace all members."""
        self.addresses = addresses
        """The members' addresses, as of the last applied change of the configuration."""
        self.nodes = {it.replica_id: it.node_id for it in addresses}
        """The nodes of the members, by replica id."""

    @property
    def voter_nodes(self) -> list[int]:
        """The nodes of the members that vote."""
        return [node for replica, node in self.nodes.items() if self._raft.conf.votes(replica)]

    def node_of(self, replica_id: int) -> int:
        """Return the node of a replica of the group, 0 if that is not known."""
        return self.nodes.get(replica_id) or self._issued.get(replica_id, 0)

    def follow(self, issued: Sequence[ReplicaAddress]) -> None:
        """Note the replicas that the config table has; some may not be members yet."""
        self._issued = {it.replica_id: it.node_id for it in issued}
        self._raft.listen_to(self._issued)

    def apply(self, index: int, payload: bytes) -> bool:
        """Apply a change of the configuration; return whether it has changed anything."""
        raft = self._raft
        own_id = raft.config.replica_id
        raft.broadcast_commit()  # members that are removed by the change hear nothing afterwards
        before = raft.conf
        conf = raft.apply_conf_change(index, payload)
        if conf == before:
            return False
        known = added(payload) | {it.replica_id: it for it in self.addresses}
        self.adopt(tuple(known[it] for it in conf.members if it in known))
        self.removed = own_id in before.members and own_id not in conf.members
        logger.info("group %d: members as of entry %d: %s", raft.config.gid, index, describe(conf))
        return True


def encode(addresses: Sequence[ReplicaAddress]) -> bytes:
    """Return the context of a change."""
    return orjson.dumps([(it.replica_id, it.node_id, it.store_id) for it in addresses])


def decode(context: bytes) -> tuple[ReplicaAddress, ...]:
    """Return the addresses in a context, none if it is empty; ProtocolError if malformed."""
    return _ADDRESSES(schema.document(context, _WHERE), _WHERE) if context else ()


def added(payload: bytes) -> dict[int, ReplicaAddress]:
    """Return the addresses in a CONF_CHANGE entry by replica id; none if it is malformed.

    The core, too, takes a malformed change for one that changes nothing.
    """
    try:
        addresses = decode(confchange.decode(payload).context)
    except ProtocolError:
        return {}
    return {it.replica_id: it for it in addresses}
