"""Groups that have lost most of their nodes for good go on from one that is left."""

from __future__ import annotations

import pytest

from eraft import limits
from eraft._impl import hashing
from eraft.metaserver.table import ConfigTable
from eraft.metaserver.table_recovery import LOST
from eraft.types import BUCKETS
from tests.linear.checker import explain_all
from tests.sim.lost_groups import ask, check_buckets, recover
from tests.sim.portable_random import PortableRandom
from tests.sim.shards import KEYS, Shards
from tests.sim.world import World

pytestmark = pytest.mark.slow


@pytest.mark.system
def test_a_group_goes_on_from_one_replica_and_gets_others() -> None:
    shards = Shards()
    shards.append_all()
    left, *lost = shards.nodes(1)
    shards.crash(*lost)
    shards.run(5)
    recover(shards, 1, left)
    shards.check_values()
    shards.append_all()
    shards.meta("REPLICAS", 1, "ADD", *shards.nodes(2)[:2])
    shards.until(lambda: not shards.world.table.groups[1].changing)
    shards.crash(left)
    shards.check_values()
    shards.restart(left, *lost)
    shards.run(5)
    assert shards.world.table.bucket_count(1) == BUCKETS
    assert not any(1 in shards.world.nodes[node_id].replicas for node_id in lost)
    shards.check_values()


@pytest.mark.system
def test_the_metaserver_goes_on_from_any_node_and_issues_nothing_twice() -> None:
    shards = Shards(2)
    world = shards.world
    shards.append_all()
    before = world.table
    shards.crash(1, 2, 3)
    shards.run(5)
    chosen = shards.nodes(1)[0]
    recover(shards, 0, chosen)
    assert world.table.version > before.version + LOST
    assert world.table.owners() == before.owners()
    reply = world.meta(chosen, "JOIN", "3", *map(str, shards.nodes(3)))
    assert reply.startswith(b"$"), reply
    shards.until(lambda: world.leader(3) > 0)
    assert min(it.replica_id for it in world.table.groups[3].replicas) > LOST
    shards.restart(1, 2, 3)
    shards.run(5)
    assert not any(0 in world.nodes[node_id].replicas for node_id in (1, 2, 3))
    assert world.leader(0) == chosen
    shards.check_values()


@pytest.mark.system
@pytest.mark.parametrize("seed", range(8))
def test_groups_lose_most_nodes_while_buckets_move(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The nodes that are left had been cut off: what the others did in that time is lost.

    In the end each bucket has one server. Groups that are whole have lost nothing, not even in
    buckets that were on their way to a lost one.
    """
    monkeypatch.setattr(limits, "MOVE_BUCKETS", 2048)
    rng = PortableRandom(seed)
    shards = Shards(2, clients=KEYS)
    shards.append_all()
    shards.meta("RATE", rng.choice((300, 2000, 0)))
    shards.begin_appends()
    shards.join(3)
    shards.run(1.5 * rng.random())
    indexes = rng.sample([1, 2, 3], rng.choice((1, 1, 2)))
    nodes = {index: rng.sample(shards.nodes(index), 3) for index in indexes}
    lost = {shards.gids[index] for index in indexes}
    shards.cut_off(*(left for left, *_ in nodes.values()))
    shards.run(rng.random() * rng.choice((0.05, 0.5, 2)))
    before = shards.world.table
    shards.crash(*(node_id for _, *others in nodes.values() for node_id in others))
    shards.world.heal()
    if rng.random() < 0.3:
        shards.crash(nodes[indexes[0]][0])
        shards.restart(nodes[indexes[0]][0])
    shards.run(4)
    shards.meta("RATE", 0)
    for index in indexes:
        left = nodes[index][0]
        ask(shards, shards.gids[index], left)
        if rng.random() < 0.5:
            shards.run(0.2 * rng.random())
            shards.crash(left)
            shards.restart(left)
        shards.until(lambda: shards.world.leader(shards.gids[index]) == left)  # noqa: B023
    shards.run(1)
    shards.end_appends()
    shards.arrive()
    check_buckets(shards)
    shards.execute([("GETRANGE", key) for key in shards.keys], 30.0)
    node_ids = {key: owners_of(before, hashing.bucket_of(key)) for key in shards.keys}
    whole = {key: it for key, it in shards.histories.of_key.items() if not node_ids[key] & lost}
    assert explain_all(whole) == ""


def owners_of(table: ConfigTable, bucket: int) -> set[int]:
    """Return the groups that may serve a bucket: its owner, and one that is about to."""
    moves = [move for move in table.moves if move.start <= bucket <= move.end]
    return {table.owner(bucket), *(move.dst for move in moves)}


@pytest.mark.system
@pytest.mark.parametrize("chosen", [3, 4])
def test_the_metaserver_knows_the_last_moves_after_a_restart_of_all_nodes(chosen: int) -> None:
    """Node 3 has its log, node 4 only a copy of the table."""
    shards = Shards(2)
    world = shards.world
    shards.append_all()
    shards.join(3)
    shards.arrive()
    owners = world.table.owners()
    shards.run(0.2)
    shards.crash(*list(world.ids))
    shards.restart(chosen, *(node_id for index in (1, 2, 3) for node_id in shards.nodes(index)))
    shards.run(5)
    recover(shards, 0, chosen)
    assert world.table.owners() == owners
    shards.check_values()


@pytest.mark.ci
def test_other_replicas_that_come_back_do_not_lead_while_a_group_is_recovered() -> None:
    """They would be a majority of the old members, and what they take would be lost."""
    shards = Shards()
    world = shards.world
    shards.append_all()
    left, *lost = shards.nodes(1)
    shards.crash(*lost)
    shards.run(5)
    world.disks[left].store.stalls = True
    ask(shards, 1, left)
    shards.run(1)
    shards.restart(*lost)
    shards.run(5)
    assert world.leader(1) == 0
    world.disks[left].store.stalls = False
    shards.until(lambda: world.leader(1) == left)
    shards.check_values()


@pytest.mark.ci
def test_another_node_is_chosen_when_the_first_one_fails() -> None:
    shards = Shards()
    world = shards.world
    shards.append_all()
    first, second, third = shards.nodes(1)
    shards.crash(second, third)
    shards.run(5)
    world.disks[first].store.stalls = True
    ask(shards, 1, first)
    shards.run(1)
    shards.crash(first)
    shards.restart(second)
    shards.run(5)
    state = world.nodes[second].quarantines[1]
    assert state.base_index == world.nodes[second].log.groups[1].last_index > 0
    recover(shards, 1, second)
    world.disks[first].store.stalls = False
    shards.restart(first, third)
    shards.run(5)
    assert world.leader(1) == second
    assert not any(1 in world.nodes[node_id].replicas for node_id in (first, third))
    shards.check_values()


def test_a_group_that_is_recovered_before_the_cluster_is_open_gets_its_buckets() -> None:
    world = World(4, members=1)
    world.until(lambda: world.ready(0) and all(it.client for it in world.table.nodes.values()))
    world.meta(1, "JOIN", "1", "2", "3", "4")
    world.until(lambda: world.ready(1))
    for node_id in (3, 4):
        world.crash(node_id)
    world.tick(100)
    world.admin(2, "RECOVER", "1", "ACCEPT-DATA-LOSS")
    world.until(lambda: world.leader(1) == 2)
    world.meta(1, "OPEN")
    world.until(lambda: all(world.nodes[2].replicas[1].state_machine.ownership.served))
