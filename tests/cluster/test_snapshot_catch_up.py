"""A node that was down while the others compacted their logs, as real processes."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli.local import wait_until
from tests.cluster.nodes import Cluster, running
from tests.cluster.writing import ClusterWriter

pytestmark = pytest.mark.system


VALUE = "v" * 50_000
RETENTION_BYTES = 1024 * 1024
TAIL_BYTES = 256 * 1024


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """A cluster of the test's own, whose logs retain little."""
    flags = ("--log-retention-bytes", RETENTION_BYTES, "--log-tail-bytes", TAIL_BYTES)
    with running(tmp_path / "c", "--nodes", 3, "--groups", 1, *flags) as cluster:
        yield cluster


def test_a_node_catches_up_by_snapshot_while_clients_read_and_write(cluster: Cluster) -> None:
    leader = cluster.wait_for_leader(1)
    victim = next(name for name in cluster.names() if name != leader)
    cluster.do("kill", victim)
    with cluster.client(leader) as client:
        for number in range(400):
            assert client.set(f"large:{number % 100}", f"{number}{VALUE}")
        with ClusterWriter(cluster, leader) as writer:
            cluster.do("restart", victim)
            for number in range(300, 400):
                assert client.get(f"large:{number % 100}") == f"{number}{VALUE}"
            wait_until(lambda: ": sending replica " in cluster.log(leader), "a snapshot is made")
            wait_until(
                lambda: "has installed its snapshot" in cluster.log(leader),
                "the snapshot is installed",
            )
        assert writer.failure == "" and not writer.unknown
        cluster.wait_equal()
        assert cluster.keys(victim) == cluster.keys(leader) == 100 + len(writer.acknowledged)
        # The node is a full member: the leader can go on with it alone, and it survives a kill.
        other = next(name for name in cluster.names() if name not in (leader, victim))
        cluster.do("kill", other)
        assert client.set("after", "1")
        cluster.do("kill", victim)
        cluster.do("restart", victim)
        assert client.set("after", "2")
        cluster.do("restart", other)
        cluster.wait_equal()
