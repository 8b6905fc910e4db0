"""Groups of a real cluster are added and removed while clients write."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

import pytest

from eraft.types import BUCKETS
from tests.cluster.nodes import Cluster, running

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster for the tests of this file: 4 nodes, at first 2 groups."""
    flags = ("--nodes", 4, "--groups", 2, "--replicas", 3)
    with running(tmp_path_factory.mktemp("groups") / "c", *flags) as cluster:
        yield cluster


def shares(cluster: Cluster) -> dict[int, int]:
    """Return how many buckets each group owns."""
    counts = Counter[int]()
    for start, end, gid in cluster.table()["buckets"]:
        counts[gid] += end - start + 1
    return counts


def test_a_group_comes_with_its_share_and_leaves_without_its_keys(cluster: Cluster) -> None:
    with cluster.client() as client:
        for number in range(300):
            client.set(f"key{number}", number)
        assert cluster.result_of("add-group")["added group"] == 3
        assert sorted(shares(cluster).values()) == [BUCKETS // 3, BUCKETS // 3, BUCKETS // 3 + 1]
        assert [group["gid"] for group in cluster.file()["groups"]] == [1, 2, 3]
        assert cluster.result_of("remove-group", 1)["removed group"] == 1
        assert sorted(shares(cluster)) == [2, 3]
        assert [client.get(f"key{number}") for number in range(300)] == [*map(str, range(300))]
    cluster.do("stop")
    cluster.do("start")
    assert [group["gid"] for group in cluster.file()["groups"]] == [2, 3]


def test_a_new_group_has_the_nodes_that_are_named_or_the_least_used(cluster: Cluster) -> None:
    named = cluster.result_of("add-group", "--nodes", "n2", 4)["added group"]
    other = cluster.result_of("add-group")["added group"]
    node_ids = {group["gid"]: set(group["nodes"]) for group in cluster.file()["groups"]}
    assert node_ids[named] == {"n2", "n4"}
    assert len(node_ids[other]) == 3
    assert "n4" in node_ids[other]


def test_groups_that_cannot_be_added_or_removed_are_refused(cluster: Cluster) -> None:
    assert "there is no node 'n9'" in cluster.cluster("add-group", "--nodes", "n9").stderr
    assert "group 77" in cluster.cluster("remove-group", 77).stderr
    last, *others = (group["gid"] for group in cluster.file()["groups"])
    for gid in others:
        cluster.result_of("remove-group", gid)
    refused = cluster.cluster("remove-group", last)
    assert refused.returncode == 1
    assert "no other group stays" in refused.stderr
