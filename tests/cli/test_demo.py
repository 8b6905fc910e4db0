"""Parts of the demo; `make demo` runs all of it."""

from itertools import islice

import pytest

from eraft.tools.demo import steps
from eraft.tools.demo.demo_writer import Writer
from eraft.tools.demo.steps import Demo
from eraft.tools.failures import CommandFailed
from eraft.types import BUCKETS

pytestmark = [pytest.mark.usefixtures("real_starts"), pytest.mark.system]


def test_keys_are_different_and_of_the_group():
    from eraft._impl import hashing

    table = {"buckets": [[0, 99, 1], [100, BUCKETS - 1, 2]]}
    keys = list(islice(steps.keys_of(table, 1), 20))
    assert len(set(keys)) == 20
    assert all(hashing.bucket_of(key.encode()) < 100 for key in keys)


def test_a_failed_check_ends_the_demo(tmp_path, capsys):
    shown = Demo(tmp_path)
    shown._check(True, "water is wet")
    assert "ok: water is wet" in capsys.readouterr().out
    with pytest.raises(CommandFailed, match="check failed: water is dry"):
        shown._check(False, "water is dry")


def test_the_output_of_a_command_is_shown_while_it_runs(tmp_path, monkeypatch):
    seen = tmp_path / "seen"
    command = tmp_path / "command"
    command.write_text(
        f"#!/bin/sh\necho first >&2\nfor n in $(seq 500); do\n"
        f"[ -e {seen} ] && echo second && exit 0\nsleep 0.01\ndone\nexit 1\n"
    )
    command.chmod(0o755)
    said = []

    def say(self: Demo, text: str) -> None:
        said.append(text.strip())
        if "first" in text:
            seen.touch()

    monkeypatch.setattr(Demo, "_say", say)
    monkeypatch.setattr("sys.executable", str(command))
    Demo(tmp_path)._eraft("cluster", "start")
    assert said == ["$ eraft cluster start", "first", "second"]


def test_a_failed_check_is_named_and_everything_is_removed(cli, tmp_path, monkeypatch):
    def broken(self: Demo) -> None:
        self._check(False, "water is dry")

    monkeypatch.setattr(Demo, "show", broken)
    result = cli("demo", "--dir", tmp_path / "d")
    assert result.status == 1
    assert "FAILED: check failed: water is dry" in result.out
    assert not (tmp_path / "d").exists()


def test_a_directory_that_is_not_empty_is_left_alone(cli, tmp_path):
    (tmp_path / "thesis.tex").touch()
    result = cli("demo", "--dir", tmp_path)
    assert result.status == 1
    assert f"{tmp_path} is not empty" in result.err
    assert (tmp_path / "thesis.tex").exists()


def test_a_login_is_refused_as_it_would_become_the_clusters_password(cli, tmp_path):
    (tmp_path / "password").write_text("secret")
    result = cli("--password-file", tmp_path / "password", "demo", "--dir", tmp_path / "d")
    assert (result.status, "leave out --password-file" in result.err) == (2, True)


def test_the_longest_time_between_two_writes():
    writer = Writer.__new__(Writer)
    writer._times_s = [1.0, 4.0, 4.5, 6.0, 6.1]
    assert writer.gap_s(0) == 3.0
    assert writer.gap_s(4.2) == 1.5
    assert writer.gap_s(7) == 0.0
    assert (writer.since(4.5), writer.since(7)) == (2, 0)
