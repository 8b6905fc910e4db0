"""The README's first commands can be pasted: they use the ports that the cluster gets."""

import re
import shlex
from pathlib import Path

from eraft.cli import main
from eraft.cli.local_cluster import cluster_start

README = (Path(__file__).parents[2] / "README.md").read_text()


def test_every_port_belongs_to_a_node_that_runs(tmp_path, monkeypatch):
    monkeypatch.setattr(cluster_start, "check_room", lambda *_: None)
    start, kill = (
        main.build_parser().parse_args(shlex.split(line, comments=True))
        for line in re.findall(r"^(?:\$ )?eraft (cluster .*)", README, re.MULTILINE)
    )
    flags = cluster_start.StartFlags(start.nodes, start.groups, start.replicas, start.base_port, {})
    cluster = cluster_start.new_cluster(tmp_path, flags)
    survivors = [node for node in cluster.nodes if node is not cluster.node(kill.name)]
    before, after = README.split("\neraft cluster kill")

    def addresses(pattern: str, text: str) -> set[str]:
        ports = re.findall(pattern, text)
        assert ports
        return {f"127.0.0.1:{port}" for port in ports}

    assert addresses(r" -p (\d+)", before) <= {node.client for node in cluster.nodes}
    assert addresses(r" -p (\d+)", after) <= {node.client for node in survivors}
    assert addresses(r"http://127.0.0.1:(\d+)", README) <= {node.http for node in survivors}
