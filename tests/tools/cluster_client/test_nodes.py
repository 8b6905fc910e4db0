"""The flags and the variable that name a cluster."""

import pytest

from eraft.cli.flags.cluster_flags import named_nodes
from eraft.cli.main import build_parser


def test_the_flag_names_the_nodes_and_else_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    def named(*flags: str) -> list[str]:
        return [*named_nodes(build_parser().parse_args(["status", *flags])).addresses.values()]

    monkeypatch.setenv("ERAFT_NODE", "127.0.0.1:1, 127.0.0.1:2")
    assert named() == ["127.0.0.1:1", "127.0.0.1:2"]
    assert named("--node", "127.0.0.1:3") == ["127.0.0.1:3"]
