"""The changes of a restless cluster: new leaders, restarts and moves.

The nodes tick meanwhile, but their clocks stand still. So a change alters no TTL and no timeout.
"""

from collections.abc import Callable

from eraft import databases
from tests.node.clients.steering import begin_transfer
from tests.sim.world import World

CHANGE_TICKS = 50


def owner_of(world: World, database: int) -> int:
    return world.table.owner(databases.BUCKET_OF[database])


def elect(world: World, gid: int, node_id: int) -> None:
    """Let a node lead a group in a new term, even if it is the leader."""
    raft = world.nodes[node_id].replicas[gid].raft
    term = raft.term
    if node_id == world.leader(gid):
        with world.acting(node_id) as node:
            raft.step_down("the cluster is restless")
            raft.campaign()
            node.turn.touch(node.replicas[gid])
    else:
        begin_transfer(world, gid, node_id)
    _until(world, lambda: raft.term > term and world.leader(gid) == node_id and world.ready(gid))


def restart(world: World, node_id: int) -> None:
    """Stop and start a node that leads nothing. It loses all that was only in its memory."""
    world.stop(node_id)
    world.run_for(0)
    world.start(node_id)
    node = world.nodes[node_id]
    _until(world, lambda: node.relays.start.number and all(map(world.ready, world.table.groups)))


def add_group(world: World, gid: int) -> None:
    """Add a group without buckets, on the nodes of group 1."""
    world.send_admin(1, "META", "JOIN", gid, *world.table.groups[1].node_ids)
    _until(world, lambda: world.ready(gid))


def move(world: World, database: int, gid: int) -> None:
    world.send_admin(1, "META", "MOVE", gid, databases.BUCKET_OF[database])
    _until(world, lambda: owner_of(world, database) == gid)


def tick(world: World) -> None:
    for node_id in world.nodes:
        with world.acting(node_id) as node:
            node.tick()
    world.run_for(0)


def _until(world: World, condition: Callable[[], object]) -> None:
    world.run_for(0)
    for _ in range(CHANGE_TICKS):
        if condition():
            return
        tick(world)
    raise AssertionError("the change of the restless cluster does not end")
