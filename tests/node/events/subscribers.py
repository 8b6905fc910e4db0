"""Subscribers in a simulated cluster."""

from eraft._impl import hashing
from eraft.shardkv.transactions import split
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.world import World

MODES = ("cluster", "standalone")


def cluster(mode: str = "standalone") -> World:
    """Return two groups on the first four of five nodes."""
    world = opened(2, 5, replicas=3, mode=mode)
    world.tick(4)
    return world


def subscribed(world: World, node_id: int, *commands: str | bytes) -> Conversation:
    """Return a client whose commands are confirmed; by default it listens to `news`."""
    client = world.connect(node_id)
    client.ask(*commands or ["SUBSCRIBE news"])
    world.until(lambda: client.client.idle)
    assert client.client.session.subscriptions, client.received
    client.received = b""
    return client


def messages(client: Conversation) -> list[bytes]:
    """Return the messages that a client has got in RESP2."""
    return [push[-1] for push in split(client.received)]


def owner_of(world: World, name: bytes) -> int:
    """Return the group of a key or shard channel in cluster mode."""
    return world.table.owner(hashing.bucket_of(name))
