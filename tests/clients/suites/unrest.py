"""Changes of leaders and moves of a database, which spare the client's node."""

import random
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from eraft.tools.cluster_client import admin
from tests.cli.local import wait_until
from tests.cluster.nodes import Cluster

FRONT = "n3"
"""The node of all clients."""
PAUSE_S = 0.3
"""The longest time between two events."""
EVENTS = MOVES, TRANSFERS, STOPS, KILLS = "moves", "transfers", "stops", "kills"


class Unrest:
    """Disturbs one database of a cluster with three nodes and two groups."""

    def __init__(self, cluster: Cluster, database: int) -> None:
        self._cluster = cluster
        self._database = database
        self.events = Counter(dict.fromkeys(EVENTS, 0))
        """Those after which the database was seen in another group, or with another leader."""

    @contextmanager
    def running(self) -> Iterator[None]:
        stopping = threading.Event()

        def disturb() -> None:
            while not stopping.wait(random.uniform(0, PAUSE_S)):
                random.choice((self._move, self._change_leader))()

        with ThreadPoolExecutor(1) as pool:
            thread = pool.submit(disturb)
            try:
                yield
            finally:
                stopping.set()
                thread.result()

    def _move(self) -> None:
        target = 3 - self._gid()
        self._reconfigure("MOVE", target, f"db{self._database}")
        self.events[MOVES] += self._gid() == target

    def _change_leader(self) -> None:
        cluster, gid = self._cluster, self._gid()
        leader = cluster.wait_for_leader(gid)
        event = TRANSFERS if leader == FRONT else random.choice((TRANSFERS, STOPS, KILLS))
        if event == TRANSFERS:  # no command asks for one, but a leader that is removed makes one
            self._reconfigure("REPLICAS", gid, "REMOVE", leader[1:])
            self._reconfigure("REPLICAS", gid, "ADD", leader[1:])
        else:
            if event == KILLS:
                cluster.do("kill", leader)
                cluster.wait_for_leader(gid)
            cluster.do("restart", leader)
        wait_until(self._is_whole, "all replicas follow a leader")
        self.events[event] += cluster.wait_for_leader(gid) != leader

    def _gid(self) -> int:
        return self._cluster.group_of(self._database, FRONT)

    def _reconfigure(self, *words: str | int) -> None:
        admin.ask(self._cluster.node(FRONT)["admin"], "META", *words)
        wait_until(self._is_settled, f"{words} is done")

    def _is_settled(self) -> bool:
        table = self._cluster.table(FRONT)
        changing = any(it["joining"] or it["leaving"] for it in table["groups"].values())
        return not (changing or table["moves"] or table["wanted"])

    def _is_whole(self) -> bool:
        nodes = map(self._cluster.groups, self._cluster.names())
        return all(group["leader"] for groups in nodes for group in groups.values())
