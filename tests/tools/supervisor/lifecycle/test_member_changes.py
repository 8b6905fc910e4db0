"""Changes of a group's members: refusals of those that cannot succeed, and advice meanwhile."""

from collections import defaultdict
from math import inf

import pytest

from eraft.metaserver.operations import Replicas
from eraft.tools.cluster_client import status_report
from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.lifecycle import member_changes
from eraft.tools.supervisor.lifecycle.member_changes import Members
from tests.tools.supervisor.machines.fake_cluster import Cluster


@pytest.fixture
def cluster() -> Cluster:
    """Five nodes on machines of their own; group 1 is on the first three."""
    found = Cluster(dict.fromkeys("abcde", 1))
    assert found.placement()[1] == [1, 2, 3]
    return found


def test_only_a_new_replica_can_leave_a_group_that_is_changing(cluster: Cluster) -> None:
    cluster.meta.request(Replicas(1, (4,), ()))
    with pytest.raises(CommandFailed, match="the members of group 1 are already changing"):
        cluster.check(1, None, 3)
    cluster.check(1, None, 4)
    cluster.check(1, 5)


def test_a_group_keeps_its_quorum(cluster: Cluster) -> None:
    cluster.down = {3}
    with pytest.raises(CommandFailed, match=r"the nodes 2 3, and node 3 does not serve"):
        cluster.check(1, None, 1)
    cluster.check(1, 4, 1)
    cluster.check(1, 4, 3)


def test_a_removed_node_is_not_asked_again(cluster: Cluster) -> None:
    cluster.start("f", 2)
    cluster.nodes.addresses = {6: "10.0.0.6:1", 7: "10.0.0.7:1", 1: "10.0.0.1:1"}
    cluster.forget(6)
    cluster.forget(7)
    assert cluster.nodes.addresses == {1: "10.0.0.1:1"}


def test_a_node_gets_one_replica_of_a_group(cluster: Cluster) -> None:
    with pytest.raises(CommandFailed, match="node 2 already has a replica of group 1"):
        cluster.check(1, 2, 1)
    with pytest.raises(CommandFailed, match="there is no group 9"):
        cluster.check(9, 2)


def test_all_moves_are_planned_before_the_first_one(cluster: Cluster) -> None:
    def target(placement: dict[int, list[int]], gid: int) -> int | None:
        return 5 if gid == 0 else None  # the metaserver is on the same nodes as group 1

    groups = {gid: nodes for gid, nodes in cluster.placement().items() if 1 in nodes}
    assert cluster.plan_move(1, target) == [(gid, 5 if gid == 0 else None) for gid in groups]
    assert cluster.placement() | groups == cluster.placement()


@pytest.mark.parametrize(("mode", "advice"), [("cluster", "rebalance"), ("standalone", "move 1")])
def test_the_advice_on_an_empty_group_fits_the_mode(monkeypatch, mode, advice) -> None:
    group = defaultdict(lambda: None, gid=1, leader=2, empty=True)
    monkeypatch.setattr(status_report, "gather", lambda _: {"mode": mode, "groups": [group]})
    monkeypatch.setattr(Members, "table", lambda _: {"groups": {"1": {"joining": [4]}}})
    with pytest.raises(CommandFailed, match=f"to give it some: eraft meta {advice}"):
        Members({1: "10.0.0.1:1"}, print, 0.0).wait_completed()


@pytest.fixture
def members(monkeypatch) -> Members:
    """Nodes 1 and 4 have a replica, node 2 has none, and node 3 is silent. Its time is up."""
    answers = {1: {"groups": [1]}, 2: {"groups": []}, 3: {"error": "silent"}, 4: {"groups": [1]}}
    monkeypatch.setattr(status_report, "ask_all", lambda asked: {it: answers[it] for it in asked})
    return Members({it: f"10.0.0.{it}:1" for it in answers}, print, 0.0)


def test_a_drained_node_has_deleted_its_replicas_only_if_it_says_so(members: Members) -> None:
    assert members.wait_deleted([2]) == ""
    assert members.wait_deleted([2, 3]).startswith("node 3 does not answer")


def test_the_wait_for_deleted_replicas_ends_with_the_commands_timeout(monkeypatch, members) -> None:
    monkeypatch.setattr(member_changes, "DELETION_S", inf)
    assert members.wait_deleted([1]) == "node 1 has not deleted its old replicas yet"
