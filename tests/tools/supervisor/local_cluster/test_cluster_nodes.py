"""The command lines of a local cluster's nodes."""

from pathlib import Path
from typing import Any

import pytest

from eraft import limits
from eraft.errors import ConfigError
from eraft.tools.settings import node_settings
from eraft.tools.supervisor.lifecycle import processes
from eraft.tools.supervisor.local_cluster import cluster_nodes, cluster_start
from eraft.tools.supervisor.local_cluster.cluster_file import Cluster
from eraft.tools.supervisor.local_cluster.free_ports import PORT_KINDS
from eraft.tools.supervisor.machines import capacity


@pytest.mark.parametrize("given_bytes", [0, 64 << 20])
@pytest.mark.parametrize(
    ("name", "share_bytes"),
    [("cache_bytes", 400 * limits.MIB), ("command_memory_bytes", (2 << 30) // 3)],
)
def test_nodes_share_the_memory_unless_their_sizes_are_given(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, name: str, share_bytes: int, given_bytes: int
) -> None:
    settings: dict[str, Any] = {name: given_bytes} if given_bytes else {}
    commands: list[list[str]] = []
    monkeypatch.setattr(capacity, "measure", lambda: capacity.Capacity(2, "", 4 << 30, ""))
    monkeypatch.setattr(processes, "spawn", lambda command, _: commands.append(command))
    ports = range(len(PORT_KINDS))
    nodes = [
        cluster_nodes.new_node(tmp_path, n, ports, processes.SERVE, **settings) for n in (1, 2)
    ]
    cluster = Cluster(cluster_id="c", metaserver=[], nodes=nodes, groups=[], opened=False)
    cluster_nodes.start_stopped(cluster)
    flag = node_settings.flag(name)
    assert [int(it[it.index(flag) + 1]) for it in commands] == [given_bytes or share_bytes] * 2
    assert (flag in nodes[0].command) == bool(settings)


@pytest.mark.parametrize(("count", "expected"), [(2, "on"), (3, "off")])
def test_nodes_share_the_cpus_for_their_io_threads(monkeypatch, tmp_path, count, expected):
    commands = []
    monkeypatch.delenv("ERAFT_IO_THREAD", raising=False)
    monkeypatch.setattr(capacity, "measure", lambda: capacity.Capacity(4, "", 4 << 30, ""))
    monkeypatch.setattr(processes, "spawn", lambda command, _: commands.append(command))
    ports = range(len(PORT_KINDS))
    nodes = [cluster_nodes.new_node(tmp_path, n + 1, ports, processes.SERVE) for n in range(count)]
    cluster = Cluster(cluster_id="c", metaserver=[], nodes=nodes, groups=[], opened=False)
    cluster_nodes.start_stopped(cluster)
    assert [it[-2:] for it in commands] == [["--io-thread", expected]] * count


def test_a_wrong_variable_is_refused_before_files_are_made(monkeypatch, tmp_path):
    monkeypatch.setenv("ERAFT_IO_THREAD", "bad")
    with pytest.raises(ConfigError, match="ERAFT_IO_THREAD"):
        cluster_start.start(tmp_path / "new", cluster_start.StartFlags(1, 1, 1, None, {}), 1)
    assert not (tmp_path / "new").exists()


def test_a_stopped_cluster_can_change_its_io_thread(tmp_path):
    node = cluster_nodes.new_node(
        tmp_path, 1, range(len(PORT_KINDS)), processes.SERVE, io_thread="on"
    )
    cluster = Cluster(cluster_id="c", metaserver=[], nodes=[node], groups=[], opened=True)
    cluster_start.change_settings(cluster, {"io_thread": "off"})
    assert node.setting("io_thread") == "off"
