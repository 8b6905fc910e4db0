"""A time to live lasts as long as it says, whatever the nodes' wall clocks do."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from eraft.node.monitoring import health
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.world import TICK_US, World

pytestmark = pytest.mark.slow


HOUR_MS = 3_600_000
TICK_S = TICK_US / 1e6
TICKS_PER_S = 1_000_000 // TICK_US
TTL_S = 3


def ask(world: World, node_id: int, command: str) -> bytes:
    client: Conversation = world.connect(node_id)
    client.send(command)
    world.settle()
    world.until(lambda: bool(client.received))
    return client.received


def lead(world: World, node_id: int) -> None:
    """Make the node the leader of group 1."""

    def leads() -> bool:
        first = world.leader(1)
        if first not in (0, node_id):
            with world.acting(first) as node:
                node.replicas[1].raft.transfer_leadership(
                    world.nodes[node_id].replicas[1].replica_id
                )
                node.turn.touch(node.replicas[1])
        return first == node_id and world.ready(1)

    world.until(leads)


def lifetime_s(
    world: World, meanwhile: Callable[[], object] = lambda: None, ttl_s: int = TTL_S
) -> float:
    """Return how long a key of `ttl_s` lives; `meanwhile` is called after half of that, or less."""
    start_s = world.now_s
    assert ask(world, world.leader(1), f"SET key value EX {ttl_s}") == b"+OK\r\n"
    world.until(lambda: world.now_s >= start_s + TTL_S / 2)
    meanwhile()
    while ask(world, world.leader(1), "GET key") != b"$-1\r\n":
        assert world.now_s < start_s + 10 * ttl_s, "it does not expire"
        world.tick()
    return world.now_s - start_s


def right(lifetime: float, ttl_s: int = TTL_S) -> bool:
    return abs(lifetime - ttl_s) <= ttl_s / 100 + 2 * TICK_S


@pytest.mark.parametrize("hours", [-3, 3])
def test_on_a_leader_whose_clock_is_wrong(hours: int) -> None:
    world = opened()
    lead(world, 1)
    world.wall_offset_ms[1] = hours * HOUR_MS
    assert right(lifetime_s(world))
    assert ask(world, 1, "DBSIZE") == b":0\r\n"


@pytest.mark.parametrize("hours", [-3, 3])
def test_while_all_clocks_are_set_to_another_time(hours: int) -> None:
    world = opened()
    assert right(lifetime_s(world, lambda: _jump(world, hours)))
    assert right(lifetime_s(world))


def _jump(world: World, hours: int) -> None:
    for node_id in world.ids:
        world.wall_offset_ms[node_id] = world.wall_offset_ms.get(node_id, 0) + hours * HOUR_MS


@pytest.mark.parametrize("hours", [-3, 3])
def test_with_a_new_leader_whose_clock_is_wrong(hours: int) -> None:
    world = opened()
    lead(world, 1)
    world.wall_offset_ms[2] = hours * HOUR_MS
    assert right(lifetime_s(world, lambda: lead(world, 2)))
    assert right(lifetime_s(world, lambda: lead(world, 3)))


@pytest.mark.ci
@pytest.mark.parametrize(
    "stalls", [[{1}], [{2, 3}], [{1, 2, 3}], [{2, 3}, {1}], [{1, 2}, {3}], [{1}, {2, 3}, {1}]]
)
def test_the_time_for_which_nodes_are_paused_counts(stalls: list[set[int]]) -> None:
    """What they hear when they go on was told long ago."""
    world = opened()
    lead(world, 1)

    def stall() -> None:
        for paused in stalls:
            world.paused = paused
            world.tick(4 * TICKS_PER_S)
        world.paused = set()
        world.until(lambda: world.ready(1))

    assert right(lifetime_s(world, stall, 20), 20)
    assert right(lifetime_s(world))


def test_announcements_that_waited_for_a_paused_leader_cause_no_warning() -> None:
    world = opened()
    lead(world, 1)
    world.tick(2 * TICKS_PER_S)
    world.paused = {1, 2, 3}
    world.tick(7 * TICKS_PER_S)
    world.wall_offset_ms |= {2: -7000, 3: -7000}  # they announce the time before the pause
    world.paused = set()
    node = world.nodes[1]
    world.until(lambda: node.replicas[1].serving and node.replicas[1].clock_offset_ms > 5000)
    assert not health.clock_warning(node)
    world.tick(4 * TICKS_PER_S)
    assert "ahead of the wall clocks" in health.clock_warning(node)


def test_a_node_that_starts_takes_over_the_time_of_the_others() -> None:
    world = opened()
    lead(world, 1)
    _jump(world, 3)

    def restart() -> None:
        world.crash(2)
        world.start(2)
        world.tick()
        ask(world, 1, "SET other value")  # a follower is known to be complete after an entry
        lead(world, 2)

    assert right(lifetime_s(world, restart))


@pytest.mark.ci
@pytest.mark.parametrize("hours", [-3, 3])
def test_so_do_nodes_that_start_while_nobody_leads(hours: int) -> None:
    world = opened()
    lead(world, 1)
    _jump(world, hours)

    def restart() -> None:
        world.crash(2)
        world.crash(3)
        world.tick(4 * TICKS_PER_S)
        with world.acting(1) as node:
            node.leadership.leave()
        world.start(2)
        world.start(3)
        world.until(lambda: world.ready(1))
        assert world.leader(1) != 1

    assert right(lifetime_s(world, restart, 20), 20)


def test_the_time_for_which_all_nodes_were_down_counts() -> None:
    world = opened()
    lead(world, 1)
    assert ask(world, 1, "SET key value EX 3600") == b"+OK\r\n"
    assert ask(world, 1, "SET other value EX 7200") == b"+OK\r\n"
    _restart_all(world)
    world.wall_offset_ms[3] = -HOUR_MS  # no minority has a say in it
    _jump(world, 1)
    world.until(lambda: world.ready(1))
    assert ask(world, world.leader(1), "GET key") == b"$-1\r\n"
    assert ask(world, world.leader(1), "TTL other") in (b":3600\r\n", b":3599\r\n")


def test_time_goes_on_where_it_was_if_the_clocks_are_behind_after_a_restart() -> None:
    world = opened()
    _restart_all(world)
    _jump(world, -3)
    world.until(lambda: world.ready(1))
    assert right(lifetime_s(world))


def _restart_all(world: World) -> None:
    for node_id in world.ids:
        world.stop(node_id)
    for node_id in world.ids:
        world.start(node_id)


def test_absolute_times_are_those_of_the_wall_clocks_that_agree() -> None:
    world = opened()
    lead(world, 1)
    world.wall_offset_ms[1] = -3 * HOUR_MS
    now_ms, _ = world.clocks(2)
    assert ask(world, 1, f"SET key value PXAT {now_ms + 1000}") == b"+OK\r\n"
    assert ask(world, 1, "GET key") == b"$5\r\nvalue\r\n"
    world.tick(22)
    assert ask(world, 1, "GET key") == b"$-1\r\n"


def test_time_goes_on_with_a_new_leader_also_while_the_clocks_that_are_known_disagree() -> None:
    world = opened(nodes=2)
    _restart_all(world)
    world.wall_offset_ms[1] = -3 * HOUR_MS
    world.until(lambda: world.ready(1))
    ask(world, world.leader(1), "SET other value")
    lead(world, 1)
    assert right(lifetime_s(world, lambda: lead(world, 2)))
