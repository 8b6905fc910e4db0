"""Simulated clusters in standalone mode, and clients that wait for whole replies."""

from eraft import databases
from eraft._impl import resp
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.world import World

OK = b"+OK\r\n"
FRONT = 5
"""The node that has no replica."""


def standalone() -> World:
    """Return two groups on the first four of five nodes."""
    world = opened(2, FRONT, replicas=3, mode="standalone")
    world.tick(4)
    return world


def gid_of(world: World, database: int = 0) -> int:
    return world.table.owner(databases.BUCKET_OF[database])


def leader_of(world: World, database: int = 0) -> int:
    return world.leader(gid_of(world, database))


def shard_of(world: World, database: int = 0):
    return world.nodes[leader_of(world, database)].replicas[gid_of(world, database)]


def replies(*values: object) -> bytes:
    return resp.encode([*values], 0, len(values), 2)


def answer(world: World, client: Conversation, *commands: str | bytes) -> bytes:
    """Send commands; return all replies since the last call, once none is missing."""
    client.send(*commands, "ECHO end")
    end = replies(b"end")
    world.settle()
    world.until(lambda: client.received.endswith(end))
    received, client.received = client.received, b""
    return received.removesuffix(end)
