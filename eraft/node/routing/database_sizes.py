"""The number of keys in each database, which leaders count and announce."""

from __future__ import annotations

from collections.abc import Iterable

from eraft.databases import BUCKET_OF
from eraft.node.peers.gossip import DatabaseSize
from eraft.node.routing.router import Router


class DatabaseSizes:
    """The last size of each database that this node has heard of; it outlasts an election."""

    def __init__(self, router: Router) -> None:
        self._router = router
        self._known: dict[int, DatabaseSize] = {}

    def count(self) -> tuple[DatabaseSize, ...]:
        """Count the keys of the databases that are led here; there are none in cluster mode."""
        if not self._router.standalone:
            return ()
        led = [group.state_machine for group in self._router.groups.values() if group.serving]
        sizes = tuple(
            DatabaseSize(database, *shard.rows.key_index.sizes(bucket))
            for shard in led
            for database, bucket in enumerate(BUCKET_OF)
            if shard.ownership.served[bucket]
        )
        self.note(sizes)
        return sizes

    def note(self, sizes: Iterable[DatabaseSize]) -> None:
        """Note the sizes that a leader has counted."""
        self._known.update((size.database, size) for size in sizes)

    def of_all(self) -> list[DatabaseSize]:
        """Return the sizes in the order of the databases."""
        self.count()
        return sorted(self._known.values())
