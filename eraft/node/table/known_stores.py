"""The digest by which the members of a new cluster confirm that they know each other's stores.

A *store* is a node's data directory, which gets a new id whenever it is formatted. As long as a
node's config table has no store id for a member, the node admits that member with any store. Such a
node and a member whose directory was emptied could form a majority, and create the groups a second
time.

So each member announces a digest of the store ids in its durable table, and `MemberSetup` creates
the first group only when all digests are equal. Comparing the versions of the tables would not be
enough: until then, an emptied member can split the metaserver, and both parts would use the same
version numbers.
"""

from hashlib import sha256

from eraft import features
from eraft.metaserver.table import ConfigTable


def is_new(table: ConfigTable) -> bool:
    """Return whether the cluster has never had a data group."""
    return len(table.groups) == 1 and not table.removed_groups


def stores_digest(table: ConfigTable) -> str:
    """Return the digest of a new cluster's stores.

    The result is "" if the cluster is not new, if a node has not registered its store yet, or if a
    node runs a release that cannot read the digest.
    """
    nodes = table.nodes.values()
    if not is_new(table) or any(
        not it.store_id or it.protocol < features.KNOWN_STORES for it in nodes
    ):
        return ""
    stores = sorted(f"{it.node_id}={it.store_id}" for it in nodes)
    return sha256(",".join(stores).encode()).hexdigest()[:32]
