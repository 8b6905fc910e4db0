"""In standalone mode, a node that is cut off or stops sends its clients to other nodes."""

import pytest

from tests.sim.opening import opened

pytestmark = pytest.mark.slow


def test_a_node_that_is_cut_off_closes_idle_and_blocked_connections() -> None:
    world = opened(mode="standalone")
    alone, other = world.others(world.leader(1))
    idle, blocked, elsewhere = map(world.connect, (alone, alone, other))
    blocked.ask("BLPOP jobs 0")
    world.isolate(alone)
    world.tick(35)
    assert not idle.closed
    world.until(lambda: bool(idle.closed and blocked.closed), ticks=35)
    assert not elsewhere.closed
    world.heal()
    world.until(lambda: not world.nodes[alone].availability.refuses_clients)
    assert world.connect(alone).ask("RPUSH jobs 1", "LLEN jobs") == b":1\r\n:1\r\n"


def test_clients_are_dismissed_in_the_tick_that_finds_the_node_cut_off() -> None:
    world = opened(mode="standalone")
    client = world.connect(1)
    world.isolate(1)
    world.until(lambda: world.nodes[1].availability.refuses_clients)
    assert client.closed


def test_cluster_mode_closes_nothing() -> None:
    world = opened()
    client = world.connect(1)
    world.isolate(1)
    world.until(lambda: world.nodes[1].availability.cut_off)
    assert not client.closed


@pytest.mark.parametrize("line", ["INCR n", "EVAL \"return redis.call('INCR', 'n')\" 0"])
def test_a_node_that_stops_first_answers_what_it_has_taken(line: str) -> None:
    world = opened(mode="standalone")
    leader = world.leader(1)
    front = world.others(leader, world.leader(0))[0]
    client, blocked = world.connect(front), world.connect(front)
    blocked.ask("BLPOP jobs 0")
    world.network.block(front, leader)
    client.ask("GET n", line, line)
    with world.acting(front) as node:
        node.leave()
    world.tick(3)
    assert blocked.closed
    assert not node.left
    world.heal()
    world.until(lambda: node.left)
    assert client.received == b"$-1\r\n:1\r\n:2\r\n"
