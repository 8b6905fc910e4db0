"""`eraft cluster add-group`, without nodes."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from eraft.cli.local_cluster import cluster_groups
from eraft.tools.supervisor.lifecycle import move_progress
from eraft.tools.supervisor.local_cluster import cluster_file, cluster_start
from tests.cli.fixtures import Result
from tests.tools.supervisor.machines.fake_cluster import Cluster


def test_an_interrupted_add_group_has_named_its_group(
    cli: Callable[..., Result], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    def interrupted(*words: object) -> None:
        raise KeyboardInterrupt

    flags = cluster_start.StartFlags(nodes=4, groups=4, replicas=3, base_port=9000, settings={})
    cluster_file.write(tmp_path, cluster_start.new_cluster(tmp_path, flags))
    members = Cluster(dict.fromkeys(("n1", "n2", "n3", "n4"), 1))
    members.say = print
    monkeypatch.setattr(cluster_groups, "LocalMembers", lambda *words, as_json: members)
    monkeypatch.setattr(move_progress, "rebalance", interrupted)
    result = cli("cluster", "add-group", "--nodes", "n4", "--dir", tmp_path)
    assert result.status == 130
    joined, warning = result.out.splitlines()
    assert joined == "group 5 has joined: replicas on nodes 4; it has no buckets"
    assert "warning: 1 replica tolerates 0 failed nodes" in warning
    assert (
        f"go on moving to group 5; do not repeat add-group; to watch: eraft status --dir {tmp_path}"
        in result.err
    )
    assert cluster_file.read(tmp_path).groups[-1] == cluster_file.GroupEntry(5, ["n4"])
