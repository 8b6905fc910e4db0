"""No flag is dropped silently, and no URL is taken for a path."""

import pytest

from eraft.cli import main


def parse(line: str):
    return main.build_parser().parse_args([*line.split(), "--node", "127.0.0.1:1"])


def test_the_lists_of_a_repeated_flag_are_joined(capsys) -> None:
    args = parse("meta replicas 1 --add 2 --remove 5 --add 3 4")
    assert (args.add, args.remove) == ([2, 3, 4], [5])
    assert not capsys.readouterr().err


def test_of_other_repeated_flags_the_last_counts_with_a_warning(capsys) -> None:
    assert parse("export f --bytes-per-s 1 --bytes-per-s 2").bytes_per_s == 2
    assert "--bytes-per-s is repeated: using the last value" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["backup create", "backup restore", "export"])
def test_a_url_is_refused(command: str, capsys, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert main.main([*command.split(), "s3://bucket/x", "--node", "127.0.0.1:1"]) == 2
    assert "only local files, not URLs" in capsys.readouterr().err
    assert not [*tmp_path.iterdir()]


@pytest.mark.parametrize(
    "line", ["cluster start --password-file p", "--password-file p cluster start"]
)
def test_a_local_cluster_takes_a_password_before_and_after_the_command(line) -> None:
    assert main.build_parser().parse_args([*line.split(), "--dir", "d"]).my_password_file == "p"
