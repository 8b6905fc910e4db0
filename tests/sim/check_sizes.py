"""The oracle for the size of one database: it knows the declared size and policy, and no more.

It adds up the rows of the leaders by itself, and uses nothing of `eraft.node.sizes`. A declaration
counts at a node as soon as that node has the setting.
"""

from __future__ import annotations

import re
from collections import deque
from math import inf
from typing import NamedTuple

from eraft.databases import BUCKET_OF
from eraft.node.shards.shard_replica import ShardReplica
from eraft.storage import rows as layout
from tests.sim.check_state import Violation
from tests.sim.world import TICK_US, World

LOOK_US = TICK_US // 2
NOTICE_US = 2 * TICK_US
"""A leader may take so long to notice a new setting, or room in the database."""
EXCESS = 0.25
WRITE_BYTES = 1000
"""No request of `sized_keys.py` stores more, even in tiny pages."""
CLEARLY_BELOW = 0.75


class Declared(NamedTuple):
    """The size and the policy of a database."""

    size_bytes: float = inf
    policy: str = "noeviction"


class SizeCheck:
    """Follows one database, and says which evictions and refusals its declarations allow."""

    def __init__(self, world: World, database: int) -> None:
        self.database = database
        self.declared = Declared()
        self.used_bytes = 0
        """Both as a leader has last had them."""
        self._world = world
        self._bucket = BUCKET_OF[database]
        self._held_us: dict[str, int] = {}
        """By policy: when a replica last had it, as long as its evictions may yet be committed."""
        self._ended_us: dict[str, int] = {}
        """By policy: when it was certain that none of its evictions was left to be committed."""
        self._full_us = 0
        """When a leader was last not clearly below the size."""
        self._terms: list[tuple[int, int, Declared]] = []
        self._suspended_us: int | None = 0
        """When the size was last suspended or new. None once all writes of that time are over."""
        self._backlog_bytes = 0
        """What the database has had since then at the least. The reserve lies above that."""
        self._recent_bytes = deque([0], NOTICE_US // LOOK_US + 1)
        self._measures: dict[ShardReplica, tuple[int, int]] = {}
        """By leader: the applied index and the size at the last measure."""

    def start(self) -> None:
        """Look at the replicas until the seed ends."""
        self._look()
        self._recent_bytes.append(self.used_bytes)
        self._world.later(LOOK_US, 0, self.start)

    def may_evict(self, has_ttl: bool, since_us: int) -> bool:
        """Return whether a key may have been evicted since that time."""
        policies = ("allkeys", "volatile") if has_ttl else ("allkeys",)
        return any(it in self._held_us or self._ended_us.get(it, -1) >= since_us for it in policies)

    def on_written(self, sent_us: int) -> None:
        """Called when a write is acknowledged: all that was proposed before it is decided."""
        for policy, held_us in list(self._held_us.items()):
            if held_us + NOTICE_US < sent_us:
                del self._held_us[policy]
                self._ended_us[policy] = self._world.now_us
        if self._suspended_us is not None and self._suspended_us + NOTICE_US < sent_us:
            self._look()
            if self._suspended_us < sent_us:
                self._suspended_us = None

    def on_oom(self, what: str, sent_us: int) -> None:
        """Called when a write that adds data is refused for the size."""
        self._look()
        if self._full_us + NOTICE_US < sent_us:
            raise Violation(f"refused when full: {what} gets OOM, but {self}")

    def __str__(self) -> str:
        size_bytes, policy = self.declared
        return f"database {self.database} has {self.used_bytes} of {size_bytes} bytes, {policy}"

    def _look(self) -> None:
        now_us = self._world.now_us
        replicas = [
            replica
            for node in self._world.nodes.values()
            for replica in node.replicas.values()
            if isinstance(replica, ShardReplica) and replica.ownership.served[self._bucket]
        ]
        for replica in replicas:
            if not replica.host.authenticator.behind:
                self._held_us[self._declared_at(replica).policy] = now_us
        leaders = [it for it in replicas if it.serving]
        self._note_suspension(leaders)
        for leader in leaders:
            self.declared = self._declared_at(leader)
            self._measure(leader)
            if self.used_bytes >= CLEARLY_BELOW * self.declared.size_bytes:
                self._full_us = now_us
            self._check_excess()

    def _declared_at(self, replica: ShardReplica) -> Declared:
        setting = replica.host.authenticator.copy.database_sizes
        found = re.search(rf"\b{self.database}=(\d+):(\w+)", setting)
        return Declared(int(found[1]), found[2]) if found else Declared()

    def _note_suspension(self, leaders: list[ShardReplica]) -> None:
        """A new declaration and a new leader find a backlog, and a scan lets that grow."""
        terms = [(it.gid, it.raft.term, self._declared_at(it)) for it in leaders]
        is_scanning = any(not size.is_loaded for it in leaders for size in it.rows.sizes)
        if terms != self._terms or is_scanning:
            self._suspended_us = self._world.now_us
        self._terms = terms

    def _measure(self, leader: ShardReplica) -> None:
        """Set `used_bytes`. Deleted collections count until they are swept."""
        rows, bucket = leader.rows, self._bucket
        index, size_bytes = self._measures.get(leader, (0, self.used_bytes))
        if index != leader.applied and not rows.partial:
            kinds = layout.DATA, layout.PAGE, layout.GARBAGE
            spans = (layout.bucket_range(rows.generation, it, bucket, bucket) for it in kinds)
            size_bytes = sum(len(key) + len(row) for it in spans for key, row in rows.scan(*it))
            self._measures[leader] = leader.applied, size_bytes
        if size_bytes != self.used_bytes:
            self.used_bytes = size_bytes
            self._world.trace(f"{self} at node {leader.host.node_id}")

    def _check_excess(self) -> None:
        recent_bytes = max(self.used_bytes, *self._recent_bytes)
        if self._suspended_us is not None or recent_bytes < self._backlog_bytes:
            self._backlog_bytes = recent_bytes
        size_bytes = self.declared.size_bytes
        max_bytes = max(size_bytes, self._backlog_bytes) + EXCESS * size_bytes + WRITE_BYTES
        if self.used_bytes > max_bytes:
            raise Violation(f"size holds: {self}, after a backlog of {self._backlog_bytes}")
