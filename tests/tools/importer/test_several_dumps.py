"""Redis's directory with an old copy of its dump beside the current one."""

import os

import pytest

from eraft.tools.cluster_client import admin
from eraft.tools.importer.redis_files import Kind
from eraft.tools.importer.soundness import files
from eraft.tools.importer.soundness.flaws import Waiver
from tests.tools.importer.rdb_files import rdb, string

DAY_S = 86400


@pytest.mark.parametrize("copy", ["backup.rdb", "old.rdb"])
def test_an_append_only_file_is_compared_with_the_newest_dump(tmp_path, copy) -> None:
    dump, log = rdb(string(b"a")), tmp_path / "appendonly.aof"
    writes = admin.encode("SELECT", 0) + admin.encode("SET", "b", 1)
    for name, data, day in ((copy, dump, 1), (log.name, writes, 2), ("dump.rdb", dump, 3)):
        (tmp_path / name).write_bytes(data)
        os.utime(tmp_path / name, (day * DAY_S, day * DAY_S))
    with log.open("rb") as file:
        assert Waiver.STALE in [it.waiver for it in files.flaws_of(str(log), Kind.COMMANDS, file)]
