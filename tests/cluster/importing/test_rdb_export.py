"""`eraft export --rdb`, whose file each real server has to load."""

import pytest

from eraft.cli.main import main
from tests.cluster.importing.moving import fill
from tests.cluster.migration import SERVERS, assert_equal, call, source
from tests.tools.importer.make_dumps import LIBRARY

pytestmark = [
    pytest.mark.system,
    pytest.mark.skipif("7.0" not in SERVERS, reason="redis-server is not installed"),
]


@pytest.mark.parametrize("version", SERVERS)
def test_each_server_loads_an_exported_rdb_file(moving, version, capsys) -> None:
    fill(moving.front, 0)
    for command in (
        ("RPUSH", "long", *range(50_000)),
        ("SETBIT", "bitmap", 8 * 3 * 2**20, 1),
        ("SETBIT", "bitmap", 9, 1),
        ("PEXPIREAT", "long", 2**62),
        ("FUNCTION", "LOAD", LIBRARY),
        *(("XADD", "events", "*", "f", "v" * 9000) for _ in range(40)),
    ):
        call(moving.front, *command)
    home = moving.directory / "redis"
    home.mkdir()
    export = ["export", "--rdb", str(home / "dump.rdb"), "--dir", str(moving.cluster.directory)]
    assert main(export) == 0
    with source(home, "--sanitize-dump-payload", "yes", version=version) as redis:
        assert_equal(redis, moving.front)
        assert call(redis, "FCALL", "seven", 0) == 7
    for size_bytes in (2**14 - 6, 1):
        call(moving.front, "XADD", "events", "*", "f", "v" * size_bytes)
    assert main(export) == 1
    assert "name the server with --for" in capsys.readouterr().err
    if version != "7.0":
        call(moving.front, "HSET", "expiring", "a", 1, "b", 2)
        call(moving.front, "HPEXPIREAT", "expiring", 2**45, "FIELDS", 1, "b")
        assert main([*export, "--for", "7.0"]) == 1
    assert main([*export, "--for", {"8.8": "8", "valkey": "valkey-9"}.get(version, version)]) == 0
    with source(home, "--sanitize-dump-payload", "yes", version=version) as redis:
        assert_equal(redis, moving.front)
        if version != "7.0":
            assert call(redis, "HPEXPIRETIME", "expiring", "FIELDS", 2, "a", "b") == [-1, 2**45]
