"""Recoveries of groups in bad moments: crashes, slow disks, impatient operators."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from eraft.metaserver.operations import SetUser
from eraft.metaserver.table_recovery import LOST
from eraft.raft.kinds import CONF_CHANGE
from eraft.shardkv.ownership import State
from tests.sim.lost_groups import ask, check_buckets, recover
from tests.sim.scenario import SMALL_LOG, reliable
from tests.sim.shards import Shards

pytestmark = pytest.mark.ci


def hold_log(shards: Shards, slow: int) -> set[int]:
    """Let no record of a node become durable while the returned set has the node."""
    work, held = shards.world._disk_work, {slow}
    answers = work._answers

    def answers_or_holds(node_id: int, action: Callable[..., None], *details: Any) -> bool:
        if node_id in held and action == work._written:
            work._stuck[node_id].append((action, (node_id, *details)))
            return False
        return answers(node_id, action, *details)

    work._answers = answers_or_holds  # type: ignore[method-assign]
    return held


def until_moment(shards: Shards, condition: Callable[[], bool]) -> None:
    """Stop at the moment at which the condition comes true."""
    for _ in range(100_000):
        if condition():
            return
        shards.world.run_for(100)
    raise AssertionError("the condition did not come true")


def until_under_way(shards: Shards, node_id: int, gid: int) -> None:
    """Wait until a node has begun to recover a group."""
    until_moment(shards, lambda: gid in shards.world.nodes[node_id].placement.recovery.under_way)


@pytest.mark.system
def test_a_quarantined_replica_does_not_serve_what_its_group_has_given_away() -> None:
    shards = Shards()
    shards.append_all()
    left, *lost = shards.nodes(1)
    shards.world.checks.diverged.add(left)
    with shards.world.acting(left) as node:
        replica = node.replicas[1]
        replica.isolation.quarantine("it differs", replica.applied, replica.applying.applied_term)
    shards.join(2)
    shards.arrive()
    shards.crash(*lost)
    shards.run(5)
    recover(shards, 1, left)
    check_buckets(shards)


def test_members_that_were_joining_when_they_were_lost_get_no_vote() -> None:
    shards = Shards()
    world = shards.world
    left, *lost = shards.nodes(1)
    joining = shards.nodes(2)[0]
    shards.world.send_admin(1, "META", "REPLICAS", 1, "ADD", joining)

    def promoting() -> bool:
        replica = world.nodes[left].replicas[1]
        last = replica.entries.last_index
        changes = last > replica.applied and replica.entries.kind(last) == CONF_CHANGE
        return changes and bool(replica.raft.conf.learners)

    until_moment(shards, promoting)
    shards.crash(joining, *lost)
    shards.run(5)
    recover(shards, 1, left)
    shards.append_all()


@pytest.mark.system
def test_the_metaserver_goes_on_with_users_newer_than_any_others() -> None:
    shards = Shards(2)
    world = shards.world
    chosen = shards.nodes(1)[0]
    answers: list[object] = []
    with world.acting(chosen) as node:
        node.authenticator.change(SetUser("alice", ("on", "+@all")), answers.append)
    shards.run(1)
    assert "ok" in str(answers)
    users = world.nodes[chosen].authenticator.copy.users
    assert "alice" in users
    shards.crash(1, 2, 3)
    shards.run(5)
    recover(shards, 0, chosen)
    shards.run(2)
    for node in world.nodes.values():
        assert node.authenticator.copy.users == users
        assert node.authenticator.revision > LOST


@pytest.mark.system
@pytest.mark.parametrize("crash_us", [0, 1000, 6000, 15_000, 30_000])
def test_a_member_of_the_metaserver_crashes_while_that_goes_on_from_it(crash_us: int) -> None:
    shards = Shards()
    world = shards.world
    shards.append_all()
    shards.run(3)
    shards.crash(1, 2)
    shards.run(5)
    before = world.table
    shards.world.send_admin(3, "RECOVER", 0, "ACCEPT-DATA-LOSS")
    world.run_for(crash_us)
    shards.crash(3)
    shards.restart(3)
    shards.run(5)
    if not world.leader(0):
        recover(shards, 0, 3)
    assert world.table.version >= LOST
    assert world.table.owners() == before.owners()
    shards.restart(1, 2)
    shards.run(3)
    assert world.leader(0) == 3
    shards.check_values()


@pytest.mark.system
def test_a_recovery_that_is_asked_for_twice_ends() -> None:
    shards = Shards()
    shards.append_all()
    left, *lost = shards.nodes(1)
    shards.crash(*lost)
    shards.run(5)
    shards.world.send_admin(left, "RECOVER", 1, "ACCEPT-DATA-LOSS")
    ask(shards, 1, left)
    shards.until(lambda: shards.world.leader(1) == left)
    shards.run(20)
    group = shards.world.table.groups[1]
    assert not group.changing


@pytest.mark.system
def test_the_metaserver_that_goes_on_from_two_nodes_is_one_in_the_end() -> None:
    """The first node hangs, and the operator chooses another one."""
    shards = Shards(2)
    world = shards.world
    slow, other = shards.nodes(1)[0], shards.nodes(2)[0]
    shards.crash(1, 2, 3)
    shards.run(5)
    world.stalled.add(slow)
    shards.world.send_admin(slow, "RECOVER", 0, "ACCEPT-DATA-LOSS")
    shards.run(5)
    recover(shards, 0, other)
    shards.run(1)
    world.stalled.discard(slow)
    shards.run(10)
    leaders = {
        node_id: (node.replicas[0].replica_id, node.catalog.newest.version)
        for node_id, node in world.nodes.items()
        if 0 in node.replicas and node.replicas[0].serving
    }
    assert [*leaders] == [other], leaders


@pytest.mark.system
def test_buckets_that_a_group_had_and_has_lost_go_back_to_their_source() -> None:
    """The metaserver is down, so the moves stay open after the source has released the buckets."""
    shards = Shards()
    world = shards.world
    shards.append_all()
    left, *lost = shards.nodes(2)
    shards.join(2)
    shards.until(lambda: bool(world.table.moves))
    shards.cut_off(left)
    shards.crash(1, 2, 3)
    epochs = {move.epoch for move in world.table.moves}

    def released() -> bool:
        leader = world.leader(1)
        runs = world.nodes[leader].replicas[1].state_machine.ownership.runs if leader else []
        return epochs <= {run.epoch for run in runs if run.state == State.GONE}

    shards.until(released, 30)
    shards.crash(*lost)
    world.heal()
    shards.restart(1, 2, 3)
    shards.run(5)
    recover(shards, 2, left)
    shards.arrive()
    check_buckets(shards)


@pytest.mark.parametrize("gid", [0, 1])
def test_a_new_replica_is_durable_as_soon_as_it_exists(gid: int) -> None:
    shards = Shards()
    world = shards.world
    shards.append_all()
    left, *lost = shards.nodes(1) if gid else (3, 1, 2)
    before = world.nodes[left].replicas[gid].replica_id
    shards.crash(*lost)
    shards.run(5)
    shards.world.send_admin(left, "RECOVER", gid, "ACCEPT-DATA-LOSS")

    def exists() -> bool:
        replica = world.nodes[left].replicas.get(gid)
        return replica is not None and replica.replica_id != before

    until_moment(shards, exists)
    shards.crash(left)
    shards.restart(left)
    shards.until(lambda: world.leader(gid) == left)
    assert world.nodes[left].replicas[gid].replica_id != before
    shards.check_values()


@pytest.mark.system
def test_moves_from_a_group_that_has_lost_entries_do_not_wait_for_new_ones() -> None:
    shards = Shards()
    world = shards.world
    left, *lost = shards.nodes(1)
    shards.cut_off(left)
    for _ in range(5):
        shards.append_all()
    shards.meta("RATE", 300)
    shards.join(2)

    def copying() -> bool:
        leader = world.leader(2)
        imports = world.nodes[leader].replicas[2].state_machine.imports if leader else {}
        return any(record.index for record in imports.values())

    shards.until(copying, 30)
    shards.crash(*lost)
    world.heal()
    shards.run(5)
    shards.meta("RATE", 0)
    recover(shards, 1, left)
    shards.arrive()
    check_buckets(shards)


@pytest.mark.system
def test_a_founder_whose_record_comes_too_late_serves_nothing() -> None:
    shards = Shards()
    world = shards.world
    shards.append_all()
    slow, other, lost = shards.nodes(1)
    shards.crash(other, lost)
    shards.run(5)
    shards.world.send_admin(slow, "RECOVER", 1, "ACCEPT-DATA-LOSS")
    until_under_way(shards, slow, 1)
    held = hold_log(shards, slow)
    shards.restart(other)
    shards.run(5)
    recover(shards, 1, other)
    shards.until(lambda: not world.table.groups[1].changing)
    shards.run(1)
    held.clear()
    shards.run(5)
    assert 1 not in world.nodes[slow].replicas


@pytest.mark.system
def test_the_metaservers_old_state_stays_until_the_log_names_the_new_one() -> None:
    shards = Shards(conditions=reliable(**SMALL_LOG))
    world = shards.world
    for rate in range(1, 400):
        shards.meta("RATE", rate)
    shards.run(3)
    shards.crash(1, 2)
    shards.run(5)
    assert world.nodes[3].log.groups[0].base_index > 0
    write = world._disk_work.write
    world._disk_work.write = lambda node_id, request: node_id == 3 or write(node_id, request)
    shards.world.send_admin(3, "RECOVER", 0, "ACCEPT-DATA-LOSS")
    shards.run(2)
    shards.crash(3)
    world._disk_work.write = write
    shards.restart(3, 1, 2)  # after all, they can be started again
    shards.run(1)


@pytest.mark.system
def test_parts_that_were_recovered_apart_keep_the_last_copy_of_a_group() -> None:
    """The config table that counts in the end does not know of one of the recoveries."""
    shards = Shards(2)
    world = shards.world
    shards.append_all()
    left, *lost = shards.nodes(1)
    other = shards.nodes(2)[0]
    shards.crash(1, 2, 3, *lost)
    shards.cut_off(left)
    shards.run(5)
    recover(shards, 0, left)
    recover(shards, 1, left)
    shards.run(1)
    shards.crash(left)
    recover(shards, 0, other)
    world.heal()
    shards.restart(left)
    shards.run(5)
    assert world.leader(0) == other
    assert world.leader(1) == 0
    recover(shards, 1, left)
    shards.check_values()
