"""A planned transfer of leadership redirects commands, and refuses none."""

import pytest

from eraft import limits
from eraft._impl import hashing
from tests.node.clients.steering import begin_transfer
from tests.sim.conversation import Conversation, encoded
from tests.sim.world import World

QUEUED = b"+OK\r\n+QUEUED\r\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("commands", "before", "redirected"),
    [
        (["SET k v", "GET k", "INCR k"], b"", 3),
        (["ZADD k 1 a"], b"", 1),
        ([encoded(b"SET", b"k", bytes(2 * limits.CHEAP_WRITE_BYTES))], b"", 1),
        (["MULTI\r\nINCR k\r\nEXEC"], QUEUED, 1),
        (["ERAFT.ONCE k token INCR k"], b"", 1),
        (["SPUBLISH k news"], b"", 1),
        (["EVAL \"return redis.call('INCR', KEYS[1])\" 1 k"], b"", 1),
    ],
    ids=["pipeline", "collection", "expensive", "exec", "once", "spublish", "script"],
)
def test_writes_during_a_transfer_are_redirected(
    world: World, client: Conversation, commands: list[str | bytes], before: bytes, redirected: int
) -> None:
    successor = world.others(client.node_id)[0]
    begin_transfer(world, 1, successor)
    client.send(*commands)
    world.until(lambda: world.leader(1) == successor)
    world.tick()
    moved = b"-MOVED %d 10.0.0.%d:6379\r\n" % (hashing.bucket_of(b"k"), successor)
    assert client.received == before + redirected * moved
    assert world.connect(successor).ask("EXISTS k") == b":0\r\n"


def test_each_write_is_redirected_with_its_own_slot(world: World, client: Conversation) -> None:
    begin_transfer(world, 1, world.others(client.node_id)[0])
    client.send("SET a 1\r\nSET b 2")
    world.until(lambda: bool(client.received))
    slots = [int(line.split()[1]) for line in client.received.splitlines()]
    assert slots == [hashing.bucket_of(b"a"), hashing.bucket_of(b"b")]


@pytest.mark.slow
@pytest.mark.parametrize("size_bytes", [1, 2 * limits.KIB])
def test_a_script_that_has_only_read_is_redirected(
    world: World, client: Conversation, size_bytes: int
) -> None:
    leader, successor = client.node_id, world.others(client.node_id)[0]
    for other in world.others(leader):
        world.network.block(other, leader)  # so the script gets no read index
    client.ask(f"EVAL \"return string.rep('x', {size_bytes})\" 1 k")
    begin_transfer(world, 1, successor)
    world.until(lambda: world.leader(1) == successor)
    world.heal()
    world.until(lambda: bool(client.received))
    assert client.received.startswith(b"-MOVED")
    assert client.ask("SET k v").startswith(b"-MOVED")
