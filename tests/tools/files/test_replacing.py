"""Atomic replacement of files."""

import errno
import os
from pathlib import Path

import pytest

from eraft.tools.files import replacing
from eraft.tools.files.replacing import replaced


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "file"
    path.write_bytes(b"old")
    path.chmod(0o640)
    return path


def test_a_new_file_takes_the_place_and_the_mode_of_the_old_one(file):
    (file.parent / "link").symlink_to(file)
    with replaced(file.parent / "link") as output:
        output.write(b"new")
        assert file.read_bytes() == b"old"
    assert file.read_bytes() == b"new"
    assert file.stat().st_mode & 0o777 == 0o640
    assert sorted(os.listdir(file.parent)) == ["file", "link"]


@pytest.mark.parametrize(("umask", "modes"), [(0o022, [0o644, 0o600]), (0o077, [0o600, 0o600])])
def test_a_new_file_has_no_more_rights_than_its_user_gives(tmp_path, umask, modes):
    before = os.umask(umask)
    try:
        with replaced(tmp_path / "report"), replaced(tmp_path / "secret", 0o600):
            pass
    finally:
        os.umask(before)
    assert [(tmp_path / it).stat().st_mode & 0o777 for it in ("report", "secret")] == modes


@pytest.mark.parametrize("error", [OSError, KeyboardInterrupt])
def test_an_error_leaves_the_old_file_and_nothing_beside_it(file, error):
    with pytest.raises(error), replaced(file) as output:
        output.write(bytes(100_000))
        raise error
    assert file.read_bytes() == b"old"
    assert os.listdir(file.parent) == ["file"]


def test_what_is_no_file_is_written_in_place(tmp_path):
    reader, writer = os.pipe()
    with replaced(Path(f"/dev/fd/{writer}")) as output:
        output.write(b"new")
    os.close(writer)
    assert os.read(reader, 10) == b"new"
    os.close(reader)


def test_a_failing_disk_is_reported_but_not_a_file_system_without_syncs(file, monkeypatch):
    def fail(_path):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(replacing, "sync_directory", fail)
    number = errno.EINVAL
    replacing.replace_file(file, b"new")
    number = errno.EIO
    with pytest.raises(OSError, match="Input/output error"):
        replacing.replace_file(file, b"newer")
