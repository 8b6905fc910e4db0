"""The nodes that tests make."""

from pathlib import Path

import pytest

from tests.cluster import nodes

pytestmark = pytest.mark.slow


def test_nodes_that_have_not_started_share_no_port(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    offered = iter((2000, 2001, 2010))
    monkeypatch.setattr(nodes, "choose_base_port", lambda _: next(offered))
    made = [nodes.Node(tmp_path / name) for name in "ab"]
    assert [node.client for node in made] == ["127.0.0.1:2000", "127.0.0.1:2010"]
