"""The number of keys and of bytes in each database of standalone mode.

Only the leader of a database's group counts them. It sends the numbers with its announcements, and
every node remembers the last ones. So any node can answer INFO for all databases without asking
their leaders.
"""

from __future__ import annotations

from collections.abc import Iterable

from eraft.databases import BUCKET_OF
from eraft.metaserver.database_sizes import REDIS_NAMES
from eraft.node.peers.gossip import DatabaseBytes, DatabaseSize
from eraft.node.routing.router import Router


class DatabaseSizes:
    """The last size of each database that this node has heard of; it outlasts an election."""

    def __init__(self, router: Router) -> None:
        self._router = router
        self._known: dict[int, DatabaseSize] = {}
        self._used_bytes: dict[int, int] = {}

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

    def count_bytes(self) -> tuple[DatabaseBytes, ...]:
        """Return the used bytes of the databases that are led here and in `database-sizes`."""
        led = [group for group in self._router.groups.values() if group.serving]
        used = tuple(
            DatabaseBytes(it.database, it.used_bytes)
            for group in led
            for bucket, it in group.sized.items()
            # `REDIS_NAMES` has the policies of `database-sizes`, and not that of `cache-databases`.
            if group.ownership.served[bucket] and it.policy in REDIS_NAMES
        )
        self.note_bytes(used)
        return used

    def note_bytes(self, used: Iterable[DatabaseBytes]) -> None:
        """Note the bytes that a leader has measured."""
        self._used_bytes.update(used)

    def used_bytes(self, database: int) -> int:
        """Return the used bytes of a database in `database-sizes`, 0 until its leader has told."""
        self.count_bytes()
        return self._used_bytes.get(database, 0)

    def of_all(self) -> list[DatabaseSize]:
        """Return the sizes in the order of the databases."""
        self.count()
        return sorted(self._known.values())
