"""Imports into a cluster that has keys or functions, or whose clients write meanwhile."""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from eraft import limits
from eraft.cli.main import main
from eraft.tools.backup.command_reader import BEGIN_MARK, END_MARK
from eraft.tools.cluster_client import admin
from eraft.tools.importer import destination
from eraft.tools.importer.new_keys import NewKeys
from eraft.tools.importer.occupancy import MARKER
from tests.cli.local import ERAFT
from tests.cluster.importing.moving import Moving
from tests.cluster.migration import call, contents
from tests.tools.importer.servers import needs_redis, redis_cluster, run

pytestmark = [pytest.mark.slow, needs_redis]

JOBS = [b"job %d" % it for it in range(50)]
LIBRARY = "#!lua name=lib\nredis.register_function('which', function() return '%s' end)"
SOURCES = pytest.mark.parametrize("kind", ["server", "dump", "export"])


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "COPY_CHUNK_BYTES", 500)
    monkeypatch.setattr(destination, "IMPORT_BATCH_BYTES", 1)


def export(path: Path, *commands: tuple[object, ...]) -> Path:
    path.write_bytes(BEGIN_MARK + b"".join(admin.encode(*it) for it in commands) + END_MARK)
    return path


@pytest.fixture
def given(kind: str, redis: str, tmp_path: Path) -> object:
    """A source with the strings a and b, a list of several pieces, and a small set."""
    writes = [("RPUSH", "jobs", it) for it in JOBS]
    if kind == "export":
        strings = ("SET", "a", "1"), ("SET", "b", "2")
        small = ("DEL", "set"), ("SADD", "set", "x")
        return export(tmp_path / "e", *strings, ("DEL", "jobs"), *writes, *small)
    for write in (*writes, ("SADD", "set", "x"), ("SAVE",)):
        call(redis, *write)
    return f"redis://{redis}" if kind == "server" else tmp_path / "redis" / "dump.rdb"


def keys(moving: Moving, database: int = 0) -> str:
    return b" ".join(sorted(call(moving.front, "KEYS", "*", database=database))).decode()


def before_pieces(monkeypatch: pytest.MonkeyPatch, act: Callable[[], object]) -> None:
    """Act once, when a collection has arrived in part."""
    send_piece = NewKeys.send_piece

    def send(self: NewKeys, piece) -> int:
        if not piece.begins_key:
            monkeypatch.setattr(NewKeys, "send_piece", send_piece)
            act()
        return send_piece(self, piece)

    monkeypatch.setattr(NewKeys, "send_piece", send)


def interrupt() -> None:
    raise KeyboardInterrupt


@SOURCES
def test_a_database_that_has_keys_is_refused_or_replaced_and_no_other(moving, given) -> None:
    call(moving.front, "RPUSH", "live", "job")
    call(moving.front, "RPUSH", "other", "job", database=5)
    status, said = moving.run(given)
    assert (status, "database 0 of the cluster has keys" in said, keys(moving)) == (1, True, "live")
    assert moving.run(given, "--replace")[0] == 0
    assert (keys(moving), keys(moving, 5)) == ("a b jobs set", "other")
    assert moving.run(given, "--database", 0, "--into", 5)[0] == 1
    assert moving.run(given, "--database", 0, "--into", 6)[0] == 0
    assert contents(moving.front, 6) == contents(moving.front, 0)


def test_more_keys_are_replaced_than_are_deleted_at_once(moving, monkeypatch) -> None:
    monkeypatch.setattr("eraft.tools.importer.occupancy._DELETED_AT_ONCE", 2)
    call(moving.front, "MSET", "x", 1, "y", 2, "z", 3)
    file = export(moving.directory / "e", ("SET", "a", "1"))
    assert (moving.run(file, "--replace")[0], keys(moving)) == (0, "a")


@SOURCES
def test_a_merge_changes_no_key_and_names_those_that_differ(moving, given) -> None:
    for line in ("SET a 1", "RPUSH b live", "RPUSH jobs live", "SADD set live"):
        call(moving.front, *line.split())
    before = contents(moving.front, 0)
    status, said = moving.run(given, "--merge")
    assert (status, "1 key was" in said, contents(moving.front, 0)) == (1, True, before), said
    assert moving.left_out() == ['0 "b"', '0 "jobs"', '0 "set"']
    call(moving.front, "DEL", "b", "jobs", "set")
    for _ in range(2):
        status, said = moving.run(given, "--merge")
        assert (status, "4 keys were" in said, keys(moving)) == (0, True, "a b jobs set"), said
    assert call(moving.front, "LRANGE", "jobs", 0, -1) == JOBS


def test_a_merge_finds_equal_values_of_each_type_equal(moving, redis) -> None:
    lines = ("HSET h f v", "ZADD z 0.1 m", "XADD x 1 f v", "XGROUP CREATE x g 0", "PFADD p 1")
    for line in (*lines, "XREADGROUP GROUP g c STREAMS x >", "SETBIT large 140000000 1"):
        call(redis, *line.split())
    assert [moving.run(f"redis://{redis}", "--merge")[0] for _ in range(2)] == [0, 0]
    for line in ("HSET h f w", "ZADD z 0.2 m", "XACK x g 1", "SETBIT large 7 1"):
        call(moving.front, *line.split())
    assert moving.run(f"redis://{redis}", "--merge")[0] == 1
    assert moving.left_out() == ['0 "h"', '0 "large"', '0 "x"', '0 "z"']


@pytest.mark.parametrize("kind", ["dump"])
def test_a_job_that_is_pushed_during_the_import_stays(moving, given, monkeypatch) -> None:
    lengths = []
    before_pieces(monkeypatch, lambda: lengths.append(call(moving.front, "RPUSH", "jobs", "live")))
    assert (moving.run(given)[0], moving.left_out(), lengths) == (1, ['0 "jobs"'], [1])
    assert (call(moving.front, "LRANGE", "jobs", 0, -1), keys(moving)) == (
        [b"live"],
        "a b jobs set",
    )


@pytest.mark.parametrize("flags", [(), ("--replace",)])
@pytest.mark.parametrize("kind", ["server", "dump", "export"])
def test_an_interrupted_import_goes_on_and_keeps_what_clients_have_written(
    moving, given, monkeypatch, flags
) -> None:
    with monkeypatch.context() as patch:
        # The import dies just before its end, and cleans nothing up.
        patch.setattr("eraft.tools.importer.occupancy.Occupancy.unmark", lambda *_: interrupt())
        assert moving.run(given, *flags)[0] != 0
    call(moving.front, "DEL", "jobs", "b")
    call(moving.front, "RPUSH", "live", "job")
    other = export(moving.directory / "other", ("SET", "k", "v"))
    assert moving.run(other)[0] == 1
    status, said = moving.run(given, *flags)
    assert (status, keys(moving)) == (0, "a b jobs live set"), said
    assert call(moving.front, "LRANGE", "jobs", 0, -1) == JOBS
    assert moving.run(given)[0] == 1, "it has finished"


@pytest.mark.parametrize("kind", ["export"])
def test_the_part_that_a_killed_import_has_left_goes_with_the_next_run(moving, given, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("eraft.tools.importer.target._discard_staged", lambda *_: "")
        before_pieces(patch, interrupt)
        assert moving.run(given)[0] != 0
    assert ("__eraft_staging__" in keys(moving), "jobs" in keys(moving)) == (True, False)
    assert (moving.run(given)[0], keys(moving)) == (0, "a b jobs set")


def test_an_import_that_is_killed_within_its_first_key_goes_on(moving, monkeypatch) -> None:
    writes = [("RPUSH", "jobs", it) for it in JOBS]
    file = export(moving.directory / "e", ("DEL", "jobs"), *writes)
    with monkeypatch.context() as patch:
        patch.setattr("eraft.tools.importer.target._discard_staged", lambda *_: "")
        before_pieces(patch, interrupt)
        assert moving.run(file)[0] != 0
    status, said = moving.run(export(moving.directory / "other", ("SET", "k", "v")))
    assert (status, "__eraft_staging__" in said) == (1, True), said
    assert (moving.run(file)[0], keys(moving)) == (0, "jobs")


@pytest.mark.parametrize("kind", ["server"])
def test_an_import_is_not_continued_after_a_write_to_its_source(moving, given, redis, monkeypatch):
    before_pieces(monkeypatch, interrupt)
    assert moving.run(given)[0] != 0
    call(redis, "DEL", "a")
    assert moving.run(given)[0] == 1
    assert (moving.run(given, "--replace")[0], keys(moving)) == (0, "b jobs set")


@pytest.mark.parametrize("kind", ["export"])
def test_a_failure_within_a_collection_leaves_the_value_of_the_cluster(moving, given) -> None:
    call(moving.front, "RPUSH", "jobs", "live")
    data = given.read_bytes()
    given.write_bytes(data[: data.index(JOBS[-1])])
    assert (moving.run(given, "--replace")[0], keys(moving)) == (2, "jobs")
    assert (moving.run(given, "--merge")[0], keys(moving)) == (2, "a b jobs")
    assert call(moving.front, "LRANGE", "jobs", 0, -1) == [b"live"]


@pytest.mark.ci
@pytest.mark.parametrize("kind", ["export", "dump"])
def test_a_pipe_deletes_keys_only_if_it_is_told_to_and_is_whole(moving, given) -> None:
    def piped(data: bytes, *flags: str) -> tuple[int, str]:
        words = [*ERAFT, "import", "-", "--dir", moving.cluster.directory, *flags]
        done = subprocess.run(words, input=data, capture_output=True, check=False)
        return done.returncode, keys(moving)

    call(moving.front, "RPUSH", "live", "job")
    data = given.read_bytes()
    assert piped(data) == (1, "live")
    assert piped(data[:-20], "--replace") == (2, "live")
    assert piped(data, "--merge") == (0, "a b jobs live set")
    assert piped(data, "--replace") == (0, "a b jobs set")


def test_an_append_only_file_empties_databases_only_if_it_is_told_to(moving) -> None:
    file = moving.directory / "appendonly.aof"
    file.write_bytes(admin.encode("SELECT", 0) + admin.encode("SET", "a", "1"))
    call(moving.front, "RPUSH", "live", "job")
    results = [(moving.run(file, *it)[0], keys(moving)) for it in ([], ["--merge"], ["--replace"])]
    assert results == [(1, "live"), (2, "live"), (0, "a")]


@pytest.mark.parametrize("kind", ["append-only file", "followed server"])
def test_a_replay_replaces_no_database_in_which_the_source_has_no_keys(moving, redis, kind) -> None:
    file = moving.directory / "appendonly.aof"
    file.write_bytes(admin.encode("SELECT", 0) + admin.encode("SET", "a", "1"))
    words = (
        (file,) if kind == "append-only file" else (f"redis://{redis}", "--follow", "--cut-over")
    )
    call(moving.front, "RPUSH", "live", "job")
    call(moving.front, "RPUSH", "other", "job", database=5)
    status, said = moving.run(*words, "--replace")
    assert (status, "database 5 of the cluster has keys" in said) == (1, True), said
    assert (keys(moving), keys(moving, 5)) == ("live", "other")
    assert moving.run(*words, "--replace", "--database", 0)[0] == 0
    assert (keys(moving)[0], keys(moving, 5)) == ("a", "other")


def test_a_replay_replaces_no_database_for_writes_without_keys(moving) -> None:
    file = moving.directory / "appendonly.aof"
    keyless = ("MULTI",), ("FLUSHDB",), ("FUNCTION", "FLUSH"), ("EXEC",), ("FLUSHALL",)
    writes = ("SELECT", 5), *keyless, ("SELECT", 0), ("SET", "a", "1")
    file.write_bytes(b"".join(admin.encode(*it) for it in writes))
    call(moving.front, "RPUSH", "other", "job", database=5)
    assert (moving.run(file, "--replace")[0], keys(moving, 5)) == (1, "other")


def test_the_marker_of_an_unfinished_import_in_the_source_is_no_conflict(moving) -> None:
    file = export(moving.directory / "e", ("SET", "a", "1"), ("SET", MARKER, "another"))
    assert (moving.run(file)[0], keys(moving)) == (0, "a")


@pytest.mark.parametrize("is_replayed", [False, True])
def test_a_library_of_the_cluster_is_replaced_only_with_the_flag(moving, is_replayed) -> None:
    load = ("FUNCTION", "LOAD", "REPLACE", LIBRARY % "source")
    file = export(moving.directory / "f", load)
    if is_replayed:
        removals = ("FUNCTION", "DELETE", "lib"), ("FUNCTION", "FLUSH")
        file.write_bytes(b"".join(admin.encode(*it) for it in (*removals, load)))
    call(moving.front, "FUNCTION", "LOAD", LIBRARY % "cluster")
    status, said = moving.run(file)
    assert (status, "other code under that name" in said) == (1, True), said
    assert call(moving.front, "FCALL", "which", 0) == b"cluster"
    assert [moving.run(file, *it)[0] for it in (["--replace"], [])] == [0, 0]
    assert call(moving.front, "FCALL", "which", 0) == b"source"


@pytest.mark.ci
def test_the_files_of_all_masters_are_merged_in_cluster_mode(cluster, tmp_path) -> None:
    with redis_cluster(tmp_path) as masters:
        for master, key in zip(masters, "ba", strict=True):
            run(master, f"RPUSH {{{key}}}list {' '.join(['job'] * 100)}", "SAVE")
    first, second = (
        ["import", str(tmp_path / it / "dump.rdb"), "--dir", str(cluster.directory)]
        for it in ("master0", "master1")
    )
    with cluster.client() as client:
        client.flushall()
        assert [main([*first, "--merge"]), main(second), main([*second, "--merge"])] == [0, 1, 0]
        assert sorted(client.keys(target_nodes="primaries")) == ["a", "b", "{a}list", "{b}list"]
        assert main([*second, "--replace", "--allow-partial"]) == 0
        assert sorted(client.keys(target_nodes="primaries")) == ["a", "{a}list"]
        client.flushall()


def test_an_export_overwrites_only_an_earlier_export(moving, redis, capsys) -> None:
    call(redis, "SAVE")
    dump = moving.directory / "redis" / "dump.rdb"
    saved = dump.read_bytes()
    words = ["export", str(dump), "--dir", str(moving.cluster.directory)]
    assert (main([*words, "--rdb"]), dump.read_bytes()) == (2, saved)
    assert "is not an export of eraft" in capsys.readouterr().err
    flags = (["--rdb", "--replace"], ["--rdb"], [], [])
    assert [main([*words, *it]) for it in flags] == [0] * len(flags)
