"""Changes of members are planned together, so that no node gets all replicas."""

from functools import partial

from eraft.metaserver.operations import Join
from eraft.metaserver.replica_placement import Change, next_changes, successor
from tests.tools.supervisor.machines.fake_cluster import Cluster


def test_each_planned_move_counts_for_the_next_one() -> None:
    cluster = Cluster(dict.fromkeys("abcdef", 1))
    gid = max(cluster.placement())
    new = range(gid + 1, gid + 5)
    for gid in new:
        cluster.meta.request(Join(gid, (1,)))
    cluster.start("g", 1)
    cluster.start("h", 1)
    machine_of = {7: "g", 8: "h"}
    plan = dict(cluster.plan_move(1, partial(successor, leaving=1, machine_of=machine_of)))
    assert [plan[gid] for gid in new] in ([7, 8, 7, 8], [8, 7, 8, 7])


def test_further_replicas_come_to_different_nodes() -> None:
    machine_of = {1: "a", 2: "b", 3: "c", 4: "d"}
    assert next_changes({1: [1, 2], 2: [2, 1]}, machine_of) == [Change(1, 3), Change(2, 4)]
