"""What is left of buckets that go to another group, and FLUSHALL meanwhile."""

import pytest

from eraft.node.routing import router
from eraft.storage import rows as layout
from tests.node.clients.steering import propose
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.world import World

KEYS = 50


def expiry_entries(world: World, node_id: int) -> int:
    rows = world.nodes[node_id].replicas[1].rows
    return len(list(rows.scan(*layout.kind_range(rows.generation, layout.EXPIRY))))


@pytest.mark.slow
def test_their_expiry_times_are_deleted_on_every_node_also_after_a_restart(
    world: World, client: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eraft.shardkv.moves.sweeping.SWEEP_EXPIRY_ENTRIES", 7)
    assert client.ask(*(f"SET key{n} v EX 1000" for n in range(KEYS))) == b"+OK\r\n" * KEYS
    world.tick(1)
    propose(world, "_EXPORT 99 2 0 8000", "_FREEZE 99", "_RELEASE 99")
    world.tick(1)
    sleeper = world.leader(1) % 3 + 1
    assert expiry_entries(world, sleeper) == KEYS
    world.stop(sleeper)
    world.start(sleeper)
    left = int(client.ask("DBSIZE")[1:])
    assert 0 < left < KEYS
    world.until(lambda: all(expiry_entries(world, node_id) == left for node_id in world.ids))


def test_flushall_behind_a_freeze_in_the_log_is_refused(world: World, client: Conversation) -> None:
    """When it was admitted, the buckets were still served."""
    propose(world, "_EXPORT 99 2 0 8000", "_FREEZE 99")
    client.send("FLUSHALL")
    assert not client.received
    world.settle()
    assert client.received.startswith(b"-TRYAGAIN")


def test_flushall_fails_if_one_of_two_groups_refuses_it() -> None:
    """The other one may have deleted its keys."""
    world = opened(groups=2, nodes=1)
    client = world.connect(1)
    propose(world, "_EXPORT 99 2 0 8000", "_FREEZE 99")
    client.send("FLUSHALL")
    assert not client.received
    world.settle()
    assert client.received.startswith(b"-TIMEOUT")


def test_flushall_is_refused_if_keys_are_on_their_way_for_long(world: World) -> None:
    propose(world, "_EXPORT 99 2 0 8000", "_FREEZE 99")
    world.settle()
    client = world.connect(world.leader(1))
    client.send("FLUSHALL")
    world.until(lambda: bool(client.received))
    assert client.received.startswith(b"-TRYAGAIN")


def test_many_clients_that_wait_are_little_work_at_a_time(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eraft.node.clients.waiting_clients.HELD_RESUMED", 3)
    leader = world.leader(1)
    propose(world, "_EXPORT 99 2 0 16383", "_FREEZE 99")
    world.settle()
    clients = [world.connect(leader) for _ in range(8)]
    for client in clients:
        client.send("SET a b")
    waiting = world.nodes[leader].service.waiting
    routed: list[int] = []

    def count(*_: object, **__: object) -> router.Hold:
        routed.append(1)
        return router.FROZEN

    monkeypatch.setattr(world.nodes[leader].router, "route", count)
    with world.acting(leader):
        waiting.route_again()
        waiting.route_again()
    assert (waiting.held, len(routed)) == (8, 6)
    world.until(lambda: all(client.received.startswith(b"-TRYAGAIN") for client in clients))


def test_keys_on_their_way_are_waited_for(world: World, client: Conversation) -> None:
    client.send("SET a b")
    propose(world, "_EXPORT 99 2 0 16383", "_FREEZE 99")
    world.settle()
    client.received = b""
    client.send("DBSIZE")
    world.tick(3)
    assert not client.received
    world.until(lambda: bool(client.received))
    assert client.received.startswith(b"-TRYAGAIN ")
