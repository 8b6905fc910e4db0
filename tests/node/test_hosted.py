"""Groups with the user's own state machine: answers, errors, snapshots."""

from __future__ import annotations

import pytest

from eraft.errors import NotApplied, NotLeader, OutcomeUnknown, Overloaded
from eraft.node.monitoring import health
from eraft.node.replica.replica import PROPOSALS_PENDING
from eraft.storage import rows as layout
from tests.node.hosted_groups import GID, Sums, add, bootstrapped, followers, read, replica, total
from tests.sim.check_state import Violation
from tests.sim.conditions import Conditions
from tests.sim.world import World

SEGMENT_BYTES = Conditions().segment_bytes
UNMARKED = dict.fromkeys(layout.meta_key(0, it) for it in (b"adopted", b"mixed"))
"""Deletes the rows that no earlier release has written."""


def test_every_replica_reads_what_was_acknowledged() -> None:
    world = bootstrapped()
    adds = [add(world, world.leader(GID)) for _ in range(10)]
    world.until(lambda: all(it.found for it in adds))
    assert [it.found for it in adds] == [[number] for number in range(1, 11)]
    assert [read(world, node_id) for node_id in world.ids] == [10] * 3


def test_a_node_that_does_not_lead_names_the_leader() -> None:
    world = bootstrapped()
    world.tick(30)
    leader = world.leader(GID)
    for node_id in followers(world):
        with pytest.raises(NotLeader) as refused:
            add(world, node_id)
        assert refused.value.leader == f"10.0.0.{leader}:6379"


@pytest.mark.slow
def test_what_may_still_be_committed_is_unknown() -> None:
    world = bootstrapped()
    leader = world.leader(GID)
    world.stalled.update(followers(world))
    answers = add(world, leader)
    world.until(lambda: bool(answers.found))
    assert answers.kinds() == [OutcomeUnknown]
    world.stalled.clear()
    assert read(world, leader) == 1  # it was


def test_what_another_leader_has_overwritten_is_certainly_not_applied() -> None:
    world = bootstrapped()
    leader = world.leader(GID)
    world.isolate(leader)
    answers = add(world, leader)
    world.until(lambda: world.leader(GID) not in (0, leader))
    assert answers.found == []
    world.heal()
    world.until(lambda: bool(answers.found))
    assert answers.kinds() == [NotApplied]
    assert read(world, leader) == 0


def test_a_read_that_nobody_confirms_is_refused() -> None:
    world = bootstrapped()
    leader = world.leader(GID)
    world.isolate(leader)
    answers = total(world, leader)
    world.until(lambda: bool(answers.found))
    assert isinstance(answers.found[0], NotApplied)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("size_bytes", "maximum"), [(0, PROPOSALS_PENDING), (100_000, 1 + (64 << 20) // 100_000)]
)
def test_a_leader_without_a_quorum_takes_a_bounded_amount(size_bytes: int, maximum: int) -> None:
    world = bootstrapped()
    leader = world.leader(GID)
    world.isolate(leader)
    with pytest.raises(Overloaded):
        for _ in range(maximum + 1):
            add(world, leader, padding=bytes(size_bytes))


@pytest.mark.slow
def test_after_a_snapshot_the_machine_is_another_one() -> None:
    world = bootstrapped(Conditions(retention_bytes=2 * SEGMENT_BYTES, tail_bytes=SEGMENT_BYTES))
    victim = followers(world)[0]
    first = add(world, world.leader(GID))
    world.until(lambda: bool(first.found))
    assert read(world, victim) == 1  # now it is in the cache
    last_index = replica(world, victim).raft.last_index
    state_machine = replica(world, victim).state_machine
    world.isolate(victim)
    count = 1
    while world.nodes[world.leader(GID)].log.groups[GID].base_index <= last_index:
        more = [add(world, world.leader(GID), padding=b"x" * 20_000) for _ in range(10)]
        world.until(lambda: all(it.found for it in more))  # noqa: B023
        count += 10
        assert count < 10_000
    world.heal()
    world.until(lambda: replica(world, victim).state_machine is not state_machine, ticks=1200)
    assert read(world, victim) == count


@pytest.mark.slow
def test_a_replica_is_replaced_and_the_new_one_has_everything() -> None:
    world = bootstrapped(nodes=4)
    adds = [add(world, world.leader(GID)) for _ in range(10)]
    world.until(lambda: all(it.found for it in adds))
    assert world.meta(1, "REPLICAS", str(GID), "ADD", "4", "REMOVE", "2").startswith(b"$")
    world.until(lambda: GID not in world.nodes[2].replicas, ticks=1200)
    assert read(world, 4) == 10
    with pytest.raises(NotLeader, match="does not lead"):
        replica(world, 2)
    world.crash(2)
    world.until(lambda: world.leader(GID) != 0)
    more = add(world, world.leader(GID))
    world.until(lambda: bool(more.found))
    assert more.found == [11]


def test_a_group_that_was_not_bootstrapped_does_not_exist() -> None:
    world = World(3, state_machine=Sums)
    world.until(lambda: world.ready(0))
    with pytest.raises(NotLeader, match="group 1 does not exist.*eraft meta join") as refused:
        replica(world, 1)
    assert refused.value.leader == ""


@pytest.mark.slow
def test_a_replica_whose_rows_without_prefix_differ_is_quarantined() -> None:
    world = bootstrapped()
    victim = followers(world)[0]
    replica(world, victim).rows.put(b"balance", b"1")
    with pytest.raises(Violation, match=f"node {victim} quarantines.*the digest of its state"):
        world.tick(1200)


@pytest.mark.slow
def test_a_start_keeps_the_rows_that_an_earlier_release_stored_without_prefix() -> None:
    world = bootstrapped()
    for node_id in world.ids:
        store = world.nodes[node_id].store
        store.write({b"n": b"100"} | UNMARKED)
        store.flush()
        world.crash(node_id)
        world.start(node_id)
    assert [read(world, node_id) for node_id in world.ids] == [100] * 3


@pytest.mark.slow
def test_an_earlier_release_s_replica_with_a_snapshot_of_this_one_is_quarantined() -> None:
    world = bootstrapped()
    world.checks.turned = lambda *_: None  # it forbids any quarantine
    add(world, world.leader(GID), 1)
    node_id = followers(world)[0]
    world.until(lambda: replica(world, node_id).rows.get(b"n") == b"1")
    rows = replica(world, node_id).rows
    rows.write()
    rows.store.write({b"n": b"older or newer"} | UNMARKED)
    rows.store.flush()
    for ticks in (0, 20, 20):  # the first start does not get to log the quarantine
        world.crash(node_id)
        world.start(node_id)
        assert "older release" in world.nodes[node_id].quarantines[GID].quarantined
        world.tick(ticks)
    assert read(world, followers(world)[1]) == 1


@pytest.mark.slow
def test_a_node_is_ready_once_it_votes_in_a_group_although_nothing_is_opened() -> None:
    world = bootstrapped(nodes=4)
    world.until(lambda: not health.unready_reasons(world.nodes[1]))
    assert health.unready_reasons(world.nodes[4]) == ["this node has no replica of a data group"]
    world.meta(1, "REPLICAS", str(GID), "ADD", "4")
    world.until(lambda: not health.unready_reasons(world.nodes[4]), ticks=1200)
    joined = replica(world, 4)
    assert joined.replica_id in joined.raft.conf.voters
