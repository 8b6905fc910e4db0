"""Announcements (gossip) between nodes, outside of Raft.

An `Announcement` says which groups a node leads, and carries its clocks, its load and its health. A
node sends one to every connected node on each change, and every limits.LEADS_INTERVAL_S.
`Node._announce` fills it in. On the receiving side, `Gossip` updates the sender's `Peer`, and
`inbound.py` passes the other fields on.

A field that is marked with `Since` was added by that protocol version.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, NamedTuple

from eraft import features, limits, schema
from eraft._impl import frames
from eraft.databases import DATABASES
from eraft.node.peers.known import Peers, Reach, Standing
from eraft.node.peers.node_load import UNKNOWN, LoadStats
from eraft.node.peers.outbox import Outbox
from eraft.node.turn import Turn
from eraft.schema import U32, U63, Since, array, optional, whole

_Gid = Annotated[int, whole(0, U32)]


class Lead(NamedTuple):
    """A group that a node leads."""

    gid: _Gid
    term: Annotated[int, whole(1, U63)]


class GroupTime(NamedTuple):
    """The time of a group, as one of its replicas knows it."""

    gid: _Gid
    clock_ms: int
    is_set: bool
    """Whether wall clocks that agree have set the clock, see `GroupClock`."""


class DatabaseSize(NamedTuple):
    """The keys of a database of standalone mode."""

    database: Annotated[int, whole(0, DATABASES - 1)]
    keys: int
    expiring: int


class DatabaseBytes(NamedTuple):
    """The size of the keys and values of a database."""

    database: Annotated[int, whole(0, DATABASES - 1)]
    used_bytes: int


class KeyspaceCounts(NamedTuple):
    """The hits, misses, expired and evicted keys that a node has counted."""

    hits: int = 0
    misses: int = 0
    expired: int = 0
    evicted: int = 0

    def announced(self, protocol: int) -> tuple[int, ...]:
        """Return the counts that the nodes of a version accept."""
        # Older nodes do not know the last field, `evicted`.
        return self if protocol >= features.CACHES else self[:-1]


_read_counts = array(whole(0, U63), len(KeyspaceCounts._fields))
_SIZE = schema.Codec(DatabaseSize)
_read_used = array(schema.Codec(DatabaseBytes).read_array, DATABASES)
_LEAD = schema.Codec(Lead)
_GROUP_TIME = schema.Codec(GroupTime)
_REACH = schema.Codec(Reach)
_STANDING = schema.Codec(Standing)


def _read_stats(value: object, where: str) -> LoadStats:
    return LoadStats(*array(whole(0, U63), len(UNKNOWN))(value, where))


@dataclass(slots=True, frozen=True)
class Announcement:
    """The JSON object of a LEADS frame."""

    leads: Annotated[tuple[Lead, ...], array(_LEAD.read_array, limits.TABLE_GROUPS)]
    """The groups that the sender claims to lead. `Router.note_leads` decides which claims count."""
    clocks: Annotated[tuple[GroupTime, ...], array(_GROUP_TIME.read_array, limits.TABLE_GROUPS)]
    """The clocks of the groups that the sender leads, or of which it knows no leader."""
    clock: int
    """The wall clock in Unix ms."""
    version: int
    """The version of the sender's config table: a node with an older one requests the newer."""
    users: Annotated[int, whole(-1, U63)]
    """The revision of its copy of the users, -1 if it has none."""
    figures: Annotated[LoadStats, _read_stats]
    """The sender's load. The name is the key on the wire."""
    full: bool
    """Whether its disk is full."""
    leaving: bool
    """Whether it is about to stop."""
    sizes: Annotated[tuple[DatabaseSize, ...], array(_SIZE.read_array, DATABASES), Since(3)] = ()
    """The sizes of the databases that the sender leads."""
    refused_rank: Annotated[int, whole(-1, U32), Since(features.URGENCIES)] = -1
    """The sender's `DiskSpace.refused_urgency`, under its name on the wire; -1 if not told."""
    reach: Annotated[Reach | None, optional(_REACH.read_array), Since(features.LINK_HEALTH)] = None
    """The nodes and leaders that the sender reaches, by which `LinkHealth` finds broken links."""
    standing: Annotated[Standing | None, optional(_STANDING.read_array), Since(features.CLAIMS)] = (
        None
    )
    """The sender's claim to be the master for Sentinel clients, and its Sentinel addresses."""
    counts: Annotated[
        tuple[int, ...] | None, optional(_read_counts), Since(features.SHARED_COUNTS)
    ] = None
    """The `KeyspaceCounts` since the sender's start; only in standalone mode."""
    stores: Annotated[str, schema.name, Since(features.KNOWN_STORES)] = ""
    """The `stores_digest` of the sender's durable config table. It is sent only by a node that a
    program embeds as a library."""
    master_names: Annotated[
        tuple[str, ...], array(schema.name, limits.SENTINEL_NAMES), Since(features.MASTER_NAMES)
    ] = ()
    """See `SentinelMaster.shared_names`."""
    quarantined: Annotated[bool, Since(features.DRAINS)] = False
    """Whether the sender, or one of its replicas, is quarantined."""
    used: Annotated[tuple[DatabaseBytes, ...], _read_used, Since(features.DATABASE_SIZES)] = ()
    """The used bytes of each database that the sender leads and that `database-sizes` limits."""


_ANNOUNCEMENT = schema.Codec(Announcement)


class Gossip:
    """The announcements of this node and of the others."""

    def __init__(self, turn: Turn, peers: Peers, outbox: Outbox) -> None:
        self.changed = False
        """Whether there is something new to announce. If so, the node announces in this turn."""
        self._turn = turn
        self._peers = peers
        self._outbox = outbox
        self._announced_s = -limits.LEADS_INTERVAL_S

    def announce_soon(self) -> None:
        """Announce in this turn, as something to tell has changed."""
        self.changed = True

    @property
    def due(self) -> bool:
        """Whether something has changed, or the last announcement is an interval old."""
        return self.changed or self._turn.now_s - self._announced_s >= limits.LEADS_INTERVAL_S

    def announce(self, told: Announcement) -> None:
        """Tell every connected node."""
        self.changed = False
        self._announced_s = self._turn.now_s
        frame = frames.encode_frame(frames.LEADS, schema.dumps(told))
        for node_id, peer in self._peers.items():
            if peer.connected:
                self._outbox.send_frame(node_id, frame)

    def on_announcement(self, node_id: int, body: bytes) -> Announcement:
        """Called with another node's announcement; ProtocolError if it is malformed."""
        where = f"announcement of node {node_id}"
        told = _ANNOUNCEMENT.read(schema.document(body, where), where)
        peer = self._peers[node_id]
        peer.wall_ms = told.clock
        peer.heard_s = self._turn.now_s
        peer.stats = told.figures
        peer.full = told.full
        peer.leaving = told.leaving
        peer.refused_urgency = None if told.refused_rank < 0 else told.refused_rank
        peer.reach = told.reach
        peer.standing = told.standing
        peer.stores = told.stores
        peer.quarantined = told.quarantined
        return told
