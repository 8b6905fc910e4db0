"""The failures that the commands wait out, and those that end them at once."""

from pathlib import Path
from unittest.mock import MagicMock, Mock

import pytest

from eraft.cli import admin, elections
from eraft.cli.arguments import CommandFailed
from eraft.cli.backups import group_copies
from eraft.cli.backups.meter import Meter
from eraft.cli.nodes import Nodes

CUT = admin.Unreachable("connection reset")
LOADING = admin.Refused("LOADING the users have changed")


@pytest.mark.parametrize(
    "error", [CUT, LOADING, admin.Refused("this node does not lead"), CommandFailed("no leader")]
)
def test_a_transient_error_is_waited_out(error: Exception) -> None:
    assert elections.through_elections(Mock(side_effect=[error, 7])) == 7


@pytest.mark.parametrize(
    "error", [admin.Refused("NOPERM no operator"), admin.Unsupported(), admin.WrongPort("")]
)
def test_a_permanent_error_is_not_retried(error: Exception) -> None:
    with pytest.raises(type(error)):
        elections.through_elections(Mock(side_effect=[error, 7]))


def test_a_backup_waits_only_once_for_a_lost_group(monkeypatch, tmp_path: Path) -> None:
    find = Mock(side_effect=CommandFailed("no leader"))
    monkeypatch.setattr(elections, "ELECTION_S", 0)
    monkeypatch.setattr(group_copies, "_find_leaders", find)
    with pytest.raises(CommandFailed, match="no leader"):
        group_copies._copy_part(Nodes({}), tmp_path, 1, Meter("backup"))
    assert find.call_count == 1


def test_a_copy_begins_again_unless_a_key_is_damaged(monkeypatch, tmp_path: Path) -> None:
    connection = MagicMock()
    connection.call.side_effect = [CUT, LOADING, admin.Refused("the key has lost elements")]
    monkeypatch.setattr(group_copies, "_begin_copy", lambda *_: (connection, {}))
    with pytest.raises(admin.Refused, match="lost elements"):
        group_copies._copy_part(Nodes({}), tmp_path, 1, Meter("backup"))
