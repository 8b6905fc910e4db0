"""A simulated cluster whose rows are only on the disks."""

from collections.abc import Sequence

from eraft.storage import rows as layout
from eraft.storage.cache import Head, first_rows, head_of
from tests.sim.conversation import Conversation, encoded
from tests.sim.disk import FaultyStore
from tests.sim.opening import opened
from tests.sim.world import World

KEYS = [b"{k}%d" % number for number in range(100)]


class ColdStore(FaultyStore):
    """A store that takes 1 ms for each row that is not `warm`."""

    waits: int

    @property
    def cached(self) -> dict[bytes, bytes | None]:
        return {key: self._rows.get(key) for key in self.warm}

    def get(self, key: bytes) -> bytes | None:
        if key[layout.GENERATION_BYTES] == layout.DATA and key not in self.warm:
            self.warm.add(key)
            self.waits += 1
            self.read_times.add(0.001, 0)
        return super().get(key)

    def head(self, key: bytes) -> Head | None:
        row = self.get(key)
        return None if row is None else head_of(row)

    def get_many(self, keys: Sequence[bytes]) -> list[bytes | None]:
        return first_rows(keys, self.get)


def cold(slow: bool = True) -> tuple[World, Conversation]:
    """Return a cluster in which KEYS are 1 and only on the disks, and a client of its leader."""
    world = opened()
    client = world.connect(world.leader(1))
    make_cold(world, client, slow)
    return world, client


def make_cold(world: World, client: Conversation, slow: bool = True) -> None:
    """Set KEYS to 1, and leave them only on the disks."""
    client.ask(*(encoded(b"SET", key, b"1") for key in KEYS))
    client.received = b""
    world.tick(4)
    for node in world.nodes.values():
        node.writing.write_all()
        node.store.__class__, node.store.waits = ColdStore, 0
        node.store.read_times.slow = slow


def waits(world: World) -> list[int]:
    return [node.store.waits for node in world.nodes.values()]


def apply_everywhere(world: World) -> None:
    replicas = [node.replicas[1] for node in world.nodes.values() if 1 in node.replicas]
    world.until(lambda: len({it.applied for it in replicas}) == 1)
