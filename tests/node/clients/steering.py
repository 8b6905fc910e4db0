"""Control over a simulated cluster: its leaders, the keys of a group, and the steps of a move."""

from eraft._impl import hashing
from eraft.node.shards.shard_base import NoReply
from tests.sim.opening import opened
from tests.sim.world import World


def propose(world: World, *commands: str) -> None:
    """Let group 1 do its part of a move, as if there was another group."""
    leader = world.leader(1)
    with world.acting(leader) as node:
        shard = node.service.batches.shard(1)
        for command in commands:
            shard.add(command.encode().split(), NoReply(1, node.turn.now_s))


def lead(world: World, gid: int, node_id: int) -> None:
    """Crash leaders until this node leads the group."""
    for _ in range(20):
        world.until(lambda: world.leader(gid) != 0)
        leader = world.leader(gid)
        if leader == node_id:
            world.until(lambda: world.ready(gid))
            return
        world.crash(leader)
        world.until(lambda: world.leader(gid) != 0)
        world.start(leader)
        world.tick(5)
    raise AssertionError(f"node {node_id} does not become leader")


def begin_transfer(world: World, gid: int, node_id: int) -> None:
    """Let the leader of a group begin to transfer its leadership to this node."""
    with world.acting(world.leader(gid)) as node:
        replica = node.replicas[gid]
        replica.raft.transfer_leadership(world.nodes[node_id].replicas[gid].replica_id)
        node.turn.touch(replica)


def transfer(world: World, gid: int, node_id: int) -> None:
    """Transfer the leadership of a group, unless this node has it, and let all nodes notice."""
    if world.leader(gid) != node_id:
        begin_transfer(world, gid, node_id)
        world.until(lambda: world.leader(gid) == node_id and world.ready(gid))
        world.tick()


def led_by_one() -> tuple[World, int]:
    """Return a cluster of two groups, and the node that leads both."""
    world = opened(groups=2)
    leader = world.leader(1)
    lead(world, 2, leader)
    lead(world, 1, leader)
    assert world.leader(2) == leader
    return world, leader


def keys_of(world: World, gid: int, count: int) -> list[str]:
    """Return keys whose buckets a group owns."""
    node = next(iter(world.nodes.values()))
    owners = node.table.owners()
    keys = (f"key{number}" for number in range(10_000))
    owned = (key for key in keys if owners[hashing.bucket_of(key.encode())] == gid)
    return [next(owned) for _ in range(count)]
