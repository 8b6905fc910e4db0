"""`eraft import` of the append-only files that real servers have written."""

import pytest

from eraft.tools.cluster_client import admin
from tests.cli.local import wait_until
from tests.cluster import migration
from tests.cluster.importing.moving import fill, refused_when_it_runs
from tests.cluster.migration import SERVERS, call, source
from tests.tools.importer.rdb_files import rdb, string

pytestmark = [
    pytest.mark.system,
    pytest.mark.skipif("7.0" not in SERVERS, reason="redis-server is not installed"),
]


def without_read_counts(where: str) -> list[dict[bytes, object]]:
    """Redis 7.0 does not log how much a group has read."""
    found = [migration.contents(where, it) for it in migration.DATABASES]
    for keys in found:
        entries, groups, pending = keys[b"stream"][1]
        keys[b"stream"] = entries, [it[:-2] for it in groups], pending
    return found


@pytest.mark.parametrize("base", ["yes", "no"], ids=["rdb", "commands"])
@pytest.mark.parametrize("version", SERVERS)
def test_an_append_only_file_gives_what_its_server_had(moving, version, base) -> None:
    flags = (
        "--appendonly",
        "yes",
        "--aof-use-rdb-preamble",
        base,
        "--aof-timestamp-enabled",
        "yes",
    )
    home = moving.directory / "redis"
    with source(home, *flags, version=version) as redis:
        fill(redis, 0)
        call(redis, "BGREWRITEAOF")
        wait_until(lambda: not list(home.glob("*/*.1.*")), "the file is rewritten")
        fill(redis, 100)
        wait_until(lambda: not call(redis, "KEYS", "brief*", database=3), "they have expired")
        wanted = without_read_counts(redis)
    parts = sorted((home / "appendonlydir").glob("*.2.*"))
    single = moving.directory / "old.aof"
    marked = b"\xfa\x08aof-base" in parts[0].read_bytes()
    single.write_bytes(b"".join(it.read_bytes() for it in parts))
    for name in (
        home,
        home / "appendonlydir/appendonly.aof.manifest",
        *([] if marked else [single]),
    ):
        call(moving.front, "FLUSHALL")
        status, said = moving.run(name)
        assert status == 0, said
        assert without_read_counts(moving.front) == wanted
    assert "only a part" in moving.run(parts[1])[1]


def test_the_single_file_of_redis_6_has_a_snapshot_and_commands(moving) -> None:
    writes = ("SELECT 0", "APPEND k 2", "SETEX t 1000 v", "VADD vectors x", "SELECT 20", "SET x y")
    snapshot = rdb(b"\xfa\x0caof-preamble\xc0\1", string(b"k", b"1"), header=b"REDIS0009")
    file = moving.directory / "appendonly.aof"
    file.write_bytes(snapshot + b"".join(admin.encode(*it.split()) for it in writes))
    status, said = moving.run(file)
    assert (status, "that VADD has written" in said, "database 20" in said) == (1, True, True)
    assert call(moving.front, "GET", "k") == b"12"
    assert 900 < call(moving.front, "TTL", "t") <= 1001


def test_a_renamed_dump_to_which_redis_has_appended_is_an_append_only_file(moving) -> None:
    file = moving.directory / "dump.rdb"
    file.write_bytes(
        rdb(string(b"k", b"1")) + admin.encode("SELECT", 0) + admin.encode("INCR", "k")
    )
    assert (moving.run(file)[0], call(moving.front, "GET", "k")) == (0, b"2")


def test_a_write_that_fails_costs_an_append_only_file_only_its_keys(moving, redis) -> None:
    writes = [("SELECT", 0), *refused_when_it_runs(redis), ("SET", "a", 1), ("LPOP", "a")]
    file = moving.directory / "appendonly.aof"
    file.write_bytes(b"".join(admin.encode(*it) for it in writes))
    assert moving.run(file)[0] == 1
    assert moving.left_out() == ['0 "a"', '0 "derived"', '0 "report"']
    assert call(moving.front, "KEYS", "*") == [b"queue"]


def test_a_flush_forgets_the_keys_that_stay_behind_only_in_its_database(moving) -> None:
    writes = ("SELECT 0", "VADD k x", "SELECT 1", "VADD k x", "FLUSHDB", "SET k new")
    writes += ("SELECT 0", "APPEND k part")
    file = moving.directory / "appendonly.aof"
    file.write_bytes(b"".join(admin.encode(*it.split()) for it in writes))
    assert moving.run(file)[0] == 1
    assert [call(moving.front, "GET", "k", database=it) for it in (0, 1)] == [None, b"new"]


@pytest.mark.parametrize(
    ("end", "complaint"),
    [
        (admin.encode("SET", "c", "3")[:-3], "at byte 50. If"),
        (admin.encode("MULTI") + admin.encode("DEL", "a"), "add --allow-partial"),
        (bytes(10), "is damaged: byte 50"),
        (admin.encode("EVAL", "return 1", 0), "the source has sent EVAL"),
    ],
    ids=lambda it: it if isinstance(it, str) else "",
)
def test_an_append_only_file_is_loaded_whole_or_not_at_all(moving, end, complaint) -> None:
    file = moving.directory / "appendonly.aof"
    file.write_bytes(admin.encode("SELECT", 0) + admin.encode("SET", "a", "1") + end)
    status, said = moving.run(moving.directory)
    assert status and complaint in said and "0 keys were loaded" in said, said
    assert call(moving.front, "DBSIZE") == 0


def test_only_the_end_of_the_last_part_may_be_left_out(moving) -> None:
    whole = admin.encode("SELECT", 0) + admin.encode("INCR", "n")
    cut = whole + admin.encode("MULTI") + admin.encode("INCR", "n")
    manifest = moving.directory / "a.manifest"
    manifest.write_text("file 1.aof seq 1 type i\nfile 2.aof seq 2 type i\n")
    for parts, status, text in (((cut, whole), 2, "copy it again"), ((whole, cut), 0, "36 bytes")):
        for number, data in enumerate(parts, 1):
            (moving.directory / f"{number}.aof").write_bytes(data)
        found, said = moving.run(manifest, "--allow-partial")
        assert (found, text in said) == (status, True), said
    assert call(moving.front, "GET", "n") == b"2"
