"""The same data from each version of Redis and Valkey: from its dump, and from the server."""

import os
from collections.abc import Iterator
from contextlib import closing
from functools import cache
from typing import Any

import pytest

from eraft import limits
from eraft.databases import STANDALONE
from eraft.shardkv.types import row_commands
from eraft.tools import times
from eraft.tools.backup.rdb_writer import DIALECTS, RdbWriter
from eraft.tools.backup.redis_commands import Exporter, library_command
from eraft.tools.importer import redis_collections, redis_import, source
from eraft.tools.importer.destination import Destination
from eraft.tools.importer.left_behind import ReportFile
from eraft.tools.importer.rdb import loading
from tests.shardkv.commands.redis_server import SERVER, Connection, ErrorReply, redis_server
from tests.shardkv.group import Group
from tests.shardkv.types.samples import contents
from tests.tools.backup.parts import copy_of
from tests.tools.backup.target import VALUE_BYTES, Target
from tests.tools.importer import make_dumps
from tests.tools.importer.make_dumps import DUMPS, LIBRARY

SERVERS = os.environ.get("ERAFT_TEST_SERVERS", SERVER or "").split()
FIELDS, VECTORS = "2 keys with hash fields that expire, such as", "1 key of type vectorset"
PRODUCERS = "the ids of XADD IDMP"
LEFT = {
    "redis-6.2": [],
    "redis-7.0": [],
    "redis-7.2": [],
    "redis-7.4": [],
    "redis-8.6": [VECTORS, PRODUCERS],
    "redis-8.8": [VECTORS, PRODUCERS, '1 key of type array, such as "array"'],
    "valkey-9.1": [],
}
"""The beginnings of the lines about database 5."""

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def small_buffers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "COPY_CHUNK_BYTES", 2000)
    monkeypatch.setattr(limits, "RDB_WINDOW_BYTES", 100)


@pytest.fixture(params=SERVERS)
def server(request: pytest.FixtureRequest, tmp_path) -> Iterator[Connection]:
    with redis_server(tmp_path, cluster=False, program=request.param, flags=make_dumps.FLAGS) as it:
        yield it


def portable(server: Group | Connection, key: bytes) -> Any:
    """Return the contents of a key, without those of a stream that differ between versions."""
    found = contents(server.execute, key, times=False)
    if found[0] != b"stream":
        return found
    groups = (b"a", b"b") if key.endswith(b"large") else ()
    pending = [server.execute(b"XPENDING", key, it, b"-", b"+", b"999") for it in groups]
    entries = [(it[0], list(it[1])) for it in server.execute(b"XRANGE", key, b"-", b"+")]
    return found[1], found[2][:4], entries, [(*it[:2], it[3]) for rows in pending for it in rows]


def database(server: Group | Connection, tag: bytes = b"") -> dict[bytes, Any]:
    return {key[len(tag) :]: portable(server, key) for key in server.execute(b"KEYS", tag + b"*")}


@cache
def expected() -> dict[bytes, Any]:
    group = Group()
    for args in make_dumps.common_commands():
        group.execute(*args)
    return database(group)


def load(path, target: Any, is_upgraded: bool = True) -> Destination:
    destination = Destination(target, STANDALONE)
    destination.is_upgraded = is_upgraded
    with path.open("rb") as file:
        loading.load(file, "f", destination)
    return destination


def check(name: str, target: Target, destination: Destination) -> None:
    assert database(target, b"{db0}") == expected()
    third = target.execute("MGET", "{db3}string", "{db3}{tag}key", "{db3}SET")
    assert list(third) == [b"three", b"tagged", b"set"]
    assert target.libraries == (() if name == "redis-6.2" else (LIBRARY,))
    assert destination.keys == target.execute("DBSIZE")
    assert target.execute("HGET", "{db5}persisted", "a") == b"1"
    if name not in LEFT:
        return
    starts = sorted([*LEFT[name], "1 key in database 20: eraft has 16 databases"])
    for line, start in zip(sorted(destination.left.lines()), starts, strict=True):
        assert line.startswith(start)
    assert target.execute("EXISTS", "{db5}packed", "{db5}table") == 2
    assert target.execute("XLEN", "{db5}produced") == (PRODUCERS in starts)
    claimed = target.execute("XCLAIM", "{db5}released", "g", "next", 10**12, "1-1", "JUSTID")
    assert len(claimed) == (name == "redis-8.8")


@pytest.mark.parametrize("name", LEFT)
def test_a_dump_is_imported_and_the_rest_is_named(name: str) -> None:
    target = Target()
    check(name, target, load(DUMPS / f"{name}.rdb", target))


@pytest.mark.parametrize("name", ["redis-7.4", "redis-8.8", "valkey-9.1"])
def test_fields_that_expire_are_imported_once_the_upgrade_is_finished(name: str) -> None:
    target = Target()
    assert any(
        it.startswith(FIELDS) for it in load(DUMPS / f"{name}.rdb", target, False).left.lines()
    )
    assert not target.execute("EXISTS", "{db5}packed", "{db5}table")
    load(DUMPS / f"{name}.rdb", target)
    for key in ("{db5}packed", "{db5}table"):
        fields = target.execute("HKEYS", key)
        times = target.execute("HTTL", key, "FIELDS", len(fields), *fields)
        assert min(times) == -1 < max(times)


def test_a_running_server_is_imported_and_the_rest_is_named(server: Connection) -> None:
    class OnTime(Target):
        def send_piece(self, piece):
            self.wall_ms = int(server.execute(b"TIME")[0]) * 1000
            return super().send_piece(piece)

    make_dumps.fill(server)
    target: Any = OnTime()
    destination = Destination(target, STANDALONE)
    redis_import.copy(source.parse(f"redis://127.0.0.1:{server.port}"), destination)
    check(make_dumps.name_of(server), target, destination)


def test_large_values_of_a_server_do_not_end_the_import(server: Connection) -> None:
    server.execute(b"MSET", b"large", bytes(VALUE_BYTES + 1), b"fits", bytes(VALUE_BYTES))
    server.execute(b"RPUSH", b"list", b"a", bytes(VALUE_BYTES + 1))
    target: Any = Target()
    destination = Destination(target, STANDALONE)
    redis_import.copy(source.parse(f"redis://127.0.0.1:{server.port}"), destination)
    assert sorted(target.execute("KEYS", "*")) == [b"{db0}fits", b"{db0}large"]
    assert target.execute("GET", "{db0}large") == bytes(VALUE_BYTES + 1)
    assert destination.left.lines()[0].startswith("1 key with a name, value or element beyond")


def test_a_server_s_expiry_times_stay_as_they_are(server: Connection) -> None:
    if make_dumps.name_of(server) == "redis-6.2":
        pytest.skip("it has no PEXPIRETIME")
    times_ms = {b"near": times.now_ms() + 1_000_123, b"never": 2**63 - 1}
    for name, time_ms in times_ms.items():
        server.execute(b"SET", name, b"v", b"PXAT", b"%d" % time_ms)
        server.pipeline(
            [(b"RPUSH", name + b"s", b"v"), (b"PEXPIREAT", name + b"s", b"%d" % time_ms)]
        )
    for ahead_ms in (0, 3_600_000):
        target: Any = Target()
        url = source.parse(f"redis://127.0.0.1:{server.port}")
        redis_import.copy(url, Destination(target, "cluster"), ahead_ms)
        for name, time_ms in times_ms.items():
            wanted = pytest.approx(min(time_ms + ahead_ms, 2**63 - 1), abs=ahead_ms and 500)
            assert [target.execute("PEXPIRETIME", it) for it in (name, name + b"s")] == [wanted] * 2


@pytest.mark.ci
def test_the_report_lists_each_key_that_stays_behind(server: Connection, tmp_path) -> None:
    server.execute(b"RPUSH", b"huge\n\xff", b"a", bytes(limits.ADMIN_REPLY_BYTES + 1))
    server.execute(b"XGROUP", b"CREATE", "größe".encode(), b"g" * 241, b"$", b"MKSTREAM")
    server.execute(b"SET", b"fits", b"v")
    target: Any = Target()
    destination = Destination(target, STANDALONE)
    with closing(ReportFile(str(tmp_path / "left"))) as destination.left.file:
        redis_import.copy(source.parse(f"redis://127.0.0.1:{server.port}"), destination)
    assert list(target.execute("KEYS", "*")) == [b"{db0}fits"]
    rows = sorted(it.split("\t")[:2] for it in (tmp_path / "left").read_text().splitlines())
    assert rows == [["0", '"größe"'], ["0", '"huge\\x0a\\xff"']]


def test_a_string_that_ends_with_a_whole_part_keeps_its_zeros(server: Connection) -> None:
    value = b"x".ljust(redis_collections._STRING_PIECES * limits.STRING_PIECE_BYTES, b"\0")
    server.execute(b"SET", b"bitmap", value)
    target: Any = Target()
    destination = Destination(target, STANDALONE)
    redis_import.copy(source.parse(f"redis://127.0.0.1:{server.port}"), destination)
    assert target.execute("STRLEN", "{db0}bitmap") == len(value)


def test_a_dump_brings_all_times_and_counts_of_streams(server: Connection, tmp_path) -> None:
    if make_dumps.name_of(server) != "redis-7.0":
        pytest.skip("its XINFO has other fields")
    make_dumps.fill(server)
    server.execute(b"SAVE")
    load(tmp_path / "dump.rdb", target := Target())
    for key in expected():
        assert contents(target.execute, b"{db0}" + key) == contents(server.execute, key)


def test_a_server_loads_the_export_of_several_databases(server: Connection) -> None:
    if make_dumps.name_of(server) == "redis-6.2":
        pytest.skip("it takes neither streams nor functions")
    load(DUMPS / "redis-8.8.rdb", target := Target(), is_upgraded=False)  # 7.0 has no HEXPIRE
    exporter = Exporter(STANDALONE)
    data = exporter.translate(copy_of(target)) + exporter.finish() + library_command(LIBRARY)
    replies = server.pipeline([*row_commands.split(data * 2)])
    assert [it for it in replies if isinstance(it, ErrorReply)] == []
    assert database(server) == expected()
    assert server.execute(b"FCALL", b"seven", b"0") == 7
    for number in (b"3", b"5"):
        server.execute(b"SELECT", number)
        assert database(server) == database(target, b"{db%b}" % number)


def test_an_exported_hash_keeps_a_time_that_only_an_early_piece_has(tmp_path) -> None:
    exported, imported, path = Target(), Target(), tmp_path / "dump.rdb"
    exported.execute("HSET", "{db0}h", *range(1000))
    exported.execute("HPEXPIREAT", "{db0}h", 2**45, "FIELDS", 1, 0)
    with path.open("wb") as file, closing(RdbWriter(file, STANDALONE, DIALECTS["8"])) as writer:
        writer.add(copy_of(exported))
        writer.finish(())
    load(path, imported)
    assert list(imported.execute("HPEXPIRETIME", "{db0}h", "FIELDS", 2, 0, 998)) == [2**45, -1]
