"""Random operations on machines: no replica comes to one that has another while one is free."""

from __future__ import annotations

from random import Random

import pytest

from eraft.cli.machines import machine_command
from eraft.metaserver import replica_placement
from eraft.tools.supervisor.lifecycle import member_changes
from eraft.tools.supervisor.machines import operations
from tests.tools.supervisor.machines.fake_cluster import Cluster, Run

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", range(60))
def test_replicas_stay_apart_whatever_is_done_to_machines(seed: int, run: Run) -> None:
    random = Random(seed)
    nodes = random.choice((1, 2, 2, 3))
    cluster = Cluster({f"m{number}": nodes for number in range(1, random.randint(3, 5) + 1)})
    count = 5
    for _ in range(12):
        names = sorted({node.machine for node in cluster.now.nodes.values()})
        name = random.choice(names)
        operation = random.choice(("join", "balance", "drain", "remove", "lose and replace"))
        if operation == "join" and len(names) < 7:
            count += 1
            cluster.start(f"m{count}", nodes)
        elif operation == "balance":
            run(cluster, machine_command.run_balance)
            check_spread(cluster)
        elif operation == "lose and replace":
            cluster.down |= {*cluster.nodes_of(name)}
            run(cluster, machine_command.run_replace, name)
        elif operation in ("drain", "remove") and len({*names} - {*cluster.now.drained}) > 2:
            run(cluster, getattr(machine_command, f"run_{operation}"), name)
            assert not any(
                node_id in cluster.nodes_of(name)
                for group in cluster.now.groups.values()
                for node_id in group.node_ids
            )


def check_spread(cluster: Cluster) -> None:
    """Check that all groups have their replicas, each on a machine of its own."""
    machines = {node.machine for node in cluster.now.nodes.values()}
    for gid, group in cluster.now.groups.items():
        used = [cluster.now.nodes[node_id].machine for node_id in group.node_ids]
        assert len({*used}) == min(len(used), len(machines)), f"group {gid} is on {used}"
        assert len(used) >= replica_placement.wanted_replicas(gid, len(machines))


def test_balance_waits_for_at_least_so_many_nodes_that_serve() -> None:
    cluster = Cluster({"m1": 2, "m2": 2, "m3": 1})
    cluster.down = {5}
    found = [operations.too_few(cluster, wanted) for wanted in (3, 4, 5)]
    assert found == ["", "", "4 of 5 nodes are serving"]


def test_balance_includes_a_machine_that_registers_late(run: Run, monkeypatch, capsys) -> None:
    def register(line: str) -> None:
        if line.startswith("waiting") and not cluster.nodes_of("m4"):
            cluster.start("m4", 1)

    cluster = Cluster({"m1": 1, "m2": 1, "m3": 1})
    cluster.say = register
    monkeypatch.setattr(machine_command, "_REGISTRATION_S", 0.3)
    run(cluster, machine_command.run_balance)
    assert any(4 in nodes for nodes in cluster.placement().values())
    assert "the machines are balanced: m1, m2, m3, m4\n" in capsys.readouterr().out


def test_balance_includes_a_registered_node_that_serves_late(run: Run, monkeypatch) -> None:
    cluster = Cluster({"m1": 1, "m2": 1, "m3": 1})
    cluster.start("m4", 1)
    cluster.down = {4}
    cluster.say = lambda line: cluster.down.clear()
    monkeypatch.setattr(machine_command, "_REGISTRATION_S", 0.3)
    run(cluster, machine_command.run_balance)
    assert 4 in cluster.now.groups


def test_a_drain_waits_until_its_nodes_have_deleted_their_replicas(run: Run, capsys) -> None:
    cluster = Cluster({"m1": 1, "m2": 1, "m3": 1, "m4": 1})
    cluster.cut_off = {2}
    cluster.say = lambda line: "has not deleted" in line and cluster.cut_off.clear()
    run(cluster, machine_command.run_drain, "m2")
    assert not cluster.cut_off
    assert capsys.readouterr().out == "m2 has no replicas\n"


def test_a_drain_names_a_node_that_keeps_its_replicas(run: Run, monkeypatch, capsys) -> None:
    cluster = Cluster({"m1": 1, "m2": 1, "m3": 1, "m4": 1})
    cluster.cut_off = {2}
    monkeypatch.setattr(member_changes, "DELETION_S", 0)
    run(cluster, machine_command.run_drain, "m2")
    assert capsys.readouterr().out == (
        "no group needs m2 any more, but node 2 has not deleted its old replicas yet:"
        " see `eraft status`\n"
    )
