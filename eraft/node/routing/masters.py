"""Changes of masters in cluster mode, and the connections whose clients may have missed them.

A client sends FLUSHALL or SCAN to each node that it takes for a master. If its list of masters is
outdated, it misses a group. These commands name no bucket, so no MOVED corrects the list. Instead,
`clients/flushes.py` and `clients/cluster/keyspace_scans.py` answer with the error `CHANGED`, on
which redis-py reads the slots again, and which other clients raise. See
docs/internals/execution.md.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from eraft._impl import resp
from eraft.node.routing.open_scans import bucket_bits
from eraft.node.routing.router import Router
from eraft.node.session.session import Session
from eraft.node.shards.shard_replica import ShardReplica

CHANGED: Final = resp.ReplyError(b"CLUSTERDOWN The masters have changed, read the slots again")


class Masters:
    """The masters of the groups that own buckets, as this node shows them to clients."""

    def __init__(self, router: Router, client_ids: Collection[int]) -> None:
        self._router = router
        self._client_ids = client_ids
        self._buckets: object = None
        """The ranges of the config table from which `_gids` follows."""
        self._gids: set[int] = set()
        self._masters: dict[int, int] = {}
        """By group: the node that was its master at the last check."""
        self._own = 0
        """A bit for each bucket whose master this node was then."""
        self._outdated: set[int] = set()
        """The connections that were open at the last change, and have not been told of it."""

    def check(self) -> None:
        """Mark all connections as outdated after a change by which a client could miss a group.

        If a node has become a master, the client does not ask it. If this node has lost buckets,
        the client may have asked their new master before that took over.
        """
        router = self._router
        if router.standalone:
            return
        has_new_ranges = router.table.buckets is not self._buckets
        if has_new_ranges:
            self._buckets = router.table.buckets
            self._gids = {item.gid for item in router.table.buckets}
        before = self._masters
        now = {gid: router.master(gid) for gid in self._gids}
        if now == before and not has_new_ranges:
            return
        own_ranges = (it for it in router.table.buckets if now[it.gid] == router.node_id)
        own = bucket_bits((it.start, it.end) for it in own_ranges)
        has_new_master = not {*now.values()} <= {*before.values()}
        if (before and has_new_master) or self._own & ~own:
            self._outdated = set(self._client_ids)
        self._masters = now
        self._own = own

    def are_settled(self, now_s: float) -> bool:
        """Return whether each group with a replica here has a known leader that means to stay."""
        self.check()
        shards = self._router.groups.values()
        return all(self._is_settled(it, now_s) for it in shards if it.gid in self._gids)

    def _is_settled(self, shard: ShardReplica, now_s: float) -> bool:
        if shard.leading:
            return shard.serving and shard.proposes
        return self._router.leader(shard.gid, now_s) not in (0, self._router.node_id)

    def take_change(self, session: Session) -> bool:
        """Return whether a client has to be told CHANGED; it is told once for each change."""
        is_outdated = session.id in self._outdated
        self._outdated.discard(session.id)
        return is_outdated
