"""All nodes name the same master within 5 s, and switch no more often than they have to."""

from collections.abc import Callable
from dataclasses import replace
from itertools import product

import pytest

from eraft import features, limits
from eraft.node.session.session import Port
from tests.node.clients.steering import transfer
from tests.node.commands.decoding import decoded
from tests.node.commands.sentinels import master
from tests.sim.conversation import Conversation
from tests.sim.opening import opened
from tests.sim.sentinel_clients import Follower
from tests.sim.world import World

pytestmark = pytest.mark.slow

FIVE_S = 100
"""In ticks."""


def named(world: World, *but: int) -> set[int]:
    return {master(world.connect(it)) for it in world.others(*but)}


def claims(world: World, *but: int) -> list[int]:
    return [it for it in world.others(*but) if world.nodes[it].master_choice.own.claim]


def agreed(world: World, *but: int) -> int:
    """Wait until the nodes name one of them, which claims to be the master."""
    world.until(lambda: [*named(world, *but)] == claims(world, *but), FIVE_S)
    return claims(world, *but)[0]


def stays(world: World, wanted: int, *but: int) -> None:
    for _ in range(30):
        world.tick()
        assert named(world, *but) == {wanted}


@pytest.mark.ci
def test_a_rolling_restart_moves_the_master_only_when_it_stops() -> None:
    world = opened(mode="standalone")
    for node_id in world.ids:
        before = agreed(world)
        world.crash(node_id)
        after = agreed(world, node_id)
        assert (after == before) == (before != node_id)
        world.start(node_id)
        stays(world, after, node_id)
        assert named(world) == {after}


def silence(world: World, *node_ids: int) -> None:
    for one, other in product(node_ids, world.others(*node_ids)):
        world.silence_link(one, other)


FAULTS: dict[str, Callable[[World, int], None]] = {"reset": World.isolate, "silent": silence}


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("is_master", [True, False])
def test_a_node_that_was_cut_off_causes_no_switch(fault: str, is_master: bool) -> None:
    world = opened(mode="standalone")
    old = agreed(world)
    away = old if is_master else world.others(old)[0]
    FAULTS[fault](world, away)
    world.until(lambda: not world.nodes[world.others(away)[0]].availability.is_up(away))
    world.tick(5)
    new = agreed(world, away)
    world.heal()
    stays(world, new, away)
    assert agreed(world) == new


@pytest.mark.parametrize("nodes", [3, 5])
@pytest.mark.parametrize("ticks", [0, 3, 7])
def test_a_minority_that_is_being_cut_off_names_no_other_master(nodes: int, ticks: int) -> None:
    world = opened(nodes=nodes, replicas=nodes, mode="standalone")
    old = agreed(world)
    minority = world.others(old)[: nodes // 2]
    client, subscriber = world.connect(minority[0]), world.connect(minority[0], Port.SENTINEL)
    subscriber.ask("SUBSCRIBE +switch-master")
    assert master(client) == old
    world.tick(ticks)
    silence(world, *minority)
    availability = world.nodes[minority[0]].availability
    world.until(lambda: availability.cut_off or master(client) not in (0, old), FIVE_S)
    assert availability.cut_off
    world.tick(20)
    assert b"jobs" not in subscriber.received


def listening(world: World, node_id: int) -> Conversation:
    """Return a subscriber that has asked for the master, and has received nothing else."""
    subscriber = world.connect(node_id, Port.SENTINEL)
    master(subscriber)
    subscriber.ask("SUBSCRIBE +switch-master")
    subscriber.received = b""
    return subscriber


def following(world: World) -> Follower:
    follower = Follower(world)
    follower.connect()
    world.until(lambda: follower.is_served)
    return follower


@pytest.mark.parametrize("gap_ticks", [0, 4])
@pytest.mark.parametrize("leads", [False, True])
def test_a_node_whose_links_are_reset_announces_nothing(leads: bool, gap_ticks: int) -> None:
    world = opened(mode="standalone")
    old = agreed(world)
    away = world.others(old)[0]
    if leads:
        transfer(world, 1, away)
    subscriber, client = listening(world, away), world.connect(away)
    world.cut_link(away, old)
    world.tick(gap_ticks)
    world.isolate(away)
    assert not master(client)
    world.tick(FIVE_S)
    assert not subscriber.received


def test_a_removed_node_announces_nothing() -> None:
    world = opened(mode="standalone")
    old, new = agreed(world), world.add(world.metaserver)
    world.until(lambda: world.nodes[new].master_choice.name() == old)
    subscriber, client = listening(world, new), world.connect(new)
    assert not world.meta(old, "FORGET", str(new)).startswith(b"-")
    world.until(lambda: not master(client), FIVE_S)
    world.tick(FIVE_S)
    assert not subscriber.received


def test_a_node_that_hears_only_a_node_without_a_vote_names_no_master() -> None:
    world = opened(nodes=5, replicas=3, mode="standalone")
    away, heard = world.others(*world.table.groups[1].node_ids)
    agreed(world)
    subscriber = listening(world, away)
    for other in world.others(away, heard):
        world.cut_link(away, other)
    assert not master(world.connect(away))
    world.until(lambda: claims(world) == [heard])
    world.tick(2)
    assert not subscriber.received


def restarted_in_isolation(world, node_id: int) -> int:
    """Restart a node so that it accepts clients, but has heard of no master."""
    world.crash(node_id)
    world.isolate(node_id)
    world.start(node_id)
    world.until(lambda: not world.nodes[node_id].authenticator.behind)
    return node_id


def test_a_client_that_has_asked_too_early_hears_of_the_master() -> None:
    world = opened(mode="standalone")
    old = agreed(world)
    late = restarted_in_isolation(world, world.others(old)[0])
    subscriber = listening(world, late)
    world.heal()
    world.until(lambda: bool(subscriber.received), FIVE_S)
    world.tick(20)
    assert decoded(subscriber.received)[2] == b"jobs 10.0.0.%d 6379 10.0.0.%d 6379" % (old, old)


def test_a_client_that_was_told_of_another_node_is_led_back_to_the_master() -> None:
    world = opened(mode="standalone")
    old = agreed(world)
    end = world.others(old)[0]
    world.cut_link(old, end)
    follower = Follower(world)
    world.paused = set(world.others(end))  # only one node answers
    follower.connect()
    world.settle()
    assert follower.master == end
    world.paused = set()
    world.heal()
    world.until(lambda: follower.master == old, FIVE_S)


def test_a_client_returns_when_the_other_side_of_a_partition_dies() -> None:
    world = opened(groups=3, replicas=1, mode="standalone")
    old = agreed(world)
    away = world.others(old)[0]
    follower = following(world)
    world.isolate(away)
    world.until(lambda: follower.master == away, FIVE_S)
    world.crash(away)
    world.until(lambda: follower.master == old, round(limits.SENTINEL_REPEAT_S / limits.TICK_S) + 1)


def test_no_event_is_repeated_while_a_minority_is_down() -> None:
    world = opened(mode="standalone")
    old = agreed(world)
    subscriber = listening(world, old)
    world.crash(world.others(old)[0])
    world.tick(round(2 * limits.SENTINEL_REPEAT_S / limits.TICK_S))
    assert not subscriber.received


@pytest.mark.parametrize("is_changing", [False, True])
def test_a_node_that_serves_a_group_alone_replaces_a_silent_master(is_changing: bool) -> None:
    world = opened(groups=3, replicas=1, mode="standalone")
    old = agreed(world)
    client = world.connect(away := world.others(old)[0])
    assert master(client) == old
    silence(world, away)
    if is_changing:
        groups = world.nodes[away].service.context.router.table.groups
        masters = next(it for it in groups.values() if it.node_ids == (old,)).replicas
        for gid in [gid for gid, it in groups.items() if it.node_ids == (away,)]:
            groups[gid] = replace(groups[gid], leaving=masters)
    world.until(lambda: master(client) == away, FIVE_S)


def test_the_node_that_reaches_both_ends_of_a_broken_link_becomes_the_master() -> None:
    world = opened(mode="standalone")
    old = agreed(world)
    end, third = world.others(old)
    world.cut_link(old, end)
    assert agreed(world) == third
    world.heal()
    stays(world, third)


def test_a_leader_with_a_broken_link_is_not_named_though_it_keeps_its_group() -> None:
    world = opened(replicas=1, mode="standalone")
    old = agreed(world)
    end, third = world.others(old)
    world.cut_link(old, end)
    world.until(lambda: claims(world) == [third], FIVE_S)
    assert (named(world, end), world.leader(1)) == ({third}, old)


def test_a_node_that_misses_only_the_master_makes_no_claim() -> None:
    world = opened(mode="standalone")
    old = agreed(world)
    end = world.others(old)[0]
    world.cut_link(old, end)
    world.tick(5)
    assert master(world.connect(end)) == end
    assert claims(world) == [old]


def test_a_node_that_refuses_clients_is_not_named() -> None:
    world = opened(groups=2, replicas=1, mode="standalone")
    world.cut_link(1, 3)
    world.until(lambda: world.nodes[3].availability.refuses_clients)
    world.until(lambda: 3 not in world.nodes[2].master_choice.up, 2)


@pytest.mark.parametrize("answers", [(2, 3, 1), (1, 2, 3)])
def test_the_different_answers_of_an_older_release_converge(
    answers: tuple[int, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as older:
        older.setattr(features, "CLAIMS", features.CLAIMS + 100)
        world = opened(mode="standalone")
        for node, answer in zip(world.nodes.values(), answers, strict=True):
            node.master_choice._named = answer
        world.tick(30)
        assert named(world) == {1, 2, 3}
        assert not any(it.standing for node in world.nodes.values() for it in node.peers.values())
    agreed(world)


def test_the_master_of_two_replicas_is_named_while_the_other_restarts_but_not_for_long() -> None:
    world = opened(nodes=2, mode="standalone")
    old = agreed(world)
    client = world.connect(old)
    world.crash(world.others(old)[0])
    for _ in range(30):
        world.tick()
        assert master(client) == old
    world.until(lambda: not world.nodes[old].master_choice.name(), FIVE_S)


def test_the_first_event_of_a_node_that_misses_the_master_is_no_guess() -> None:
    world = opened(mode="standalone")
    old = agreed(world)
    late = restarted_in_isolation(world, world.others(old)[0])
    subscriber = listening(world, late)
    world.heal()
    world.cut_link(late, old)
    world.until(lambda: bool(subscriber.received))
    assert decoded(subscriber.received)[2].endswith(b" 10.0.0.%d 6379" % claims(world)[0])


def test_a_master_pauses_between_its_repeated_events() -> None:
    world = opened(groups=3, replicas=1, mode="standalone")
    old = agreed(world)
    subscriber = listening(world, old)
    world.isolate(world.others(old)[0])
    world.tick(round(2.5 * limits.SENTINEL_REPEAT_S / limits.TICK_S))
    assert subscriber.received.count(b"+switch-master") == 2
