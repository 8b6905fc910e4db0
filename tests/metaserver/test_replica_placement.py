"""Replicas are spread over machines, and then over nodes."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft.diagnosis.advice import vital
from eraft.metaserver import replica_placement

machines = st.lists(st.integers(1, 4), min_size=1, max_size=6)


def machines_of(counts: list[int], first: int = 1) -> dict[int, str]:
    nodes = iter(range(first, first + sum(counts)))
    return {next(nodes): f"m{number}" for number, count in enumerate(counts) for _ in range(count)}


def by_machine(machine_of: dict[int, str]) -> dict[str, list[int]]:
    return {
        name: [it for it in machine_of if machine_of[it] == name]
        for name in sorted({*machine_of.values()})
    }


def check(groups: dict[int, list[int]], machine_of: dict[int, str]) -> None:
    """No machine has two replicas of a group unless there are too few machines."""
    for nodes in groups.values():
        used = {machine_of[node] for node in nodes}
        assert len(used) == min(len(nodes), len({*machine_of.values()}))


@pytest.mark.slow
@given(machines)
def test_new_clusters_have_a_group_for_each_node(counts: list[int]) -> None:
    machine_of = machines_of(counts)
    groups = replica_placement.first_groups(by_machine(machine_of))
    assert len(groups) == len(machine_of)
    assert {len(nodes) for nodes in groups.values()} == {min(3, len(counts))}
    check(groups, machine_of)
    if len({*counts}) == 1:
        load = Counter(node for nodes in groups.values() for node in nodes)
        assert max(load.values()) - min(load.values()) <= 1


@pytest.mark.slow
@given(machines)
def test_new_clusters_can_have_a_group_for_each_machine(counts: list[int]) -> None:
    machine_of = machines_of(counts)
    groups = replica_placement.first_groups(by_machine(machine_of), per_node=False)
    assert len(groups) == len(counts)
    assert {len(nodes) for nodes in groups.values()} == {min(3, len(counts))}
    assert {machine_of[node] for nodes in groups.values() for node in nodes} == {
        *machine_of.values()
    }
    check(groups, machine_of)


@pytest.mark.ci
@given(machines, machines)
def test_more_machines_take_their_share(counts: list[int], more: list[int]) -> None:
    machine_of = machines_of(counts)
    groups = replica_placement.first_groups(by_machine(machine_of))
    machine_of |= {
        node: f"new-{name}" for node, name in machines_of(more, len(machine_of) + 1).items()
    }
    for _ in range(len(machine_of) - len(groups)):
        groups[len(groups) + 1] = replica_placement.new_group(groups, machine_of)
    before = {gid: [*nodes] for gid, nodes in groups.items()}
    for gid, add, remove in replica_placement.even_out(groups, machine_of):
        assert add not in before[gid]
        before[gid][before[gid].index(remove)] = add
    assert before == groups
    check(groups, machine_of)
    assert replica_placement.even_out(groups, machine_of) == []


def test_replicas_leave_for_another_machine_if_there_is_one() -> None:
    machine_of = {1: "a", 2: "a", 3: "b", 4: "b", 5: "c"}
    groups = {1: [1, 3, 5], 2: [2, 3]}
    assert replica_placement.successor(groups, 1, 5, {**machine_of, 6: "d"}) == 6
    without_c = {node: name for node, name in machine_of.items() if name != "c"}
    assert replica_placement.successor(groups, 1, 5, without_c) is None  # not beside another one
    assert replica_placement.successor(groups, 1, 5, {1: "a", 3: "b"}) is None


@pytest.mark.ci
@given(machines, machines)
def test_small_clusters_that_grow_get_all_their_replicas(
    counts: list[int], more: list[int]
) -> None:
    machine_of = machines_of(counts)
    groups = replica_placement.first_groups(by_machine(machine_of))
    groups[0] = [min(machine_of)]
    machine_of |= {
        node: f"new-{name}" for node, name in machines_of(more, len(machine_of) + 1).items()
    }
    while found := replica_placement.additions(groups, machine_of):
        for gid, node, _ in found:
            groups[gid].append(node)
    count = len(counts) + len(more)
    assert {len(nodes) for gid, nodes in groups.items() if gid} == {min(3, count)}
    assert len(groups[0]) == {2: 1, 3: 3, 4: 3}.get(count, 5)
    check(groups, machine_of)


zones = st.lists(st.lists(st.integers(1, 2), min_size=1, max_size=3), min_size=3, max_size=4)


def zoned(zones: list[list[int]]) -> tuple[dict[int, str], dict[int, str]]:
    """Return the machine and the zone of each node, by the nodes of each machine of each zone."""
    machine_of = machines_of([count for counts in zones for count in counts])
    names = [f"z{number}" for number, counts in enumerate(zones) for _ in range(sum(counts))]
    return machine_of, dict(zip(machine_of, names, strict=True))


def check_zones(groups: dict[int, list[int]], zone_of: dict[int, str]) -> None:
    for gid, nodes in groups.items():
        assert len(nodes) >= 3
        assert not vital(nodes, zone_of), f"group {gid} is in {[zone_of[it] for it in nodes]}"


@pytest.mark.ci
@given(zones, st.booleans())
def test_a_new_cluster_survives_the_loss_of_any_zone(zones, per_node: bool) -> None:
    machine_of, zone_of = zoned(zones)
    groups = replica_placement.first_groups(by_machine(machine_of), zone_of, per_node=per_node)
    groups[0] = replica_placement.first_metaserver(machine_of, zone_of)
    groups[99] = replica_placement.new_group(groups, machine_of, zone_of=zone_of)
    check_zones(groups, zone_of)
    check(groups, machine_of)


@pytest.mark.system
@given(zones)
def test_balancing_repairs_a_cluster_that_was_placed_without_zones(zones) -> None:
    machine_of, zone_of = zoned(zones)
    groups = replica_placement.first_groups(by_machine(machine_of))
    groups[0] = replica_placement.first_metaserver(machine_of, {})
    for _ in range(100):
        copy = {gid: [*nodes] for gid, nodes in groups.items()}
        if not (changes := replica_placement.next_changes(copy, machine_of, zone_of)):
            break
        for gid, add, remove in changes:
            groups[gid] = [it for it in (*groups[gid], add) if it not in (remove, None)]
    assert not changes
    check_zones(groups, zone_of)
    check(groups, machine_of)


def test_replicas_stay_out_of_the_zone_of_one_that_is_down() -> None:
    machine_of = {2: "a2", 3: "b1", 4: "b2", 5: "c1"}
    zone_of = {1: "a", 2: "a", 3: "b", 4: "b", 5: "c"}
    groups = {1: [1, 3, 5], 2: [4, 5], 3: [4]}
    assert replica_placement.successor(groups, 1, 3, machine_of, zone_of=zone_of) == 4


def test_the_metaserver_does_not_shrink_while_a_member_is_down() -> None:
    machine_of, zone_of = zoned([[1, 1, 1], [1], [1]])
    groups = {0: [*machine_of]}
    assert replica_placement.surplus(groups, machine_of, zone_of)
    machine_of.popitem()
    assert not replica_placement.surplus(groups, machine_of, zone_of)


@pytest.mark.parametrize(("zones", "added"), [("abca", []), ("abcab", [4, 5]), ("aaaa", [4])])
def test_a_group_that_grows_again_keeps_surviving_the_loss_of_a_zone(zones, added) -> None:
    zone_of = dict(enumerate(zones, 1))
    machine_of = {it: f"m{it}" for it in zone_of}
    assert replica_placement.regrown({0: [1, 2, 3]}, 0, 5, machine_of, zone_of) == added
