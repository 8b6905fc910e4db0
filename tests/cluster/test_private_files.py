"""Other users of the machine cannot read the files of a local cluster."""

from pathlib import Path

import pytest

from tests.cluster.nodes import running

pytestmark = pytest.mark.slow


def test_each_start_makes_the_files_of_a_cluster_private(tmp_path: Path) -> None:
    with running(tmp_path / "try", "--nodes", 1, "--replicas", 1, "--groups", 1) as cluster:
        node = cluster.node("n1")
        paths = [Path(node["data_dir"], it) for it in ("log", "state")]
        paths += [Path(node["log"]), cluster.directory / "cluster.json"]
        assert [it for it in paths if it.stat().st_mode & 0o077] == []
        cluster.do("stop")
        for path in paths:
            path.chmod(0o755)  # as an earlier release has left them
        cluster.do("start")
        assert [it for it in paths if it.stat().st_mode & 0o077] == []
