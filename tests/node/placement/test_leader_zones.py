"""Leaders and Sentinel's master stay in `leader-zones`, unless those nodes are unfit."""

from collections import Counter
from typing import Any

import pytest

from eraft import features, limits
from eraft.node.monitoring import health
from eraft.types import NodeAddress
from tests.node.clients.steering import begin_transfer, transfer
from tests.node.commands.decoding import decoded
from tests.node.commands.sentinels import master
from tests.node.commands.shared_settings import configure
from tests.sim.opening import opened
from tests.sim.world import World

pytestmark = pytest.mark.slow

EAST, WEST, FAR = 1, 2, 3
ZONES = {EAST: "east", WEST: "west", FAR: "far"}


STEADY_S = 6.0


def ticks(seconds: float) -> int:
    return round(seconds / limits.TICK_S)


def zoned(monkeypatch: pytest.MonkeyPatch, groups: int = 1) -> World:
    """Return a cluster in three zones, all of whose groups the far node leads."""

    def in_zone(node_id: int, *addresses: str, **rest: Any) -> NodeAddress:
        return NodeAddress(node_id, *addresses, **rest, zone=ZONES[node_id])

    opened(groups, mode="standalone")  # other tests get copies of this one, which has no zones
    monkeypatch.setattr("tests.sim.world.NodeAddress", in_zone)
    world = opened(groups, mode="standalone")
    monkeypatch.setattr(limits, "ZONE_STEADY_S", STEADY_S)
    world.until(lambda: all(it.zone for it in world.table.nodes.values()))
    world.until(lambda: all(it.table == world.table for it in world.nodes.values()))
    for gid in range(groups + 1):
        transfer(world, gid, FAR)
    return world


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    return zoned(monkeypatch)


def leaders(world: World) -> set[int]:
    return set(map(world.leader, world.table.groups))


def terms(world: World) -> list[int]:
    return [it.raft.term for it in world.nodes[FAR].replicas.values()]


def stays(world: World, seconds: float) -> None:
    """Check that no group has an election."""
    before = terms(world)
    world.tick(ticks(seconds))
    assert terms(world) == before


def test_groups_and_the_metaserver_go_to_the_zones_and_are_balanced_there(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = zoned(monkeypatch, groups=4)
    configure(world, "leader-zones east,west")
    world.until(lambda: leaders(world) <= {EAST, WEST}, ticks(3))
    world.until(lambda: Counter(map(world.leader, range(1, 5))) == {EAST: 2, WEST: 2}, ticks(60))
    stays(world, 2 * limits.BALANCE_INTERVAL_S)
    configure(world, 'leader-zones ""')
    world.until(lambda: FAR in leaders(world), ticks(30))


def test_another_zone_leads_while_the_preferred_one_is_down(world: World) -> None:
    configure(world, "leader-zones east")
    world.until(lambda: leaders(world) == {EAST}, ticks(3))
    world.crash(EAST)
    world.until(lambda: leaders(world) <= {WEST, FAR})
    stays(world, 15)
    world.start(EAST)
    stays(world, STEADY_S - 1)
    world.until(lambda: leaders(world) == {EAST}, ticks(4))


def test_the_second_choice_leads_only_while_the_first_is_down(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = zoned(monkeypatch, groups=4)
    configure(world, "leader-zones east/west")
    world.until(lambda: leaders(world) == masters(world) == {EAST}, ticks(3))
    world.crash(EAST)
    world.until(lambda: leaders(world) == masters(world, EAST) == {WEST}, ticks(4))
    stays(world, 2 * limits.BALANCE_INTERVAL_S)
    world.start(EAST)
    stays(world, STEADY_S - 1)
    assert masters(world) == {WEST}
    world.until(lambda: leaders(world) == masters(world) == {EAST}, ticks(4))


@pytest.mark.parametrize(("stall_s", "every_s"), [(1.2, 3), (4, 7)])
def test_a_preferred_node_that_keeps_stalling_gets_no_group_back(
    monkeypatch: pytest.MonkeyPatch, stall_s: float, every_s: float
) -> None:
    def stall() -> None:
        world.paused.add(EAST)
        world.tick(ticks(stall_s))
        world.paused.clear()
        world.tick(ticks(every_s - stall_s))

    world = zoned(monkeypatch, groups=2)
    configure(world, "leader-zones east/west")
    world.until(lambda: leaders(world) == {EAST}, ticks(3))
    stall()
    assert leaders(world) == {WEST}
    before = terms(world)
    for _ in range(5):
        stall()
    assert terms(world) == before
    world.until(lambda: leaders(world) == masters(world) == {EAST}, ticks(STEADY_S + 2))


def test_a_master_does_not_yield_while_an_unsteady_node_would_take_over(world: World) -> None:
    configure(world, "leader-zones far")
    world.until(lambda: masters(world) == {FAR})
    for _ in range(6):
        world.nodes[EAST].on_free_disk(1)  # a full disk is a failure that turns no client away
        configure(world, "leader-zones east/west")
        world.tick(ticks(1))
    assert (leaders(world), masters(world)) == ({WEST}, {FAR})


def test_a_stopping_leader_passes_over_a_preferred_node_that_lags(world: World) -> None:
    configure(world, "leader-zones east")
    world.until(lambda: leaders(world) == {EAST})
    world.tick(ticks(2 * limits.BALANCE_INTERVAL_S))  # the far node forgets whom it has asked
    world.crash(EAST)
    world.until(lambda: world.leader(1) in (WEST, FAR))
    transfer(world, 1, FAR)
    world.start(EAST)
    world.tick(ticks(2))
    world.paused.add(EAST)
    assert world.connect(FAR).ask("SET k v") == b"+OK\r\n"
    with world.acting(FAR) as node:
        node.leave()
    world.until(lambda: world.leader(1) == WEST, 5)


def test_a_node_that_loses_a_group_without_another_sign_has_to_wait_too(world: World) -> None:
    configure(world, "leader-zones east")
    world.until(lambda: leaders(world) == {EAST}, ticks(3))
    world.tick(ticks(limits.ZONE_RETRY_S))
    transfer(world, 1, WEST)
    stays(world, STEADY_S - 1)
    world.until(lambda: leaders(world) == {EAST}, ticks(3))


def test_a_node_that_has_just_started_hands_over_at_once(world: World) -> None:
    configure(world, "leader-zones east/west")
    world.until(lambda: leaders(world) == {EAST}, ticks(3))
    world.crash(FAR)
    world.start(FAR)
    world.tick(ticks(1))
    begin_transfer(world, 1, FAR)
    world.until(lambda: world.leader(1) == WEST, ticks(3))


def test_the_choices_are_checked() -> None:
    world = opened(nodes=1, mode="standalone")
    client = world.connect(1)
    many = "/".join(map(str, range(limits.SETTING_NAMES + 1)))
    refused = {"a/": b"needs a zone", "a//b": b"needs a zone", "a/b,a": b"only one", many: b"16"}
    for value, why in refused.items():
        assert why in client.ask(f"CONFIG SET leader-zones {value}")
    configure(world, 'leader-zones "a b / c"')
    assert decoded(client.ask("CONFIG GET leader-zones"))[1] == b"a,b/c"


def test_a_second_choice_waits_for_the_end_of_an_upgrade(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.sim.world.PROTOCOL", features.ZONE_CHOICES - 1)
    world = opened(nodes=1, mode="standalone")
    configure(world, "leader-zones a,b")
    assert b"before `eraft upgrade finish`" in world.connect(1).ask("CONFIG SET leader-zones a/b")


@pytest.mark.parametrize(
    ("zones", "heir"), [("east,west", WEST), ("east,far", FAR), ("east/far/west", FAR)]
)
def test_a_node_that_stops_hands_over_within_the_zones(world: World, zones: str, heir: int) -> None:
    configure(world, f"leader-zones {zones}")
    for gid in 0, 1:
        transfer(world, gid, EAST)
    with world.acting(EAST) as node:
        node.leadership.leave()
    world.until(lambda: node.leadership.left, 5)
    assert leaders(world) == {heir}
    stays(world, 3)


def test_a_full_disk_outranks_the_zone(world: World) -> None:
    configure(world, "leader-zones east")
    world.until(lambda: leaders(world) == {EAST}, ticks(3))
    world.nodes[EAST].on_free_disk(0)
    world.until(lambda: leaders(world) <= {WEST, FAR}, ticks(2))
    stays(world, 15)
    world.nodes[EAST].on_free_disk(2**40)
    world.until(lambda: leaders(world) == {EAST}, ticks(STEADY_S + 3))


def test_a_slow_disk_outranks_the_zone(world: World) -> None:
    world.conditions.measures_disks = True
    world.slow_us[EAST] = 300_000
    client = world.connect(FAR)

    def write(seconds: int) -> None:
        for _ in range(10 * seconds):
            client.send("INCR n")
            world.tick(ticks(0.1))

    write(4)
    configure(world, "leader-zones east")
    term = world.nodes[FAR].replicas[1].raft.term
    write(12)
    assert world.nodes[FAR].replicas[1].raft.term == term
    world.slow_us[EAST] = 1_000  # a node cannot measure syncs that take no time
    write(4)
    assert leaders(world) == {EAST}


def test_a_broken_link_between_the_zones_leaves_the_groups_to_the_third(world: World) -> None:
    configure(world, "leader-zones east,west")
    world.until(lambda: leaders(world) <= {EAST, WEST}, ticks(3))
    world.cut_link(EAST, WEST)
    world.until(lambda: leaders(world) == {FAR}, ticks(6))
    stays(world, 15)
    world.heal()
    world.until(lambda: leaders(world) <= {EAST, WEST}, ticks(STEADY_S + 5))


def failed_transfers(world: World, monkeypatch: pytest.MonkeyPatch, zones: str) -> list[int]:
    """Let the far node's transfers of group 1 fail; return the list that records them."""
    asked: list[int] = []
    monkeypatch.setattr(world.nodes[FAR].replicas[1].raft, "transfer_leadership", asked.append)
    configure(world, f"leader-zones {zones}")
    return asked


def test_a_transfer_that_fails_is_seldom_repeated(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked = failed_transfers(world, monkeypatch, "east,west")
    world.tick(ticks(6 * limits.ZONE_RETRY_S))
    # Each of the two preferred replicas is asked once in each of these periods.
    assert 2 * 5 <= len(asked) <= 2 * 7


def test_a_replica_that_lags_is_not_asked_to_take_over(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.slow_us[EAST] = 2_500_000  # the nodes do not measure it, so it does not count as slow
    client = world.connect(FAR)
    client.send("INCR n")
    world.until(lambda: bool(client.received))
    asked = failed_transfers(world, monkeypatch, "east")
    world.tick(ticks(1.2))
    assert not asked
    world.until(lambda: bool(asked), ticks(10))


def test_a_zone_without_nodes_is_named_and_moves_nothing(world: World) -> None:
    configure(world, "leader-zones eats")
    assert health.warnings(world.nodes[EAST]) == [
        "`leader-zones` names eats, where no node is (zones with nodes: east, far, west)"
    ]
    stays(world, 3)
    configure(world, "leader-zones east")
    assert not health.warnings(world.nodes[EAST])


def masters(world: World, *but: int) -> set[int]:
    return {master(world.connect(it)) for it in world.others(*but)}


def make_far_the_master(world: World) -> None:
    for it in EAST, WEST:
        world.crash(it)
        world.until(lambda gone=it: world.ready(1) and gone not in masters(world, gone))
        world.tick(ticks(3))
        world.start(it)
        world.tick(ticks(3))
    assert masters(world) == {FAR}


def test_the_master_yields_once_to_a_preferred_node_that_stays_up(world: World) -> None:
    make_far_the_master(world)
    subscribers = [world.connect(it) for it in (WEST, FAR)]
    for it in subscribers:
        it.ask("SUBSCRIBE +switch-master")
    world.crash(EAST)
    configure(world, "leader-zones east")
    for _ in range(3):
        world.start(EAST)
        world.tick(ticks(STEADY_S - 1))
        assert masters(world, EAST) == {FAR}
        world.crash(EAST)
        world.tick(ticks(1))
    world.start(EAST)
    world.until(lambda: masters(world, EAST) == {EAST}, ticks(12))
    world.tick(ticks(10))
    assert masters(world) == {EAST}
    assert [it.received.count(b"jobs 10.0.0.") for it in subscribers] == [1, 1]


def test_the_next_master_is_in_the_zones_whoever_leads(world: World) -> None:
    (old,) = masters(world)
    other, heir = world.others(old)
    configure(world, f"leader-zones {ZONES[old]},{ZONES[heir]}")
    transfer(world, 1, other)
    world.crash(old)
    world.until(lambda: old not in masters(world, old))
    assert masters(world, old) == {heir}


def test_the_master_keeps_its_claim_while_the_preferred_nodes_are_unfit(world: World) -> None:
    make_far_the_master(world)
    world.cut_link(EAST, WEST)
    world.until(lambda: world.nodes[FAR].master_choice.standing(EAST).is_unfit)
    configure(world, "leader-zones east")
    world.tick(ticks(STEADY_S + 2))
    assert world.nodes[FAR].master_choice.own.claim
