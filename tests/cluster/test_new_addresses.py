"""Nodes that start at other addresses than those in the config table."""

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from eraft.tools.cluster_client import admin
from tests.cli.local import eraft, wait_until
from tests.cluster.nodes import Cluster, Node, running

pytestmark = pytest.mark.ci


def moved(cluster: Cluster, name: str, make_node: Callable[..., Node]) -> Node:
    node = make_node(name)
    shutil.copytree(cluster.node(name)["data_dir"], node.path)
    return node


@pytest.mark.system
@pytest.mark.parametrize("names", [("n1", "n2"), ("n1", "n2", "n3")], ids=["most", "all"])
def test_a_cluster_comes_back_at_new_addresses(
    tmp_path: Path, make_node: Callable[..., Node], names: tuple[str, ...]
) -> None:
    with running(tmp_path / "cluster", "--groups", 1) as cluster:
        for name in names:
            cluster.do("kill", name)
        nodes = [moved(cluster, name, make_node) for name in names]
        if len(nodes) == 3:  # one node that knows the others is enough
            nodes[0].flags += ["--peers-at", f"2={nodes[1].peer},3={nodes[2].peer}"]
        for node in nodes:
            node.spawn()
        wait_until(lambda: not eraft("status", "--node", nodes[0].admin).returncode, "it serves")

        def registered() -> set[str]:
            return {
                it["peer"] for it in admin.ask(nodes[0].admin, "META", "QUERY")["nodes"].values()
            }

        wait_until(lambda: registered() >= {it.peer for it in nodes}, "the table has the addresses")


def test_a_copy_that_runs_beside_its_original_is_named(
    tmp_path: Path, make_node: Callable[..., Node]
) -> None:
    with running(tmp_path / "cluster", "--groups", 1) as cluster:
        name = next(it for it in cluster.names() if it != cluster.wait_for_leader(0))
        cluster.do("pause", name)
        copy = moved(cluster, name, make_node)
        cluster.do("resume", name)
        copy.spawn()
        warning = f"a copy of its directory runs at {copy.peer}"
        wait_until(
            lambda: warning in str(cluster.node_status(name)["warnings"]), "the original warns"
        )
        assert warning in cluster.log(name)
