"""Routing: the node that serves a bucket (hash slot), or a MOVED redirection.

The router only decides. It is told the config table, and the *claims* by which other nodes announce
that they lead a group. It also looks at the applied state of the groups on this node. In cluster
mode, connections ask `route` for a `Decision` on the bucket of a command. Other parts of the node
ask it for the `leader` of a group. Time is in monotonic seconds, and always an argument.

A move (see `node/moves/`) is named by its *epoch*. At its end, the source *freezes* the buckets,
and no group serves them until the target has *activated* them. Then they are GONE from the source.
A config table is *opened* once the cluster has assigned its buckets.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

from eraft import features, limits
from eraft._impl import resp
from eraft.databases import STANDALONE
from eraft.metaserver.bucket_ranges import differences
from eraft.metaserver.parts import UNOWNED, BucketRange
from eraft.metaserver.table import ConfigTable
from eraft.node.replica.proposals import CLUSTER_DOWN
from eraft.node.shards.shard_replica import ShardReplica
from eraft.shardkv.ownership import Ownership, State
from eraft.types import BUCKETS, PROTOCOL, split_address

NOT_SERVED = resp.ReplyError(b"CLUSTERDOWN Hash slot not served")
TRY_AGAIN = resp.ReplyError(b"TRYAGAIN The slot is moving to another group")

_SERVED_MASK = b"\0" + b"\xff" * 255  # for `translate`: sets all bits of each byte that is not 0
_NONE_RANGES = re.compile(b"%c+" % State.NONE)

_FIRST_EPOCH = b"1"
_LONG_AGO_S = float("-inf")


@dataclass(slots=True, frozen=True)
class Serve:
    """The local replica of group `gid` serves the bucket."""

    gid: int


@dataclass(slots=True, frozen=True)
class Moved:
    """Another node serves the bucket: `reply` is the redirection that names it."""

    reply: resp.ReplyError


@dataclass(slots=True, frozen=True)
class Hold:
    """No server of the bucket is known now; ask again when something has changed.

    After waiting too long, answer `reply`: the command was certainly not executed.
    """

    reply: resp.ReplyError


@dataclass(slots=True, frozen=True)
class Refuse:
    """No group owns the bucket."""

    reply: resp.ReplyError


PAUSED = Hold(resp.ReplyError(b"TRYAGAIN clients are paused"))
HOLD = Hold(CLUSTER_DOWN)
FROZEN = Hold(TRY_AGAIN)
Decision: TypeAlias = Serve | Moved | Hold | Refuse


class LeadClaim(NamedTuple):
    """The newest claim to lead a group; after the claim is withdrawn, `heard_s` is long ago."""

    term: int
    node_id: int
    heard_s: float


class Router:
    """Which node serves each bucket, as far as this one knows.

    `groups` holds the data groups' replicas on this node, by gid; the owner of the router keeps it
    up to date.
    """

    def __init__(self, node_id: int) -> None:
        self.node_id = node_id
        self.table = ConfigTable()
        self.protocol = PROTOCOL
        """The protocol version that the cluster uses. Until a new node has an opened table, it
        assumes the newest version that it knows.
        """
        self.groups: dict[int, ShardReplica] = {}
        self.leads: dict[int, LeadClaim] = {}
        """By group: the newest claim to lead it. Only the nodes of its replicas can claim that."""
        self.activated: set[int] = set()
        """The epochs of open moves whose target serves the buckets, as its leader has said."""
        self._open: frozenset[int] = frozenset()
        """The epochs of all open moves."""
        self._down: set[int] = set()
        """The nodes to which the connection is gone."""
        self._owners = [UNOWNED] * BUCKETS
        self._ranges: dict[int, list[BucketRange]] | None = {}
        """By group: its ranges of buckets. None until `claim` computes them for this table."""
        self._group_nodes: dict[int, tuple[int, ...]] = {}
        """By group: the nodes of its replicas."""
        self._clients: dict[bool, dict[int, bytes]] = {False: {}, True: {}}
        """For clients without and with TLS: the addresses of the nodes that take them."""

    # Updates

    def set_table(self, table: ConfigTable) -> None:
        """Route by this version of the config table from now on."""
        before = self.table
        self.table = table
        self.protocol = table.protocol if table.opened else PROTOCOL
        if table.buckets is not before.buckets:
            for start, end, gid in differences(before.buckets, table.buckets):
                self._owners[start : end + 1] = [gid] * (end - start + 1)
            self._ranges = None
        self._open = frozenset(move.epoch for move in table.moves)
        self.activated = {epoch for epoch in self.activated if not self.closed(epoch)}
        if table.groups is not before.groups:
            self._group_nodes = {
                gid: self._group_nodes[gid] if before.groups.get(gid) is group else group.node_ids
                for gid, group in table.groups.items()
            }
            self.leads = {
                gid: lead
                for gid, lead in self.leads.items()
                if lead.node_id in self._group_nodes.get(gid, ())
            }
        if table.nodes is not before.nodes:
            self._clients = {
                encrypted: {
                    node_id: b"%s:%d" % (host.encode(), port)
                    for node_id, node in table.nodes.items()
                    for host, port in [split_address(node.client_tls if encrypted else node.client)]
                    if port
                }
                for encrypted in (False, True)
            }

    def note_lead(self, gid: int, term: int, node_id: int, now_s: float) -> None:
        """Note that a node claims to lead a group: a higher term wins, the same one is renewed.

        Only the node of a replica can lead. A claim that was not renewed for long yields to any
        other: its term may never have existed.
        """
        if node_id not in self._group_nodes.get(gid, ()):
            return
        known = self.leads.get(gid)
        if (
            known is None
            or term > known.term
            or (term == known.term and node_id == known.node_id)
            or now_s - known.heard_s > limits.LEAD_STALE_S
        ):
            self.leads[gid] = LeadClaim(term, node_id, now_s)

    def note_leads(self, node_id: int, leads: Iterable[tuple[int, int]], now_s: float) -> None:
        """Note that a node claims to lead these groups, as (gid, term), and no others."""
        claimed = set()
        for gid, term in leads:
            claimed.add(gid)
            self.note_lead(gid, term, node_id, now_s)
        # The node has withdrawn its other claims. They stay, as `master` needs the last known
        # leader.
        for gid, known in self.leads.items():
            if known.node_id == node_id and gid not in claimed:
                self.leads[gid] = known._replace(heard_s=_LONG_AGO_S)

    def on_link_down(self, node_id: int) -> None:
        """Called when the connection to a node is gone: commands are not sent there."""
        self._down.add(node_id)

    def on_link_up(self, node_id: int) -> None:
        """Called when the connection to a node is there again."""
        self._down.discard(node_id)

    @property
    def standalone(self) -> bool:
        """Whether the cluster is known to be in standalone mode."""
        return self.table.mode == STANDALONE

    @property
    def logs_transactions(self) -> bool:
        """Whether the version that the cluster uses is known, and has transactions in the log."""
        return self.table.opened and self.table.protocol >= features.TRANSACTIONS

    @property
    def has_buckets(self) -> bool:
        """Whether a replica here has buckets. Then the cluster is open, whatever the table says."""
        return any(1 in group.ownership.served for group in self.groups.values())

    def reachable(self, node_id: int) -> bool:
        """Whether no connection to the node is known to be gone."""
        return node_id not in self._down

    def closed(self, epoch: int) -> bool:
        """Whether the table says that the move that began with its version `epoch` has ended."""
        return epoch <= self.table.version and epoch not in self._open

    # Leaders

    def leader(self, gid: int, now_s: float) -> int:
        """Return the node that leads a group and can be reached, 0 if none is known."""
        group = self.groups.get(gid)
        if group is not None and group.serving:
            return self.node_id
        lead = self.leads.get(gid)
        if lead is None or lead.node_id in self._down or now_s - lead.heard_s > limits.LEAD_STALE_S:
            return 0
        return lead.node_id

    def master(self, gid: int) -> int:
        """Return the node that clients see as the master of a group: its last known leader.

        If no leader was ever known, that is the node of the group's first replica. While the
        connection to the master is gone, another reachable node of the group stands in. That node
        holds commands until there is a leader, or already knows the new one. Some clients ask only
        once, right after their own connection broke, and would otherwise stay with the dead node.
        """
        node_ids = self._group_nodes[gid]
        group = self.groups.get(gid)
        if group is not None and group.serving:
            return self.node_id
        lead = self.leads.get(gid)
        master = lead.node_id if lead is not None else node_ids[0]
        if self.reachable(master):
            return master
        others = (node_id for node_id in node_ids if node_id != self.node_id)
        return next(filter(self.reachable, others), master)

    # Decisions

    def route(
        self, bucket: int, now_s: float, *, write: bool, readonly: bool, encrypted: bool = False
    ) -> Decision:
        """Decide which node serves a command on `bucket`.

        The applied state of the local groups decides what this node serves; the config table only
        says where to look. With `readonly`, which a client asks for, a follower serves commands
        that do not `write`. Clients that speak TLS (`encrypted`) are sent to ports that do.
        """
        group = self.leader_here(bucket)
        if group is not None:
            return Serve(group.gid)
        owner = self._likely_owner(bucket)
        if owner == UNOWNED:
            return Refuse(NOT_SERVED)
        if owner is None:
            return FROZEN
        if readonly and not write:
            group = self.groups.get(owner)
            if group is not None and group.following and group.ownership.served[bucket]:
                return Serve(owner)
        moved = self._moved(bucket, self.leader(owner, now_s), encrypted)
        if moved is None:
            return HOLD
        return Moved(moved)

    def redirect_here(self, bucket: int, encrypted: bool) -> Decision:
        """Return the redirection that makes a client send a command to this node once more."""
        address = self._clients[encrypted].get(self.node_id)
        return HOLD if address is None else Moved(_redirection(bucket, address))

    def server_of(self, bucket: int, now_s: float) -> int:
        """Return the node that probably serves a bucket, 0 if none is known."""
        if self.leader_here(bucket) is not None:
            return self.node_id
        owner = self._likely_owner(bucket)
        return 0 if owner is None or owner == UNOWNED else self.leader(owner, now_s)

    def leader_here(self, bucket: int) -> ShardReplica | None:
        """Return the replica on this node that serves a bucket as leader, if there is one."""
        group = self.groups.get(self._owners[bucket])
        if group is not None and group.serving and group.ownership.served[bucket]:
            return group
        # The config table lags behind a move, so another group here may serve the bucket already.
        for group in self.groups.values():
            if group.serving and group.ownership.served[bucket]:
                return group
        return None

    def follower_here(self, bucket: int) -> ShardReplica | None:
        """Return the replica on this node that follows in the group of a bucket, if any."""
        group = self.groups.get(self._owners[bucket])
        return group if group is not None and group.following else None

    def _likely_owner(self, bucket: int) -> int | None:
        """Return the group that has a bucket; None if a leader on this node has frozen it."""
        owner = self._owners[bucket]
        if owner == UNOWNED:  # the table may be old: a group may already own the bucket
            groups = self.groups.values()
            owning = (it.gid for it in groups if it.ownership.served[bucket])
            owner = next(owning, UNOWNED)
        group = self.groups.get(owner)
        if group is None:
            return owner
        # The owner's replica here may know more than the table. If the bucket has left in a move
        # that the table has not closed yet, it is at `peer`, the target of that move.
        state, epoch, peer = group.ownership.within(bucket, bucket)[0][2:]
        left = state == State.GONE or (state == State.FROZEN and epoch in self.activated)
        if left and not self.closed(epoch):
            return peer
        return None if state == State.FROZEN and group.serving else owner

    def _moved(self, bucket: int, node_id: int, encrypted: bool) -> resp.ReplyError | None:
        """Return the redirection to a node, None if it is this node or clients cannot reach it."""
        address = self._clients[encrypted].get(node_id)
        if address is None or node_id == self.node_id or node_id in self._down:
            return None
        return _redirection(bucket, address)

    # Ownership

    def claim(self, gid: int, ownership: Ownership) -> list[bytes] | None:
        """Return the log command by which a group takes its first buckets, or None if it has all.

        These are the buckets that the config table assigned to it when the cluster was opened. The
        group never claims a bucket that it has had before, whoever owns that bucket now.
        """
        states = ownership.states
        if self._ranges is None:
            self._ranges = {}
            for item in self.table.buckets:
                self._ranges.setdefault(item.gid, []).append(item)
        ranges: list[bytes] = []
        for start, end, _ in self._ranges.get(gid, ()):
            # Usually nothing is left to claim, and `find` shows that much faster than the loop.
            if states.find(State.NONE, start, end + 1) < 0:
                continue
            for match in _NONE_RANGES.finditer(states, start, end + 1):
                ranges += b"%d" % match.start(), b"%d" % (match.end() - 1)
        return [b"_OWN", _FIRST_EPOCH, *ranges] if ranges else None

    @staticmethod
    def admit_table(admit: bytearray, number: int, group: ShardReplica, admits: bool) -> None:
        """Enable the fast path to write batch `number` (1..255) for exactly the served buckets.

        `admit` has one byte for each bucket: the number of the write batch that takes its fast-path
        commands, otherwise 0. Bytes of other batches stay. It is changed in place, because the
        parsers of all connections share it.
        """
        clear = bytearray(range(256))
        clear[number] = 0
        batches = admit.translate(clear)
        if admits and group.serving:
            # This sets the bytes of all served buckets at once, by treating the tables as large
            # integers. A loop over scattered buckets would delay the node by milliseconds.
            mask = int.from_bytes(group.ownership.open.translate(_SERVED_MASK), "big")
            others = int.from_bytes(batches, "big")
            mine = int.from_bytes(bytes((number,)) * BUCKETS, "big")
            batches[:] = (others ^ ((others ^ mine) & mask)).to_bytes(BUCKETS, "big")
        admit[:] = batches


def _redirection(bucket: int, address: bytes) -> resp.ReplyError:
    return resp.ReplyError(b"MOVED %d %s" % (bucket, address))
