"""Leadership transfers: before a node stops, and to balance leaders over the nodes."""

from random import Random
from typing import Any

import pytest

from eraft.node.placement.leadership import next_transfer
from eraft.types import NodeAddress
from tests.node.clients.steering import led_by_one
from tests.sim.opening import opened
from tests.sim.world import World

OK = b"+OK\r\n"


@pytest.mark.parametrize(
    ("leads", "successors", "expected"),
    [
        ({1: 1}, {1: [2, 3]}, None),
        ({1: 1, 2: 1}, {1: [2], 2: [2, 3]}, (1, 2)),
        ({1: 1, 2: 1}, {1: [], 2: [3]}, (2, 3)),
        ({1: 1, 2: 1}, {1: [], 2: []}, None),
        ({1: 1, 2: 1, 3: 2}, {1: [2], 2: [2]}, None),
        ({1: 1, 2: 1, 3: 1, 4: 2}, {1: [2, 3], 2: [2, 3], 3: [2, 3]}, (1, 3)),
    ],
)
def test_which_group_goes_to_which_node(
    leads: dict[int, int], successors: dict[int, list[int]], expected: tuple[int, int] | None
) -> None:
    assert next_transfer(1, leads, successors, {}) == expected


def test_transfers_end_with_leaders_spread_evenly() -> None:
    for seed in range(200):
        random = Random(seed)
        nodes = range(1, random.randint(2, 6))
        leads = {gid: random.choice(nodes) for gid in range(1, random.randint(2, 20))}
        machines = {node: random.choice(("", "a", "b")) for node in nodes}
        for _ in range(2 * len(leads)):
            moves = [
                next_transfer(
                    node,
                    leads,
                    {
                        gid: [it for it in nodes if it != node]
                        for gid in leads
                        if leads[gid] == node
                    },
                    machines,
                )
                for node in nodes
            ]
            if not any(moves):
                break
            leads |= dict([next(move for move in moves if move is not None)])
        assert not any(moves)
        counts = [list(leads.values()).count(node) for node in nodes]
        assert max(counts) - min(counts) <= 1


@pytest.mark.slow
def test_leaders_on_two_nodes_of_one_machine_spread_over_the_machines(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def on_machine(node_id: int, *addresses: str, **rest: Any) -> NodeAddress:
        return NodeAddress(node_id, *addresses, **rest, machine="b" if node_id == 3 else "a")

    monkeypatch.setattr("tests.sim.world.NodeAddress", on_machine)
    world = opened(groups=2)
    for gid in (1, 2):
        if world.leader(gid) != gid:
            with world.acting(world.leader(gid)) as node:
                replica = node.replicas[gid]
                replica.raft.transfer_leadership(world.nodes[gid].replicas[gid].raft.replica_id)
                node.turn.touch(replica)
    world.until(lambda: (world.leader(1), world.leader(2)) == (1, 2))
    world.until(lambda: 3 in (world.leader(1), world.leader(2)), ticks=1500)


@pytest.mark.ci
def test_leaders_spread_over_the_nodes() -> None:
    world = opened(groups=3)

    def spread() -> bool:
        leaders = {world.leader(gid) for gid in (1, 2, 3)}
        return len(leaders) == 3 and 0 not in leaders

    world.until(spread, ticks=1500)
    terms = [world.nodes[1].replicas[gid].raft.term for gid in (1, 2, 3)]
    world.tick(600)
    assert spread()
    assert [world.nodes[1].replicas[gid].raft.term for gid in (1, 2, 3)] == terms


@pytest.mark.ci
def test_leaders_spread_while_another_group_has_lost_its_majority() -> None:
    world, leader = led_by_one()
    lost = leader % 3 + 1
    assert world.meta(leader, "JOIN", "3", str(lost)).startswith(b"$")
    world.until(lambda: world.ready(3))
    world.stop(lost)
    world.until(lambda: {world.leader(1), world.leader(2)} == set(world.nodes), ticks=1500)


@pytest.mark.slow
def test_a_node_that_hangs_is_handed_nothing() -> None:
    world, leader = led_by_one()
    node, node_ids = world.nodes[leader], []
    for gid in (1, 2):
        replica = node.replicas[gid]
        transfer = replica.raft.transfer_leadership

        def watched(replica_id: int, replica: Any = replica, transfer: Any = transfer) -> None:
            node_ids.append(replica.members.nodes[replica_id])
            transfer(replica_id)

        replica.raft.transfer_leadership = watched
    hangs, other = world.others(leader)
    world.paused.add(hangs)
    world.until(lambda: {world.leader(1), world.leader(2)} == {leader, other}, ticks=1500)
    assert node.peers[hangs].connected, "the connections of a process that hangs stay open"
    assert node_ids == [other]


def leave(world: World, node_id: int) -> None:
    with world.acting(node_id) as node:
        node.leadership.leave()


@pytest.mark.slow
def test_a_node_that_leaves_transfers_its_groups() -> None:
    world, leader = led_by_one()
    client = world.connect(leader)
    node = world.nodes[leader]
    client.send("SET key 1")
    world.settle()
    assert client.received == OK
    leave(world, leader)
    for number in range(20):
        client.send(f"SET key {number}")
        if node.leadership.left:
            break
        world.tick()
    assert node.leadership.left
    assert number < 4, "it took longer than a few ticks"
    assert not any(replica.leading for replica in node.replicas.values())
    world.tick()
    *answers, last = client.received.split(b"\r\n")[:-1]
    assert last.startswith(b"-MOVED ")
    assert all(it == b"+OK" or it.startswith(b"-MOVED ") for it in answers)
    assert all(world.leader(gid) not in (0, leader) for gid in (0, 1, 2))
    world.tick(100)
    assert all(world.leader(gid) != leader for gid in (0, 1, 2)), "it takes nothing back"


@pytest.mark.slow
def test_nodes_that_all_leave_do_not_wait_for_one_another() -> None:
    world = opened(groups=2)
    for node_id in world.ids:
        leave(world, node_id)
    world.until(lambda: all(node.leadership.left for node in world.nodes.values()), ticks=30)


def test_a_node_alone_leaves_at_once() -> None:
    world = opened(nodes=1)
    leave(world, 1)
    assert world.nodes[1].leadership.left


@pytest.mark.slow
def test_the_connection_to_the_heir_breaks_and_another_one_takes_over_at_once() -> None:
    world = opened()
    leader = world.leader(1)
    node = world.nodes[leader]
    for other in world.ids:
        if other != leader:
            world.network.block(leader, other)
    leave(world, leader)
    world.settle()
    replica = node.replicas[1]
    successor = replica.members.nodes[replica.raft.transferee]
    world.heal()  # but what the successor was told is lost
    world.network.break_links(leader, successor)
    ticks = 0
    while not node.leadership.left:
        world.tick()
        ticks += 1
    assert ticks < 6
    assert world.leader(1) not in (0, leader)


@pytest.mark.slow
def test_a_node_whose_links_broke_transfers_leadership_at_once_without_further_writes() -> None:
    world = opened()
    leader = world.leader(1)
    world.tick(200)  # nothing waits to be written or compared any longer
    last = world.nodes[leader].replicas[1].raft.last_index
    world.isolate(leader)
    world.heal()
    world.tick(4)
    assert world.nodes[leader].replicas[1].raft.last_index == last
    leave(world, leader)
    world.until(lambda: world.nodes[leader].leadership.left, ticks=4)


def test_a_node_that_has_just_won_does_not_leave_before_it_has_heard_of_the_others() -> None:
    world = opened()
    leader = world.leader(1)
    node = world.nodes[next(it for it in world.ids if it not in (leader, world.leader(0)))]
    node_id = node.identity.node_id
    with world.acting(leader) as old:
        old.replicas[1].raft.transfer_leadership(node.replicas[1].replica_id)
        old.turn.touch(old.replicas[1])
    while not node.replicas[1].leading:
        world.step()
    leave(world, node_id)
    assert not node.leadership.left
    world.until(lambda: node.leadership.left, ticks=6)
    assert world.leader(1) not in (0, node_id)
