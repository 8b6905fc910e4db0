"""Text and paths as people, Windows and editors write them."""

import os
from pathlib import Path

import pytest

from eraft.errors import ConfigError
from eraft.tools.files import text_files
from eraft.tools.supervisor.local_cluster import cluster_file
from eraft.tools.supervisor.local_cluster.cluster_file import Cluster

ENCODINGS = ("utf-8-sig", "utf-16", "utf-32")


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_text_with_a_byte_order_mark_is_read_in_its_encoding(encoding):
    assert text_files.as_utf8("clé = 1\r\n".encode(encoding)) == "clé = 1\r\n".encode()


def test_what_a_mark_does_not_fit_stays_as_it_is():
    for data in (b"", b"plain", b"\xff\xfe\x00", b"\xef\xbb\xbf\xff"):
        assert text_files.as_utf8(data) == data


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_a_cluster_file_that_windows_has_saved_is_read(tmp_path, encoding):
    cluster_file.write(tmp_path, Cluster("shop", [], [], []))
    path = tmp_path / cluster_file.FILE
    path.write_bytes(path.read_text().replace("\n", "\r\n").encode(encoding))
    assert cluster_file.read(tmp_path).cluster_id == "shop"


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The home directory, and the working directory in it."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("NOTHING", raising=False)
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    return tmp_path


def test_paths_are_those_of_a_shell(home):
    for text in ("~/d", "$HOME/d", "${HOME}/d"):
        assert text_files.path(text) == f"{home}/d"
    assert text_files.path("./d") == "./d"
    assert text_files.path("") == ""


def test_a_dollar_sign_in_the_value_of_a_variable_is_no_variable(home, monkeypatch):
    monkeypatch.setenv("HOME", "/home/a$b")
    assert text_files.path("~/d") == text_files.path("${HOME}/d") == "/home/a$b/d"


def test_what_earlier_versions_made_literally_is_still_used(home):
    os.makedirs("~/d")
    assert text_files.path("~/d") == "~/d"


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("$NOTHING/d", "the environment has no variable \\$NOTHING"),
        ("C:\\eraft\\data", "this is a Windows path"),
    ],
)
def test_a_path_that_can_only_be_a_mistake_is_refused(home, text, complaint):
    with pytest.raises(ConfigError, match=complaint):
        text_files.path(text)


def test_a_relative_path_in_a_file_is_found_from_everywhere(home):
    settings = str(home / "eraft.toml")
    assert text_files.path_beside("data", settings) == "data"
    (home / "data").mkdir()
    assert text_files.path_beside("data", settings) == "data"  # there is nothing in either
    (home / "data" / "n1").touch()
    assert text_files.path_beside("data", settings) == f"{home}/data"
    os.makedirs("data/n1")  # as earlier versions made it
    assert text_files.path_beside("data", settings) == "data"
