"""Replicas are spread over machines, and then over nodes."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft.cli.lifecycle import replica_placement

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


@pytest.mark.slow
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
    assert replica_placement.successor(groups, 1, 5, without_c) == 4  # beside another one
    assert replica_placement.successor(groups, 1, 5, {1: "a", 3: "b"}) is None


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
