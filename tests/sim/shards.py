"""A cluster for scenarios of buckets that move: each group has three nodes of its own."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count

import orjson

from eraft._impl import hashing
from eraft.types import BUCKETS
from tests.linear.checker import explain_all
from tests.sim.clients import Histories
from tests.sim.cluster_clients import ClusterClient
from tests.sim.conditions import Conditions
from tests.sim.opening import reopened
from tests.sim.portable_random import PortableRandom
from tests.sim.scenario import Scenario, reliable

MEMBERS = 3
"""The metaserver has the first nodes."""
PLACES = 3
REPLICAS = 3
KEYS = 10
SEED = 2
"""Not the one of the cluster whose disks are copied: nodes would use its request ids again."""
APPENDS_US = (5_000, 40_000)


def spread_keys() -> Iterator[bytes]:
    """Yield keys whose buckets are spread evenly over all of them."""
    for part in range(KEYS):
        names = (b"key%d" % number for number in count())
        yield next(name for name in names if hashing.bucket_of(name) * KEYS // BUCKETS == part)


class Shards(Scenario):
    """Groups that come and go at three places, of three nodes each, and clients that append.

    The first groups have the buckets in the beginning. A group that joins at a place where another
    one was before has another gid.
    """

    def __init__(
        self,
        groups: int = 1,
        clients: int = 1,
        conditions: Conditions | None = None,
    ) -> None:
        nodes = MEMBERS + PLACES * REPLICAS
        conditions = conditions or reliable()
        conditions.flush_us = (1_000, 20_000)  # each node flushes every config table
        self.world = reopened(groups, nodes, SEED, conditions, replicas=REPLICAS, members=MEMBERS)
        self.world.checks.commits.rejects = True
        self.rng = PortableRandom(SEED)
        self.keys = list(spread_keys())
        self.histories = Histories(self.world, self.keys, [], [], [])
        self.clients = [
            ClusterClient(self.world, self.histories, number, self.rng)
            for number in range(1, clients + 1)
        ]
        self.gids = {index: index for index in range(1, groups + 1)}
        """The group at each place."""
        self._last_gid = groups
        self._appending = False

    # Groups

    def nodes(self, index: int) -> list[int]:
        """Return the nodes of a place."""
        first = MEMBERS + REPLICAS * (index - 1) + 1
        return list(range(first, first + REPLICAS))

    def meta(self, *words: object) -> dict[str, object]:
        """Send a META command that must succeed, and return its reply."""
        reply = self.world.meta(1, *map(str, words))
        assert reply.startswith(b"$"), reply
        answer: dict[str, object] = orjson.loads(reply.partition(b"\r\n")[2])
        return answer

    def join(self, *indexes: int) -> None:
        """Found a group at each of these places, and spread the buckets evenly."""
        for index in indexes:
            self._last_gid += 1
            self.gids[index] = self._last_gid
            self.meta("JOIN", self._last_gid, *self.nodes(index))
        self.meta("REBALANCE")

    def leave(self, *indexes: int) -> None:
        """Dissolve the groups at these places."""
        for index in indexes:
            self.meta("LEAVE", self.gids.pop(index))

    def arrive(self, seconds: float = 30.0) -> None:
        """Wait until every bucket is where it is wanted, and groups that leave are gone."""
        self.until(self._arrived, seconds)

    def _arrived(self) -> bool:
        table = self.world.table
        return not (table.moves or table.wanted) and {0, *self.gids.values()} == {*table.groups}

    def owned(self) -> dict[int, int]:
        """Return how many buckets each group owns."""
        table = self.world.table
        return {gid: table.bucket_count(gid) for gid in table.groups if gid}

    # Clients

    def append_all(self) -> None:
        """Append to each key, and read it."""
        self.execute([(name, key) for key in self.keys for name in ("APPEND", "GETRANGE")], 30.0)

    def begin_appends(self) -> None:
        """Let every client append from now on, each to a key of its own."""
        self._appending = True
        for client, key in zip(self.clients, self.keys, strict=False):
            self._append(client, key)

    def _append(self, client: ClusterClient, key: bytes) -> None:
        if self._appending:
            client.look()
            if not client.waiting:
                client.send([("APPEND", key)])
            self.world.later(self.rng.within(APPENDS_US), 0, self._append, client, key)

    def end_appends(self) -> None:
        """Let clients append no more, and wait for their replies."""
        self._appending = False
        self.until(lambda: not any(client.waiting for client in self.clients), 30.0)

    def check_values(self) -> None:
        """Read all keys: each has every append that a client was told of, once and in order."""
        self.execute([("GETRANGE", key) for key in self.keys], 30.0)
        assert explain_all(self.histories.of_key) == ""
