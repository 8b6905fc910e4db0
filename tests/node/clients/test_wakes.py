"""Nothing that could be done at once waits for the next tick of the clock."""

from collections.abc import Callable

import pytest

from eraft.node.replica.member_changes import change_members
from eraft.raft.confchange import Change, ChangeKind, Transition
from tests.node.clients.steering import keys_of
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.world import TICK_US, World

OK = b"+OK\r\n"


def within_a_tick(world: World, condition: Callable[[], bool]) -> bool:
    """Return whether the condition comes to hold without waiting for a tick."""
    until_us = world.now_us + TICK_US // 2
    while not condition() and world.now_us < until_us:
        world.run_one()
    return condition()


def test_a_group_that_was_saturated_goes_on_while_another_one_has_the_log(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = opened(groups=2, nodes=1)
    monkeypatch.setattr("eraft.node.replica.replica.PROPOSALS_PENDING", 1)
    first, second, third = (world.connect(1) for _ in range(3))
    (here,), (there,) = keys_of(world, 1, 1), keys_of(world, 2, 1)
    proposals = world.nodes[1].replicas[1].proposals
    world.tick(2)
    first.send(f"SET {here} a")
    assert within_a_tick(world, lambda: len(proposals.pending) == 1)
    second.send(f"SET {here} b")
    third.send(f"SET {there} c")
    assert within_a_tick(world, lambda: first.received == second.received == third.received == OK)


def test_a_joint_configuration_is_left_as_soon_as_it_is_applied(world: World) -> None:
    leader = world.leader(1)
    replica = world.nodes[leader].replicas[1]
    world.tick(2)
    removed = next(member for member, node_id in replica.members.nodes.items() if node_id != leader)
    results: list[object] = []
    with world.acting(leader):
        change_members(
            replica,
            (Change(ChangeKind.REMOVE, removed),),
            (),
            results.append,
            Transition.JOINT_AUTO,
        )
    assert within_a_tick(world, lambda: bool(results))
    assert within_a_tick(world, lambda: not replica.raft.conf.outgoing)


def test_a_node_that_hosts_nothing_has_a_turn_in_which_it_dials_its_peers() -> None:
    """It was removed while it was away, and hears so from them."""
    world = World(nodes=4, members=3)
    world.until(lambda: all(len(node.table.nodes) == 4 for node in world.nodes.values()))
    world.crash(4)
    assert world.meta(1, "FORGET", "4").startswith(b"$")
    world.start(4)
    with world.acting(4) as node:
        assert node.has_work
        assert node.drain().peers_changed
        assert not node.has_work


def test_a_client_that_waits_for_a_turn_is_not_forgotten_when_others_go_on_before(
    world: World,
) -> None:
    leader = world.leader(1)
    client, *others = (world.connect(leader) for _ in range(3))
    with world.acting(leader) as node:
        node.turn.answer_budget.left_bytes = 0
        client.client.receive(b"PING\r\n")
        node.service.waiting.end_turn()
        for other in others:
            node.service.waiting.hold(other.client)
        node.service.waiting.route_again()
    world.settle()
    assert client.received == b"+PONG\r\n"


def test_a_client_that_waits_for_a_turn_causes_one(world: World, client: Conversation) -> None:
    leader = world.leader(1)
    world.settle()
    with world.acting(leader) as node:
        assert not node.has_work
        node.turn.answer_budget.left_bytes = 0
        client.client.receive(b"PING\r\n")
        assert node.has_work
