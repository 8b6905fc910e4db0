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


def intercept(world: World, node_id: int, kind: int) -> list[tuple[int, bytes]]:
    """Keep a node's frames of a kind back from now on; return the list of receivers and bodies."""
    channel, kept = world.nodes[node_id].relays.channel, []
    send = channel.send
    channel.node_id = 0  # so that it makes frames for itself too

    def keep(to: int, sent: int, body: bytes) -> None:
        if sent == kind:
            kept.append((to, body))
        elif to == node_id:
            channel.handlers[sent](to, body)
        else:
            send(to, sent, body)

    channel.send = keep
    world.has_lost_frames = True
    return kept


def release(world: World, node_id: int) -> None:
    """End `intercept`. The frames so far stay lost."""
    del world.nodes[node_id].relays.channel.send
    world.nodes[node_id].relays.channel.node_id = node_id


def deliver(world: World, sender: int, kind: int, to: int, body: bytes) -> None:
    with world.acting(to):
        world.inbounds[to].take(sender, kind, body)
    world.settle()


def move(world: World, database: int = 0) -> None:
    """Move a database to the other group."""
    target = 3 - gid_of(world, database)
    assert world.meta(1, "MOVE", str(target), str(databases.BUCKET_OF[database])).startswith(b"$")
    world.until(lambda: gid_of(world, database) == target)
