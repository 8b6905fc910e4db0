"""The cluster topology that Redis Cluster clients see: CLUSTER SLOTS, SHARDS, NODES and INFO.

Redis gives each node one role for all its slots, and clients rely on that: some keep the first role
that they see. In eraft, a node may lead one group and follow in another. So a node is shown as a
master if it is the master of at least one group that owns buckets, and otherwise as a replica. A
master is never listed as a replica of other masters.

A node that is known by a host name is shown as Redis shows it with `cluster-preferred-endpoint-type
hostname`. The name also stands where Redis has the IP address, and clients have to resolve it.

`commands/cluster_subcommands.py` makes a `ClusterView` for each request.
"""

import hashlib
from collections import Counter
from collections.abc import Mapping
from typing import Any

from eraft.metaserver.parts import BucketRange
from eraft.metaserver.table import ConfigTable
from eraft.node.routing.router import Router
from eraft.types import BUCKETS, is_name, split_address

_NO_MASTER = "-"


def node_name(cluster_id: str, node_id: int) -> str:
    """Return the 40 hexadecimal digits by which clients know a node; they never change."""
    return hashlib.sha1(f"{cluster_id}/{node_id}".encode(), usedforsecurity=False).hexdigest()


class ClusterView:
    """The cluster as one node knows it now; made for each request.

    `now_s` is monotonic seconds, `wall_ms` Unix time in milliseconds.
    """

    def __init__(
        self,
        router: Router,
        cluster_id: str,
        now_s: float,
        wall_ms: int,
        *,
        encrypted: bool = False,
    ) -> None:
        """With `encrypted`, the view is for a client that speaks TLS, and has the TLS ports."""
        self._encrypted = encrypted
        self._router = router
        self._table: ConfigTable = router.table
        self._cluster_id = cluster_id
        self._now_s = now_s
        self._wall_ms = wall_ms
        self._owned: dict[int, list[BucketRange]] = {}
        for item in self._table.buckets:
            self._owned.setdefault(item.gid, []).append(item)
        self._addresses = {
            node_id: split_address(address)
            for node_id, node in sorted(self._table.nodes.items())
            if (address := node.client_tls if encrypted else node.client)
        }
        self._group_masters = {gid: self._group_master(gid) for gid in sorted(self._owned)}
        self._masters = set(self._group_masters.values())

    @property
    def role(self) -> str:
        """The role of this node: `master` or `replica`."""
        return "master" if self._router.node_id in self._masters else "replica"

    def slots(self, *, demotes_masters: bool = False) -> list[Any]:
        """CLUSTER SLOTS: each range with its nodes, the master of its group first.

        `demotes_masters` works around some clients. When a MOVED sends such a client to a replica
        of a range, it takes the range's old master for a replica in all groups, and leaves that
        node out of FLUSHALL and SCAN. So if a node is the master of several groups, this client
        sees their replicas only at the first bucket of each group. That is enough for it to know
        all nodes when the master dies.
        """
        found = []
        groups_by_master = Counter(self._group_masters.values())
        for start, end, gid in self._table.buckets:
            nodes = [self._endpoint(node_id) for node_id in self._nodes(gid)]
            is_shared = groups_by_master[self._group_masters[gid]] > 1
            if demotes_masters and is_shared and len(nodes) > 1:
                # From the bucket `alone` on, the range is listed with its master only.
                alone = start
                if start == self._owned[gid][0].start:
                    found.append([start, start, *nodes])
                    alone += 1
                if alone <= end:
                    found.append([alone, end, nodes[0]])
            elif nodes:
                found.append([start, end, *nodes])
        return found

    def shards(self) -> list[dict[bytes, Any]]:
        """CLUSTER SHARDS: each group that owns buckets, with its slots and nodes."""
        return [
            {
                b"slots": [bucket for start, end, _ in owned for bucket in (start, end)],
                b"nodes": [self._shard_node(node_id) for node_id in self._nodes(gid)],
            }
            for gid, owned in sorted(self._owned.items())
        ]

    def nodes(self) -> bytes:
        """CLUSTER NODES: one line for each node, with a line for this one in any case."""
        known = sorted({self._router.node_id, *self._addresses})
        return b"".join(self._line(node_id) for node_id in known)

    def replicas(self, name: str) -> list[bytes] | None:
        """CLUSTER REPLICAS: the lines of the replicas of a node; None if no node has this name."""
        for master in sorted({self._router.node_id, *self._addresses}):
            if self.name(master) == name:
                return [
                    self._line(node_id).removesuffix(b"\n")
                    for node_id in self._addresses
                    if node_id not in self._masters and self._master_of(node_id) == master
                ]
        return None

    def info(self) -> bytes:
        """CLUSTER INFO: `ok` only if every bucket has an owner whose leader is known here."""
        assigned = sum(end - start + 1 for start, end, _ in self._table.buckets)
        led = sum(
            end - start + 1
            for start, end, gid in self._table.buckets
            if self._router.leader(gid, self._now_s)
        )
        fields = {
            "cluster_state": "ok" if led == BUCKETS else "fail",
            "cluster_slots_assigned": assigned,
            "cluster_slots_ok": led,
            "cluster_slots_pfail": assigned - led,
            "cluster_slots_fail": 0,
            "cluster_known_nodes": len({self._router.node_id, *self._addresses}),
            "cluster_size": len(self._masters),
            "cluster_current_epoch": self._table.version,
            "cluster_my_epoch": self._table.version,
        }
        return info_lines(fields)

    def name(self, node_id: int) -> str:
        """Return the `node_name` of a node of this cluster."""
        return node_name(self._cluster_id, node_id)

    def _group_master(self, gid: int) -> int:
        """Return the node to show as the master of a group: one that clients can connect to."""
        master = self._router.master(gid)
        if master in self._addresses:
            return master
        node_ids = self._table.groups[gid].node_ids
        return next((node_id for node_id in node_ids if node_id in self._addresses), master)

    def _nodes(self, gid: int) -> list[int]:
        """Return the nodes of a group's replicas: its master, then those that are not masters."""
        master = self._group_masters[gid]
        others = [
            node_id
            for node_id in self._table.groups[gid].node_ids
            if node_id != master and node_id not in self._masters
        ]
        return [node_id for node_id in (master, *others) if node_id in self._addresses]

    def _endpoint(self, node_id: int) -> list[Any]:
        host, port = self._addresses[node_id]
        return [host.encode(), port, self.name(node_id).encode(), {}]

    def _shard_node(self, node_id: int) -> dict[bytes, Any]:
        host, port = self._addresses[node_id]
        hostname = {b"hostname": host.encode()} if is_name(host) else {}
        return {
            b"id": self.name(node_id).encode(),
            (b"tls-port" if self._encrypted else b"port"): port,
            b"ip": host.encode(),
            b"endpoint": host.encode(),
            **hostname,
            b"role": b"master" if node_id in self._masters else b"replica",
            b"replication-offset": 0,
            b"health": b"online" if self._connected(node_id) else b"failed",
        }

    def _connected(self, node_id: int) -> bool:
        return node_id == self._router.node_id or self._router.reachable(node_id)

    def _line(self, node_id: int) -> bytes:
        host, port = self._addresses.get(node_id, ("", 0))
        node = self._table.nodes.get(node_id)
        peer_port = split_address(node.peer)[1] if node is not None else 0
        hostname = f",{host}" if host and is_name(host) else ""
        connected = self._connected(node_id)
        flags = ["myself"] if node_id == self._router.node_id else []
        master = _NO_MASTER
        if node_id in self._masters:
            flags.append("master")
        else:
            flags.append("slave")
            master_id = self._master_of(node_id)
            master = self.name(master_id) if master_id else _NO_MASTER
        if not connected:
            flags.append("fail?")
        parts = [
            self.name(node_id),
            f"{host}:{port}@{peer_port}{hostname}",
            ",".join(flags),
            master,
            "0",
            str(self._wall_ms if connected else 0),
            str(self._table.version),
            "connected" if connected else "disconnected",
            *(
                f"{start}-{end}" if end > start else f"{start}"
                for start, end, gid in self._table.buckets
                if self._group_masters[gid] == node_id
            ),
        ]
        return " ".join(parts).encode() + b"\n"

    def _master_of(self, node_id: int) -> int:
        """Return the master of the first group with buckets that a node is in, 0 if there is none.

        A node in no such group is shown with the first master, because tools warn of replicas
        without one.
        """
        masters = self._group_masters
        groups = self._table.groups
        followed = (gid for gid in masters if node_id in groups[gid].node_ids)
        first_gid = next(iter(masters), 0)
        return masters.get(next(followed, first_gid), 0)


def info_lines(fields: Mapping[str, object]) -> bytes:
    """Return fields in the form of INFO: `name:value` and CRLF."""
    return "".join(f"{name}:{value}\r\n" for name, value in fields.items()).encode()
