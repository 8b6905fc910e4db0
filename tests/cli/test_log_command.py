"""`eraft log show` on directories without a stuck group; tests/cluster has the rest."""

import os
from pathlib import Path

import pytest

from eraft.cli.main import main
from eraft.storage.directory import format_directory


@pytest.fixture
def show(tmp_path: Path) -> list[str]:
    format_directory(str(tmp_path), "test", 1, {1: "127.0.0.1:1"}, segment_size_bytes=1 << 20)
    return ["log", "show", "--data-dir", str(tmp_path)]


def test_a_group_without_a_replica_here_is_named(
    show: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main([*show, "7:1"]) == 1
    assert "has no replica of group 7" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["", "missing"])
def test_a_wrong_directory_gets_no_advice_to_format_it(
    tmp_path: Path, name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["log", "show", "--data-dir", str(tmp_path / name)]) == 2
    assert "is not the data directory of a node" in capsys.readouterr().err


def test_the_nodes_within_a_directory_are_named(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    node = str(tmp_path / "n1")
    format_directory(node, "test", 1, {1: "127.0.0.1:1"}, segment_size_bytes=1 << 20)
    assert main(["log", "show", "--data-dir", str(tmp_path)]) == 2
    assert f"did you mean {node}?" in capsys.readouterr().err


@pytest.mark.parametrize("selection", ["0", "1:", "1:2:3:4", "1:0"])
def test_a_malformed_selection_is_wrong_usage(show: list[str], selection: str) -> None:
    assert main([*show, selection]) == 2


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_root_leaves_no_files_in_the_directory_of_another_user(
    show: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    os.chown(tmp_path, 1, 1)
    before = sorted(tmp_path.rglob("*"))
    assert main(show) == 2
    assert "run this as the owner" in capsys.readouterr().err
    assert sorted(tmp_path.rglob("*")) == before
