"""The digest by which the members of a new cluster confirm that they know each other's stores.

A node admits any store under a node id for which its config table has none. Such a node and an
emptied one could form a majority, and create the groups a second time. So `MemberSetup` creates
the first group only when all members announce the same digest, each of a durable table. A version
would not do: until then an emptied member can split the metaserver, and so its versions.
"""

from hashlib import sha256

from eraft import features
from eraft.metaserver.table import ConfigTable


def is_new(table: ConfigTable) -> bool:
    """Return whether the cluster has never had a data group."""
    return len(table.groups) == 1 and not table.removed_groups


def stores_digest(table: ConfigTable) -> str:
    """Return the digest of a new cluster's stores, "" until all nodes are known to read it."""
    nodes = table.nodes.values()
    if not is_new(table) or any(
        not it.store_id or it.protocol < features.KNOWN_STORES for it in nodes
    ):
        return ""
    stores = sorted(f"{it.node_id}={it.store_id}" for it in nodes)
    return sha256(",".join(stores).encode()).hexdigest()[:32]
