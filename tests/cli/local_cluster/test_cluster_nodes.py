"""The command lines of a local cluster's nodes."""

from pathlib import Path
from typing import Any

import pytest

from eraft import limits
from eraft.cli import node_settings
from eraft.cli.lifecycle import processes
from eraft.cli.local_cluster import cluster_nodes
from eraft.cli.local_cluster.cluster_file import Cluster
from eraft.cli.local_cluster.free_ports import PORT_KINDS
from eraft.cli.machines import capacity


@pytest.mark.parametrize(("settings", "cache_mib"), [({}, 400), ({"cache_bytes": 64 << 20}, 64)])
def test_nodes_share_the_memory_unless_the_size_of_their_caches_is_given(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, settings: dict[str, Any], cache_mib: int
) -> None:
    commands: list[list[str]] = []
    monkeypatch.setattr(capacity, "measure", lambda: capacity.Capacity(2, "", 4 << 30, ""))
    monkeypatch.setattr(processes, "spawn", lambda command, _: commands.append(command))
    ports = range(len(PORT_KINDS))
    nodes = [
        cluster_nodes.new_node(tmp_path, n, ports, processes.SERVE, **settings) for n in (1, 2)
    ]
    cluster = Cluster(cluster_id="c", metaserver=[], nodes=nodes, groups=[], opened=False)
    cluster_nodes.start_stopped(cluster)
    flag = node_settings.flag("cache_bytes")
    assert [command[-2:] for command in commands] == [[flag, str(cache_mib * limits.MIB)]] * 2
    assert (flag in nodes[0].command) == bool(settings)
