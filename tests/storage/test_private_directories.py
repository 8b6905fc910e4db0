"""Other users of the machine cannot read a node's log and state."""

import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from eraft.storage.directory import format_directory, open_directory
from eraft.storage.segments import HEADER_BYTES


@pytest.fixture(autouse=True)
def open_umask() -> Iterator[None]:
    before = os.umask(0)
    yield
    os.umask(before)


def formatted(path: Path) -> Path:
    format_directory(str(path), "c", 1, {1: "h:1"}, segment_size_bytes=HEADER_BYTES + 10_000)
    return path


def modes(path: Path) -> list[int]:
    return [stat.S_IMODE((path / it).stat().st_mode) for it in (".", "log", "state")]


@pytest.fixture
def shared(tmp_path: Path) -> Path:
    """A data directory as a volume with `fsGroup` has it."""
    path = formatted(tmp_path / "data")
    for name in (".", "log", "state"):
        (path / name).chmod(0o2775)
    return path


def test_a_new_directory_is_private(tmp_path):
    assert modes(formatted(tmp_path / "data")) == [0o700, 0o700, 0o700]


def test_a_directory_of_the_user_keeps_its_mode(tmp_path):
    (tmp_path / "volume").mkdir(0o755)
    assert modes(formatted(tmp_path / "volume")) == [0o755, 0o700, 0o700]


def test_a_start_closes_an_existing_log_and_state(shared):
    open_directory(str(shared)).close()
    assert modes(shared) == [0o2775, 0o2700, 0o2700]


def test_a_tool_changes_no_mode(shared):
    open_directory(str(shared), keeps_modes=True).close()
    assert modes(shared) == [0o2775] * 3


def test_the_directories_of_another_user_keep_their_modes(shared, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: shared.stat().st_uid + 1)
    open_directory(str(shared)).close()
    assert modes(shared) == [0o2775] * 3


def test_a_file_system_without_modes_stops_no_node(shared, monkeypatch):
    def refuse(*_: object) -> None:
        raise OSError(errno.EPERM, os.strerror(errno.EPERM))

    monkeypatch.setattr(os, "chmod", refuse)
    with open_directory(str(shared)) as directory:
        assert directory.identity.node_id == 1
