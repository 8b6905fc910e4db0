"""Commands that take long are noted, with the client that has sent them."""

import pytest

from eraft import limits
from tests.sim.world import World


def test_slow_reads_and_writes_are_noted(world: World) -> None:
    leader = world.leader(1)
    client, other = world.connect(leader), world.connect(leader)
    client.send("CLIENT SETNAME app", "SET quick 1")
    world.until(lambda: client.received.count(b"+OK") == 2)
    slow = world.nodes[leader].turn.timings.slow
    assert not slow.found
    for node_id in {1, 2, 3} - {leader}:
        world.cut_link(leader, node_id)
    client.send("SET slow 1")
    other.send("GET quick", "STRLEN quick")
    world.tick(4)
    world.heal()
    world.until(lambda: len(slow.found) >= 2)
    found = {tuple(it.args): it for it in slow.found}
    assert found[b"SET", b"slow", b"1"].name == b"app"
    assert found[b"SET", b"slow", b"1"].duration_us > 150_000
    assert (b"GET", b"quick") in found
    client.send("SLOWLOG LEN", "SLOWLOG RESET", "SLOWLOG LEN")
    world.until(lambda: client.received.endswith(b":%d\r\n+OK\r\n:0\r\n" % len(found)))


def test_a_slow_change_of_members_is_no_command(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "SLOW_COMMAND_S", 0.0)
    follower = next(node_id for node_id in world.nodes if node_id != world.leader(1))
    assert world.meta(1, "REPLICAS", "1", "REMOVE", str(follower)).startswith(b"$")
    leader = world.nodes[world.leader(1)]
    world.until(lambda: len(leader.replicas[1].members.nodes) == 2)
    assert not leader.turn.timings.slow.found
