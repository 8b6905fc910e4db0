"""Files of Redis that are stale, only a part, copied or renamed."""

import os
import shutil
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from eraft._impl import hashing
from eraft.errors import ConfigError
from eraft.tools.cluster_client import admin
from eraft.tools.dev import redis_data
from eraft.tools.dev.directives import Directive, Report
from eraft.tools.dev.redis_settings import RedisSettings
from eraft.tools.importer import file_import, redis_files
from eraft.tools.importer.destination import Destination
from eraft.tools.importer.occupancy import Existing
from eraft.tools.importer.redis_files import Kind
from eraft.tools.importer.soundness import files
from eraft.tools.importer.soundness.flaws import Waiver
from tests.cluster.migration import SERVERS
from tests.shardkv.commands.redis_server import redis_server
from tests.tools.backup.target import Target
from tests.tools.importer.make_dumps import DUMPS
from tests.tools.importer.rdb_files import rdb, string
from tests.tools.importer.servers import run

NOW, HOUR, DAY = 1_800_000_000, 3600, 86400
SAVED = NOW - HOUR
BASE = b"\xfa\x08aof-base\xc0\1"
WRITES = admin.encode("SELECT", 0) + admin.encode("SET", "b", 1)
MANIFEST = b"file a.aof.1.base.rdb seq 1 type b\nfile a.aof.1.incr.aof seq 1 type i\n"
LOG, DUMP = "appendonlydir/a.aof.manifest", "dump.rdb"


@pytest.fixture(autouse=True)
def fixed_clock(monkeypatch) -> None:
    clock = SimpleNamespace(time=lambda: NOW, strftime=time.strftime, gmtime=time.gmtime)
    monkeypatch.setattr(files, "time", clock)


def snapshot(time_s: int, *fields: bytes) -> bytes:
    return rdb(b"\xfa\5ctime\xc2" + time_s.to_bytes(4, "little"), *fields, string(b"a"))


def write(path: Path, data: bytes, changed_s: float = NOW) -> Path:
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(data)
    os.utime(path, (changed_s, changed_s))
    return path


def leave_files(home: Path, rewritten_s: int, written_s: int | None, how: str) -> None:
    """Make the directory of a Redis that has saved at SAVED."""
    increment = b"" if written_s is None else WRITES
    increment = b"#TS:%d\r\n%b" % (written_s, increment) if "noted" in how else increment
    for name, data, changed_s in (
        (DUMP, snapshot(SAVED), SAVED + 0.5),
        (LOG, MANIFEST, rewritten_s),
        ("appendonlydir/a.aof.1.base.rdb", snapshot(rewritten_s, BASE), rewritten_s),
        ("appendonlydir/a.aof.1.incr.aof", increment, written_s or rewritten_s),
    ):
        write(home / name, data, NOW if "copied" in how else 0 if "reset" in how else changed_s)


def verdict(path: Path) -> str:
    with path.open("rb") as file:
        kind = redis_files.kind_of(file)
        assert kind is not None
        found = [it for it in files.flaws_of(str(path), kind, file) if "was saved" in it.what]
    return "ok" if not found else "refused" if found[0].waiver is Waiver.STALE else "warned"


def chosen(home: Path) -> str:
    try:
        return str(files.choose(home).relative_to(home))
    except ConfigError as error:
        return "either" if "either may be newer" in str(error) else str(error)


OLD, OLDER = SAVED - 90 * DAY, SAVED - 100 * DAY


@pytest.mark.parametrize(
    ("rewritten_s", "written_s", "how", "of_directory", "of_log", "of_dump"),
    [
        # The append-only file was switched off long ago.
        (OLDER, OLD, "in place", DUMP, "refused", "ok"),
        (OLDER, OLD, "copied", "either", "warned", "refused"),
        (OLDER, OLD, "copied, noted", DUMP, "refused", "ok"),
        (OLDER, None, "copied", DUMP, "refused", "ok"),
        # It has writes after the dump.
        (OLDER, SAVED + 60, "in place", LOG, "ok", "refused"),
        (OLDER, SAVED + 60, "copied, noted", LOG, "ok", "refused"),
        (OLDER, SAVED + 60, "reset", "either", "warned", "refused"),
        (SAVED + 1, SAVED + 60, "copied", LOG, "ok", "refused"),
        (SAVED + 1, SAVED + 60, "reset", LOG, "ok", "refused"),
        (SAVED, SAVED + 300, "in place", LOG, "ok", "refused"),
        # Redis has saved as it shut down, a minute after the last write.
        (OLDER, SAVED - 60, "in place", DUMP, "warned", "ok"),
    ],
)
def test_the_older_of_two_files_is_not_taken_for_the_current_one(
    tmp_path, rewritten_s, written_s, how, of_directory, of_log, of_dump
) -> None:
    leave_files(tmp_path, rewritten_s, written_s, how)
    found = chosen(tmp_path), verdict(tmp_path / LOG), verdict(tmp_path / DUMP)
    assert found == (of_directory, of_log, of_dump)


@pytest.mark.parametrize(("changed_s", "wanted"), [(OLD, "refused"), (SAVED + 60, "warned")])
def test_the_single_file_of_redis_6_is_compared_too(tmp_path, changed_s, wanted) -> None:
    write(tmp_path / "any name", snapshot(SAVED), SAVED + 0.5)
    log = write(
        tmp_path / "log", snapshot(OLDER, b"\xfa\x0caof-preamble\xc0\1") + WRITES, changed_s
    )
    assert verdict(log) == wanted


def test_an_old_single_file_that_is_copied_with_a_fresh_dump_is_not_chosen(tmp_path) -> None:
    write(tmp_path / DUMP, snapshot(SAVED), SAVED + 30)
    write(tmp_path / "log", snapshot(OLDER, b"\xfa\x0caof-preamble\xc0\1") + WRITES, SAVED + 31)
    assert chosen(tmp_path) == "either"


def test_only_the_usual_dump_is_chosen_over_an_append_only_file(tmp_path) -> None:
    leave_files(tmp_path, OLDER, OLD, "in place")
    (tmp_path / DUMP).rename(tmp_path / "cache.rdb")
    assert chosen(tmp_path) == f"name one of these: {tmp_path / LOG}, {tmp_path / 'cache.rdb'}"


def test_a_text_that_begins_with_the_word_is_no_dump(tmp_path) -> None:
    leave_files(tmp_path, OLDER, SAVED + 60, "in place")
    write(tmp_path / "redis.env", b"REDIS_URL=redis://localhost:6379/0\n")
    assert (chosen(tmp_path), verdict(tmp_path / LOG)) == (LOG, "ok")


@pytest.mark.parametrize(
    ("name", "data", "complaint"),
    [
        ("a.aof.1.base.rdb", b"", "is empty"),
        ("a.aof.2.incr.aof", WRITES, "does not list"),
        ("a.aof.manifest", MANIFEST.splitlines()[0], "does not list"),
        ("a.aof.2.incr.aof", b"", ""),  # Redis has crashed before it could list this
        ("b.aof.2.incr.aof", WRITES, ""),
    ],
    ids=["no base", "later part", "short manifest", "empty part", "part of another"],
)
def test_a_manifest_must_cover_all_writes(tmp_path, name, data, complaint) -> None:
    leave_files(tmp_path, OLDER, SAVED + 60, "in place")
    write(tmp_path / "appendonlydir" / name, data)
    with (tmp_path / LOG).open("rb") as file:
        found = files.flaws_of(str(tmp_path / LOG), Kind.MANIFEST, file)
        partial = [complaint in it.what for it in found if it.waiver is Waiver.PARTIAL]
    assert partial == [True] * bool(complaint)


@pytest.mark.parametrize(
    ("written_s", "how", "complaint"),
    [(SAVED + 60, "in place", "has the newest"), (OLD, "copied", "may have the newest")],
)
def test_a_node_starts_from_no_dump_that_may_be_stale(tmp_path, written_s, how, complaint) -> None:
    settings = RedisSettings([Directive("appendfilename", (b"a.aof",))], Report())
    leave_files(tmp_path, OLDER, written_s, how)
    with pytest.raises(ConfigError, match=complaint):
        redis_data.find(str(tmp_path), settings)
    leave_files(tmp_path, OLDER, OLD, "in place")
    assert redis_data.find(str(tmp_path), settings) == tmp_path / DUMP


def test_an_append_only_file_with_other_names_is_found(tmp_path) -> None:
    leave_files(tmp_path, OLDER, SAVED + 60, "in place")
    (tmp_path / LOG).rename(tmp_path / "appendonlydir/jobs.manifest")
    (tmp_path / "appendonlydir").rename(tmp_path / "aof")
    assert chosen(tmp_path) == "aof/jobs.manifest"


def load(path: Path, *waivers: Waiver, existing: Existing | None = None) -> Destination:
    target: Any = Target()
    cluster: Any = SimpleNamespace(
        destination=lambda: Destination(target, "cluster"),
        check_fit=lambda _load: None,
        make_room=lambda *_: None,
        existing=existing,
    )
    return file_import.load(str(path), cluster, waivers)[0]


def loaded(path: Path, *waivers: Waiver) -> int:
    return load(path, *waivers).keys


def test_a_stale_file_is_refused_until_the_flag_is_given(tmp_path, capsys) -> None:
    leave_files(tmp_path, OLDER, SAVED + 60, "in place")
    with pytest.raises(ConfigError, match="add --allow-stale; 0 keys were loaded"):
        loaded(tmp_path / DUMP, Waiver.PARTIAL)
    assert loaded(tmp_path / DUMP, Waiver.STALE) == 1
    assert "a.aof.manifest was last written" in capsys.readouterr().err
    leave_files(tmp_path, OLDER, OLD, "in place")
    with pytest.raises(ConfigError, match=r"dump\.rdb was saved"):
        loaded(tmp_path / "appendonlydir")
    assert loaded(tmp_path) == 1
    assert "loading the dump" in capsys.readouterr().err


def test_an_old_dump_gets_a_warning_whenever_it_was_copied(tmp_path, capsys) -> None:
    for time_s in (SAVED, OLD):
        assert loaded(write(tmp_path / DUMP, snapshot(time_s))) == 1
        assert ("has no write after" in capsys.readouterr().err) == (time_s == OLD)


def test_an_append_only_file_that_cannot_be_read_is_not_passed_over(tmp_path) -> None:
    leave_files(tmp_path, OLDER, SAVED + 60, "in place")
    (tmp_path / LOG).unlink()
    assert chosen(tmp_path) == "either"
    with pytest.raises(ConfigError, match="no manifest of them"):
        loaded(tmp_path / "appendonlydir")
    with pytest.raises(ConfigError, match="add --allow-stale; 0 keys were loaded"):
        loaded(tmp_path / DUMP)


@pytest.mark.parametrize("name", ["dump.rdb", "appendonly.aof", "x.manifest", "Copy of DATA"])
@pytest.mark.parametrize(
    ("data", "kind"),
    [
        (snapshot(SAVED), Kind.DUMP),
        (snapshot(SAVED) + WRITES, Kind.COMMANDS),
        (snapshot(SAVED, BASE) + WRITES, Kind.COMMANDS),
        (WRITES, Kind.COMMANDS),
        (admin.encode("MULTI") + WRITES, Kind.COMMANDS),
        (admin.encode("FUNCTION", "LOAD", "code") + WRITES, Kind.COMMANDS),
        (MANIFEST, Kind.MANIFEST),
        (
            (b"# restored\n" + MANIFEST).decode().replace("\n", "\r\n").encode("utf-8-sig"),
            Kind.MANIFEST,
        ),
    ],
    ids=lambda it: it.name if isinstance(it, Kind) else "",
)
def test_a_file_is_known_by_its_content(tmp_path, name, data, kind) -> None:
    path = write(tmp_path / name, data)
    write(tmp_path / "temp-123.rdb", snapshot(NOW))
    write(tmp_path / "redis.log", b"1:M Ready to accept connections\n")
    assert (redis_files.kind_at(path), files.choose(tmp_path)) == (kind, path)


def test_a_manifest_in_utf_16_is_named_with_the_cause(tmp_path) -> None:
    leave_files(tmp_path, OLDER, SAVED + 60, "in place")
    write(tmp_path / LOG, MANIFEST.decode().encode("utf-16"))
    with pytest.raises(ConfigError, match=r"a\.aof\.manifest .* UTF-16 .* save it as UTF-8"):
        loaded(tmp_path / "appendonlydir")


def test_a_part_is_known_by_its_content_or_its_manifest(tmp_path) -> None:
    assert loaded(write(tmp_path / "a.aof.1.base.rdb", snapshot(SAVED))) == 1
    write(tmp_path / "list", MANIFEST)
    renamed = write(tmp_path / "restored" / DUMP, snapshot(SAVED, BASE))
    for path in (tmp_path / "a.aof.1.base.rdb", renamed):
        with pytest.raises(ConfigError, match=r"(?s)only a part .* add --allow-partial"):
            loaded(path)
        assert loaded(path, Waiver.PARTIAL) == 1


@pytest.mark.slow
@pytest.mark.parametrize("path", sorted(DUMPS.glob("*.rdb")), ids=lambda it: it.stem)
def test_the_time_inside_the_dump_of_each_version_is_found(path, tmp_path) -> None:
    copy = write(tmp_path / DUMP, path.read_bytes(), 2 * NOW)
    write(tmp_path / "log", b"#TS:%d\r\n%b" % (NOW + DAY, WRITES), 2 * NOW)
    assert verdict(copy) == "refused"


@pytest.mark.system
@pytest.mark.parametrize("version", SERVERS)
def test_the_file_of_one_master_is_no_whole_import(tmp_path, version, capsys) -> None:
    keys = [key for n in range(300) if hashing.bucket_of((key := f"queue:{n}").encode()) < 5461]
    (home := tmp_path / "master").mkdir()
    with redis_server(home, program=SERVERS[version]) as redis:
        for name, count in (("few", 1), ("many", len(keys))):
            run(redis, *(f"SET {it} v" for it in keys[:count]), "SAVE")
            (tmp_path / name).mkdir()
            shutil.copy(home / DUMP, tmp_path / name)
    for path, is_known in (("master", True), ("many", True), ("few", version != "7.0")):
        assert bool(load(tmp_path / path).left.lines()) == is_known
        assert not load(tmp_path / path, Waiver.PARTIAL).left.lines()
        assert not load(tmp_path / path, existing=Existing.MERGE).left.lines()
        assert ("one master of a Redis Cluster" in capsys.readouterr().err) == is_known


def test_the_keys_of_a_standalone_redis_get_no_such_warning(tmp_path, capsys) -> None:
    dump = write(tmp_path / DUMP, rdb(*(string(b"queue:%d" % n) for n in range(100))))
    assert not load(dump).left.lines()
    assert not capsys.readouterr().err
