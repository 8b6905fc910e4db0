"""A simulated cluster whose nodes send each other reports."""

from eraft.node.monitoring.cluster_watch import Watch
from eraft.types import METASERVER_GID
from tests.sim.world import World


class Watched:
    """A cluster of three nodes, of which some watch; the others are as those of 040397c."""

    def __init__(self, *node_ids: int) -> None:
        self.world = World()
        self.watches = {it: Watch(self.world.nodes[it]) for it in node_ids}
        self.world.until(lambda: self.world.ready(METASERVER_GID))
        self.order("JOIN", "1", "1", "2", "3")
        self.order("OPEN", ticks=100)

    def order(self, *words: str, ticks: int = 0) -> None:
        leader = self.world.leader(METASERVER_GID)
        assert self.world.meta(leader, *words).startswith(b"$")
        self.tick(ticks)

    def tick(self, ticks: int) -> None:
        for _ in range(ticks):
            self.world.tick()
            for node_id, watch in self.watches.items():
                if node_id in self.world.nodes:
                    with self.world.acting(node_id):
                        watch.tick()

    def start(self, node_id: int) -> None:
        self.world.start(node_id)
        self.watches[node_id] = Watch(self.world.nodes[node_id])
