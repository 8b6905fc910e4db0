"""No extract passes a part for the whole: neither one database, nor half a restore or import."""

import json

import pytest
from redis import Redis

from eraft.cli.backup import restore_command
from eraft.cli.main import main
from eraft.shardkv import replay
from eraft.tools.backup.selection import Tally
from tests.cluster.archives import Archiver, ok, refused
from tests.cluster.nodes import running

pytestmark = pytest.mark.system

ONE_NODE = ("--nodes", 1, "--replicas", 1, "--groups", 2)


@pytest.mark.parametrize(
    ("mode", "flags"),
    [
        ("cluster", ()),
        ("cluster", ("--match", "*", "--replace")),
        ("standalone", ()),
        ("standalone", ("--database", "0", "--replace")),
    ],
)
def test_half_a_restore_is_refused(mode, flags, tmp_path, monkeypatch) -> None:
    def interrupted(_tally, batches):
        yield next(filter(None, batches))[:1]
        raise KeyboardInterrupt

    def uncounted(_batches, now_ms):
        """The pass that compares the backup with the sizes comes before the one that loads it."""
        return Tally(now_ms)

    with running(tmp_path / "c", "--mode", mode, *ONE_NODE) as cluster:
        where, url = ("--dir", str(cluster.directory)), tmp_path / "archive"
        restore = ("backup", "restore", str(tmp_path / "backup"), *flags, *where)
        with Redis.from_url(cluster.url()) as client:
            for key in "abcd":
                client.set(key, 1)
            ok("backup", "create", tmp_path / "backup", *where)
            client.flushall()
        with monkeypatch.context() as patch:
            patch.setattr(restore_command, "_tally_of", uncounted)
            patch.setattr(Tally, "count", interrupted)
            assert main([*restore]) == 130
        archiver = Archiver(cluster, url)  # only its bases can tell of the restore
        archiver.wait_for()
        extract = ("archive", "extract", url, tmp_path / "half", "--latest")
        assert "was being restored" in refused(1, *extract)
        refused(1 if mode == "standalone" else 2, *extract, "--database", 0)
        assert "was being restored" in refused(0, *extract, "--allow-partial")
        if "--database" not in flags:
            assert "half restored" in refused(1, "backup", "create", tmp_path / "no", *where)
        assert ("resumes" if "--database" in flags else "is not resumed") in ok(*restore)
        archiver.stop()
        assert ": 4 keys" in ok("archive", "extract", url, tmp_path / "whole", "--latest")


def test_a_database_beside_an_import_is_extracted_but_is_no_whole_backup(tmp_path) -> None:
    with running(tmp_path / "c", "--mode", "standalone", *ONE_NODE) as cluster:
        archiver, backup = Archiver(cluster, tmp_path / "archive"), tmp_path / "backup"
        with cluster.wire() as wire:
            wire.ask("SET", "k", 1)
            wire.ask("ERAFT.STORED")
            wire.ask("ERAFT.REPLAY", replay.CHECKPOINTS[5], "", "run -1 0")
        archiver.wait_for()
        archiver.stop()
        extract = ("archive", "extract", archiver.url, backup, "--latest")
        assert "database 5 was being restored or imported" in refused(1, *extract)
        assert "1 key of database 0 only" in ok(*extract, "--database", 0)
        assert "of database 0 only" in ok("backup", "verify", backup)
        restore = ("backup", "restore", backup, "--dir", cluster.directory)
        for flags in ((), ("--database", 1)):
            assert "has only database 0" in refused(1, *restore, *flags)
        into = (*restore, "--database", 0, "--replace", "--into")
        assert "unfinished import" in refused(1, *into, 5, "--dry-run")
        assert "1 key was restored" in ok(*into, 9)
        manifest = json.loads((backup / "manifest.json").read_text())
        del manifest["database"]  # as for a reader that does not know the field
        (backup / "manifest.json").write_text(json.dumps(manifest))
        assert "buckets are in no group" in refused(2, *restore)
