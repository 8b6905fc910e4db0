"""Buckets that move: the scenarios of MIT 6.824's shard controller and sharded key/value labs.

They have the same steps and assertions; sizes and times are in proportion. A group that comes back
has a new gid, and buckets move to it when the cluster is rebalanced.
"""

from __future__ import annotations

import pytest

from eraft import limits
from eraft._impl import hashing
from eraft.storage import rows as layout
from eraft.types import BUCKETS
from tests.sim.scenario import SMALL_LOG, reliable, unreliable
from tests.sim.shards import KEYS, Shards
from tests.sim.table_versions import versions

pytestmark = pytest.mark.ci


VALUE_BYTES = 1000


@pytest.fixture(autouse=True)
def _few_moves(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let one move bring many buckets, or the tests take long."""
    monkeypatch.setattr(limits, "MOVE_BUCKETS", 2048)


def balanced(shards: Shards) -> bool:
    """Whether exactly the groups that stay have buckets, and none has two more than another."""
    owned = shards.owned()
    assert sum(owned.values()) == BUCKETS
    return {*owned} == {*shards.gids.values()} and max(owned.values()) - min(owned.values()) <= 1


# The shard controller


@pytest.mark.system
def test_buckets_are_spread_evenly_after_each_join_and_leave() -> None:
    shards = Shards()
    for indexes in ((2,), (3,)):
        shards.join(*indexes)
        shards.arrive()
        assert balanced(shards)
        for index in indexes:
            assert shards.world.table.groups[shards.gids[index]].node_ids == tuple(
                shards.nodes(index)
            )
    for index in (1, 2):
        shards.leave(index)
        shards.arrive()
        assert balanced(shards)


@pytest.mark.system
def test_a_moved_bucket_stays_where_it_was_moved() -> None:
    shards = Shards(2)
    before = shards.world.table
    shards.meta("MOVE", 2, 0)
    shards.arrive()
    shards.meta("MOVE", 1, BUCKETS - 1)
    shards.arrive()
    table = shards.world.table
    assert table.version > before.version
    assert table.owners() == [2, *before.owners()[1:-1], 1]
    shards.run(5)
    assert shards.world.table.owners() == table.owners()


def test_old_configurations_stay_as_they_were_after_moves() -> None:
    shards = Shards()
    newest = shards.world.table.version
    expected = versions(shards.world, 1, newest)
    shards.join(2)
    shards.arrive()
    shards.crash(2)
    assert versions(shards.world, 1, newest) == expected


def test_groups_that_stay_keep_their_buckets_when_another_one_joins() -> None:
    shards = Shards(2)
    before = shards.world.table.owners()
    shards.join(3)
    shards.arrive()
    after = shards.world.table.owners()
    moved = [new for old, new in zip(before, after, strict=True) if old != new]
    assert {*moved} == {shards.gids[3]}
    assert len(moved) == BUCKETS // 3


@pytest.mark.system
def test_groups_that_stay_keep_their_buckets_when_another_one_leaves() -> None:
    shards = Shards(3)
    before = shards.world.table.owners()
    shards.leave(2)
    shards.arrive()
    after = shards.world.table.owners()
    assert {old for old, new in zip(before, after, strict=True) if old != new} == {2}
    assert balanced(shards)


@pytest.mark.system
def test_several_groups_join_and_leave_at_once() -> None:
    shards = Shards()
    shards.join(2, 3)
    shards.arrive()
    assert balanced(shards)
    before = shards.world.table.owners()
    stays = shards.gids[3]
    shards.leave(1, 2)
    shards.arrive()
    assert all(owner == stays for owner in shards.world.table.owners())
    assert before.count(stays) > 0


# Keys and values


def test_keys_of_a_group_that_is_down_do_not_answer() -> None:
    shards = Shards(2, clients=KEYS)
    shards.append_all()
    shards.crash(*shards.nodes(2))
    shards.run(2)
    before = [client.executed for client in shards.clients]
    for client, key in zip(shards.clients, shards.keys, strict=True):
        client.send([("GET", key)])
    shards.run(2)
    answered = [client.executed - was for client, was in zip(shards.clients, before, strict=True)]
    assert answered == [1] * (KEYS // 2) + [0] * (KEYS // 2)
    shards.restart(*shards.nodes(2))
    shards.check_values()


def test_values_survive_join_and_leave_and_the_end_of_the_old_group() -> None:
    shards = Shards()
    shards.append_all()
    shards.join(2)
    shards.append_all()
    shards.leave(1)
    shards.append_all()
    shards.arrive()
    shards.crash(*shards.nodes(1))
    shards.check_values()


@pytest.mark.system
def test_values_survive_moves_and_a_restart_of_all_groups_from_snapshots() -> None:
    shards = Shards(conditions=reliable(**SMALL_LOG))
    shards.append_all()
    shards.join(2, 3)
    shards.leave(1)
    shards.append_all()
    shards.leave(2)
    shards.join(1)
    shards.append_all()
    shards.arrive()
    everywhere = [node_id for index in (1, 2, 3) for node_id in shards.nodes(index)]
    shards.crash(*everywhere)
    shards.restart(*everywhere)
    shards.check_values()


def test_buckets_are_served_again_soon_while_clients_write() -> None:
    shards = Shards(clients=KEYS)
    shards.begin_appends()
    shards.join(2)
    shards.arrive()
    shards.end_appends()
    moves = shards.world.checks.moves
    assert moves.moved >= 4
    assert moves.longest_pause_us < 100_000
    shards.check_values()


@pytest.mark.system
def test_servers_that_miss_configurations_catch_up() -> None:
    shards = Shards()
    shards.append_all()
    shards.join(2)
    first, second, _ = zip(*(shards.nodes(index) for index in (1, 2, 3)), strict=True)
    shards.crash(*first)
    shards.join(3)
    shards.leave(2)
    shards.leave(1)
    shards.append_all()
    shards.join(2)
    shards.append_all()
    shards.restart(*first)
    shards.append_all()
    shards.run(2)
    shards.crash(*second)
    shards.join(1)
    shards.leave(3)
    shards.append_all()
    shards.restart(*second)
    shards.arrive()
    shards.check_values()


@pytest.mark.system
@pytest.mark.parametrize("lossy", [False, True])
def test_clients_append_while_groups_join_and_leave_and_restart(lossy: bool) -> None:
    shards = Shards(clients=KEYS)
    if lossy:
        shards.world.conditions = unreliable()
    shards.append_all()
    shards.begin_appends()
    shards.join(2, 3)
    shards.run(1)
    shards.leave(1)
    shards.arrive()
    shards.crash(*shards.nodes(1))
    for index in (2, 3):
        shards.crash(*shards.nodes(index))
    shards.run(1)
    for index in (1, 2, 3):
        shards.restart(*shards.nodes(index))
    shards.join(1)
    shards.leave(2)
    shards.run(1)
    shards.join(2)
    shards.end_appends()
    shards.arrive()
    shards.check_values()


@pytest.mark.system
def test_restarting_groups_get_buckets_from_several_groups() -> None:
    shards = Shards(3, clients=KEYS)
    shards.append_all()
    shards.begin_appends()
    shards.leave(1, 3)
    shards.run(1)
    shards.join(1, 3)
    shards.leave(2)
    shards.run(1)
    shards.join(2)
    for index in (2, 3):
        shards.crash(*shards.nodes(index))
    shards.run(1)
    for index in (2, 3):
        shards.restart(*shards.nodes(index))
    shards.run(1)
    shards.end_appends()
    shards.arrive()
    shards.check_values()


@pytest.mark.system
def test_random_operations_over_an_unreliable_network() -> None:
    shards = Shards(clients=7, conditions=unreliable())
    shards.append_all()
    for step in range(8):
        for client in shards.clients:
            if not client.waiting:
                key = shards.rng.choice(shards.keys)
                client.send([(shards.rng.choice(("GET", "SET", "APPEND")), key)])
        if step in (1, 2):
            shards.join(step + 1)
        elif step in (4, 5):
            shards.leave(step - 3)
        shards.run(0.5)
    shards.arrive()
    shards.check_values()


# Challenges: moved buckets are deleted, and what does not move is served


@pytest.mark.system
def test_moved_buckets_are_deleted() -> None:
    """The stores of all groups together have each value once for each replica of one group."""
    shards = Shards()
    shards.histories.paddings = (VALUE_BYTES,)
    shards.append_all()
    for index in (2, 3):
        shards.join(index)
        shards.arrive()
    shards.leave(1)
    shards.leave(2)
    shards.arrive()
    shards.join(1)
    shards.join(2)
    shards.arrive()
    shards.run(5)
    size_bytes = sum(
        len(row)
        for node_id, node in shards.world.nodes.items()
        for replica in node.replicas.values()
        if replica.gid
        for _, row in replica.rows.scan(*layout.kind_range(replica.rows.generation, layout.DATA))
    )
    assert size_bytes < 3 * KEYS * (VALUE_BYTES + 100)
    shards.check_values()


def test_buckets_that_do_not_move_are_served_while_a_source_is_dead() -> None:
    shards = Shards(2)
    shards.append_all()
    shards.crash(*shards.nodes(1))
    shards.leave(1)
    owners = shards.world.table.owners()
    shards.run(2)
    assert shards.world.table.owners() == owners
    own = [("APPEND", key) for key in shards.keys[KEYS // 2 :]]
    shards.execute(own, 2.0)
    shards.restart(*shards.nodes(1))
    shards.arrive()
    shards.check_values()


@pytest.mark.system
def test_buckets_that_have_arrived_are_served_while_another_source_is_dead() -> None:
    shards = Shards(3)
    shards.append_all()
    shards.crash(*shards.nodes(1))
    shards.leave(1)
    shards.leave(2)
    shards.until(lambda: not shards.owned().get(2), 20.0)
    assert shards.owned()[1] > 0
    owners = shards.world.table.owners()
    arrived = [key for key in shards.keys if owners[hashing.bucket_of(key)] == 3]
    assert len(arrived) > KEYS // 2
    shards.execute([("APPEND", key) for key in arrived], 2.0)
    shards.restart(*shards.nodes(1))
    shards.arrive()
    shards.check_values()
