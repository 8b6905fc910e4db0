"""An archive that was recorded earlier gives the same keys in every later version."""

import json
import subprocess
from pathlib import Path

import pytest

from eraft.cli.main import main
from eraft.shardkv.types import pieces, row_commands
from eraft.tools.backup import format as backup_format
from tests.compat.archives import JOBS

pytestmark = pytest.mark.slow

RECORDED = sorted(Path(__file__).with_name("releases").glob("archive-*.tar.xz"))


def keys_in(backup: Path) -> dict[bytes, list[bytes]]:
    found: dict[bytes, list[bytes]] = {}
    for commands in backup_format.Reader(backup).commands(lambda _: None):
        for args in (it for command in commands for it in row_commands.split(command.data)):
            words = pieces.Piece.read(args).words if args[0] == pieces.FILL else args[2:]
            found.setdefault(args[1].removeprefix(b"{db3}"), []).extend(words)
    return found


@pytest.mark.parametrize("recorded", RECORDED, ids=lambda it: it.name)
def test_a_recorded_archive_is_restorable(recorded: Path, tmp_path: Path, capsys) -> None:
    subprocess.run(["tar", "-xf", recorded, "-C", tmp_path], check=True)
    url, before, latest = (str(tmp_path / it) for it in ("archive", "before", "latest"))
    assert main(["archive", "log", url, "--command", "FLUSHDB", "--json"]) == 0
    flush = json.loads(capsys.readouterr().out)
    assert (flush["database"], flush["user"], flush["name"]) == (3, "default", "recorder")
    assert main(["archive", "verify", url, "--replay"]) == 0
    assert main(["archive", "extract", url, before, "--before", flush["position"]]) == 0
    assert main(["archive", "extract", url, latest, "--latest"]) == 0
    keys = keys_in(Path(before))
    assert keys.keys() == {b"jobs", b"hash", b"stream", b"scores", b"set", b"bits"}
    assert (keys[b"jobs"], keys[b"hash"], keys[b"scores"]) == (JOBS, [b"a", b"1"], [b"1.5", b"a"])
    assert keys_in(Path(latest)) == {b"jobs": JOBS[1:]}
    assert "app" in backup_format.Reader(Path(latest)).accounts.users


def test_an_archive_is_recorded() -> None:
    assert RECORDED
