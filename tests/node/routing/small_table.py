"""A config table of four nodes."""

from eraft.metaserver.parts import BucketRange, Group
from eraft.metaserver.table import ConfigTable
from eraft.types import NodeAddress, ReplicaAddress


def table(node_ids: dict[int, tuple[int, ...]], *buckets: tuple[int, int, int]) -> ConfigTable:
    """Nodes 1 to 4, with groups on these nodes and these buckets."""
    return ConfigTable(
        version=5,
        opened=bool(buckets),
        next_replica_id=1000,
        buckets=tuple(BucketRange(*item) for item in buckets),
        groups={
            gid: Group.bootstrapped(
                1, tuple(ReplicaAddress(10 * gid + n, n, f"s{n}") for n in nodes)
            )
            for gid, nodes in node_ids.items()
        },
        nodes={
            n: NodeAddress(
                n,
                f"s{n}",
                f"10.0.0.{n}:700{n}",
                f"10.0.0.{n}:1700{n}",
                "",
                client_tls=f"10.0.0.{n}:800{n}",
            )
            for n in range(1, 5)
        },
    )
