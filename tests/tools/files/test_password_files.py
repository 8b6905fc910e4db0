"""Password files as people write them, and as containers and services get them."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from eraft.errors import ConfigError
from eraft.tools.files import password_files
from tests.chaos.privileges import real

SECRET = "a long pässword"


@pytest.fixture
def write(tmp_path):
    def write(data: bytes, mode: int = 0o600) -> Path:
        path = tmp_path / "password"
        path.write_bytes(data)
        path.chmod(mode)
        return path

    return write


@pytest.mark.slow
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("end", ["", "\n", "\r\n", "\nand notes\n"])
def test_the_first_line_is_the_password_however_it_is_saved(write, encoding, end):
    path = write(f"{SECRET}{end}".encode(encoding))
    assert password_files.read(str(path)).text == SECRET.encode()


@pytest.mark.parametrize(
    ("text", "remark"),
    [
        (SECRET, ""),
        ('say "hi"', ""),
        (f"{SECRET} ", "space at the beginning or end"),
        (f"'{SECRET}'", "quotes"),
        (f"“{SECRET}”", "quotes"),
    ],
)
def test_what_may_not_belong_to_a_password_stays_and_is_named(write, text, remark):
    found = password_files.read(str(write(f"{text}\n".encode())))
    assert found.text == text.encode()
    assert remark in found.remark
    assert bool(found.remark) == bool(remark)


@pytest.mark.parametrize("encoding", ["latin-1", "utf-16", "utf-16-le"])
def test_a_password_in_another_encoding_is_refused_and_not_shown(write, encoding):
    path = write(SECRET.encode(encoding))
    with pytest.raises(ConfigError) as raised:
        password_files.read(str(path))
    why = "line 1 is not UTF-8: save the file with the encoding UTF-8"
    assert str(raised.value) == f"{path}: {why}"


def test_a_file_without_a_password_is_refused(write):
    with pytest.raises(ConfigError, match="its first line must be the password, but is empty"):
        password_files.read(str(write(b"\xef\xbb\xbf\r\nsecret")))


def test_a_password_comes_from_a_pipe():
    """As a shell gives it: --password-file <(pass show eraft)."""
    reader, writer = os.pipe()
    os.write(writer, b"secret\n")
    os.close(writer)
    assert password_files.read(f"/dev/fd/{reader}").text == b"secret"
    os.close(reader)


@pytest.fixture
def shared() -> Iterator[Path]:
    """A directory into which all users of the machine can look."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        Path(name).chmod(0o755)
        yield Path(name)


@pytest.fixture
def secret(shared: Path) -> Path:
    path = shared / "password"
    path.write_bytes(b"secret")
    return path


def test_a_file_that_all_can_read_is_refused_with_the_command_that_helps(shared, secret):
    secret.chmod(0o644)
    complaint = f"others can read this password; run: chmod 600 {secret}"
    with pytest.raises(ConfigError, match=complaint):
        password_files.read(str(secret))
    shared.chmod(0o700)
    assert password_files.read(str(secret)).text == b"secret"


def test_a_disk_of_its_own_makes_no_secret_of_a_file():
    with tempfile.TemporaryDirectory(dir="/dev/shm") as name:
        Path(name).chmod(0o755)
        path = Path(name, "password")
        path.write_bytes(b"secret")
        path.chmod(0o644)
        with pytest.raises(ConfigError, match="others can read this password"):
            password_files.read(str(path))


needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="gives files to other users")


@needs_root
def test_a_secret_that_root_gives_to_a_group_is_read(shared, secret):
    """Kubernetes mounts a link to a file that only `fsGroup` can read."""
    secret.chmod(0o440)
    os.chown(secret, 0, 1)  # 1 is the group of the user `daemon`
    (shared / "mounted").symlink_to(secret)
    assert password_files.read(str(shared / "mounted")).text == b"secret"


@needs_root
@pytest.mark.parametrize("reader", [0, 54321])
def test_a_file_that_a_user_leaves_open_to_a_group_of_others_is_refused(
    secret, monkeypatch, reader
):
    monkeypatch.setattr(os, "geteuid", lambda: reader)
    secret.chmod(0o640)
    os.chown(secret, 54321, 1)
    with pytest.raises(ConfigError, match=f"run: chmod 600 {secret}"):
        password_files.read(str(secret))
    os.chown(secret, 54321, 54321)
    assert password_files.read(str(secret)).text == b"secret"


@pytest.mark.slow
@real
def test_a_secret_that_a_container_has_mounted_is_read(secret):
    """Docker lets everybody in the container read it."""
    secret.chmod(0o444)
    program = (
        "from eraft.tools.files import password_files\nprint(password_files.read('password').text)"
    )
    steps = f"""
        mount -t tmpfs -o mode=755 none {secret.parent} && cd {secret.parent}
        echo secret > password && mount -o remount,ro . && '{sys.executable}' -c "{program}"
    """
    words = ["unshare", "--mount", "sh", "-c", steps]
    result = subprocess.run(words, capture_output=True, text=True, check=False)
    assert (result.stdout, result.stderr) == ("b'secret'\n", "")
