"""`eraft cluster replace-node`, without nodes."""

from __future__ import annotations

from pathlib import Path

import pytest

from eraft.tools.failures import CommandFailed
from eraft.tools.supervisor.local_cluster import cluster_start
from eraft.tools.supervisor.local_cluster.cluster_file import Cluster, NodeEntry
from eraft.tools.supervisor.local_cluster.local_members import LocalMembers
from tests.tools.supervisor.machines import fake_cluster


class Members(LocalMembers, fake_cluster.Cluster):
    """The nodes of cluster.json, each on a machine of its own, without processes."""

    def __init__(self, cluster: Cluster) -> None:
        fake_cluster.Cluster.__init__(self, {node.name: 1 for node in cluster.nodes})
        self._cluster = cluster

    def _bring_up(self, node: NodeEntry) -> None:
        """Take the node for started."""


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    """Four nodes; n4 was made to replace n2 by a command that was interrupted."""
    flags = cluster_start.StartFlags(nodes=4, groups=4, replicas=3, base_port=9000, settings={})
    found = cluster_start.new_cluster(tmp_path, flags)
    found.node("n4").replaces = "n2"
    return found


def test_an_interrupted_replacement_goes_on_with_its_node_if_that_serves(cluster: Cluster) -> None:
    members = Members(cluster)
    assert members.replacement(cluster.node("n2")) is cluster.node("n4")
    members.down = {4}  # or it is quarantined
    with pytest.raises(CommandFailed, match="n4 is not serving; start it first"):
        members.replacement(cluster.node("n2"))
