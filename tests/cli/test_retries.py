"""The failures that the commands wait out, and those that end them at once."""

import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from eraft.tools.backup import group_copies
from eraft.tools.cluster_client import admin, elections
from eraft.tools.cluster_client.nodes import Nodes
from eraft.tools.failures import Cancelled, CommandFailed
from eraft.tools.terminal.progress_bar import ProgressBar

CUT = b"$5\r\nab"
LOADING = b"-LOADING the users have changed\r\n"
SEVEN = b"$1\r\n7\r\n"


def ask_in_turn(*addresses: str) -> object:
    """Make each attempt at the next server."""
    left = iter(addresses)
    return elections.through_elections(lambda: admin.ask(next(left), "COPY", 1))


@pytest.mark.parametrize("answer", [CUT, LOADING, b"-ERR this node does not lead\r\n"])
def test_a_transient_error_is_waited_out(answering, answer: bytes) -> None:
    assert ask_in_turn(answering(answer), answering(SEVEN)) == 7


@pytest.mark.parametrize(
    ("answer", "error"),
    [
        (b"-NOPERM no operator\r\n", admin.Refused),
        (b"-ERR unknown command: try STATUS, META or PING\r\n", admin.Unsupported),
        (b"-ERR unknown subcommand META 'HOLD': must be of QUERY\r\n", admin.Unsupported),
        (b"-ERR unknown command 'COPY'\r\n", admin.WrongPort),
    ],
)
def test_a_permanent_error_is_not_retried(answering, answer: bytes, error: type[Exception]) -> None:
    with pytest.raises(error):
        ask_in_turn(answering(answer), answering(SEVEN))


def test_a_backup_waits_only_once(answering, monkeypatch, capsys, tmp_path: Path) -> None:
    monkeypatch.setattr(group_copies, "LEADER_S", 0)
    with pytest.raises(CommandFailed, match="no node answers"):
        group_copies._copy_part(Nodes({1: answering(CUT)}), tmp_path, 1, ProgressBar("backup"))
    assert "restarting the copy" not in capsys.readouterr().err


def test_a_backup_outwaits_other_commands_until_it_is_cancelled(monkeypatch) -> None:
    monkeypatch.setattr(elections, "ELECTION_S", 0)
    bar = ProgressBar("backup")
    with ThreadPoolExecutor() as pool, socket.create_server(("127.0.0.1", 0)) as listener:
        nodes = Nodes({1: f"127.0.0.1:{listener.getsockname()[1]}"})
        copy = pool.submit(group_copies.copy_group, nodes, 1, len, bar)
        with listener.accept()[0]:  # the first attempt, which fails
            bar.stopped = True
    assert isinstance(copy.exception(), Cancelled)


@pytest.mark.parametrize(
    ("answer", "error"),
    [
        (CUT, group_copies._Interrupted),
        (LOADING, group_copies._Interrupted),
        (b"-ERR the key has lost elements\r\n", admin.Refused),
    ],
)
def test_a_damaged_key_is_no_interruption(answering, answer: bytes, error: type[Exception]) -> None:
    with admin.Connection(answering(answer)) as connection, pytest.raises(error):
        group_copies._read_copy(connection)
