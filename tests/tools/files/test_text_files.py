"""Text and paths as people, Windows and editors write them."""

import os
from pathlib import Path

import pytest

from eraft.errors import ConfigError
from eraft.tools.files import text_files
from eraft.tools.supervisor.local_cluster import cluster_file
from eraft.tools.supervisor.local_cluster.cluster_file import Cluster


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_text_is_utf_8_with_or_without_a_mark(encoding):
    assert text_files.decoded("clé = 1\r\n".encode(encoding), "f") == "clé = 1\r\n"


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        ("a\nclé".encode("latin-1"), "line 2 is not UTF-8"),
        (b"\xef\xbb\xbfa\n\xff", "line 2 is not UTF-8"),
        ("key".encode("utf-16"), "line 1 is not UTF-8"),
        ("key".encode("utf-32"), "line 1 is not UTF-8"),
        ("key".encode("utf-16-le"), "the text has null characters"),
    ],
)
def test_other_text_is_refused_with_its_file_and_the_cause(data, cause):
    with pytest.raises(ConfigError, match=f"^a.toml: {cause}.*: save the file with the encoding"):
        text_files.decoded(data, "a.toml")


def test_a_cluster_file_that_windows_has_saved_is_read_or_named(tmp_path):
    cluster_file.write(tmp_path, Cluster("shop", [], [], []))
    path = tmp_path / cluster_file.FILE
    text = path.read_text().replace("\n", "\r\n")
    path.write_bytes(text.encode("utf-8-sig"))
    assert cluster_file.read(tmp_path).cluster_id == "shop"
    path.write_bytes(text.encode("utf-16"))
    with pytest.raises(ConfigError, match=f"^{path}: line 1 is not UTF-8"):
        cluster_file.read(tmp_path)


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


@pytest.mark.parametrize("text", ["~/d", "$HOME/d"])
def test_no_node_begins_empty_beside_data_under_the_literal_name(home, text):
    os.makedirs(text)
    with pytest.raises(ConfigError) as raised:
        text_files.path(text)
    assert f"means {home}/d, but {home}/work/{text} exists too" in str(raised.value)


def test_a_name_may_have_a_dollar_sign_that_begins_no_variable(home):
    os.makedirs("a$NOTHING")
    assert text_files.path("a$NOTHING") == "a$NOTHING"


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
