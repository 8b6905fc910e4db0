"""Files that are damaged, foreign or large, and the databases that their keys go to."""

import gzip
import tracemalloc
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from eraft import limits
from eraft.databases import CLUSTER, STANDALONE
from eraft.errors import ConfigError
from eraft.shardkv.rdb.dump_format import encode, encode_length
from eraft.tools.backup.command_reader import BEGIN_MARK, END_MARK, Damaged
from eraft.tools.cluster_client import admin
from eraft.tools.importer import append_only, file_import
from eraft.tools.importer.destination import Destination
from tests.shardkv.types.payloads import packed
from tests.tools.backup.target import VALUE_BYTES, Target
from tests.tools.importer.rdb_files import rdb, string

SOUND = rdb(string(b"a"), b"\xfe\3", string(b"b"), b"\xfe\x14", string(b"c"))


def export(*lines: str) -> bytes:
    return b"".join((BEGIN_MARK, *(admin.encode(*it.split()) for it in lines), END_MARK))


class Importing:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.target: Any = Target()

    def load(self, data: bytes, mode: str = CLUSTER, *databases: int) -> str:
        """Import a file; return what stays behind."""
        self.path.write_bytes(data)
        cluster: Any = SimpleNamespace(
            destination=lambda: Destination(self.target, mode, *databases),
            check_fit=lambda _load: None,
            make_room=lambda *_: None,
            existing=None,
        )
        destination, _ = file_import.load(str(self.path), cluster)
        return "\n".join(destination.left.lines())

    def keys(self) -> str:
        return b" ".join(sorted(self.target.execute("KEYS", "*"))).decode()


@pytest.fixture
def importing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Importing:
    monkeypatch.setattr("eraft.tools.importer.destination.IMPORT_BATCH_BYTES", 1)
    monkeypatch.setattr(limits, "COPY_CHUNK_BYTES", 1000)
    monkeypatch.setattr(limits, "RDB_WINDOW_BYTES", 1000)
    return Importing(tmp_path / "f")


def test_a_dump_that_is_cut_or_changed_anywhere_has_no_effect(importing: Importing) -> None:
    for at in range(len(SOUND)):
        changed = SOUND[:at] + bytes((SOUND[at] ^ 1,)) + SOUND[at + 1 :]
        for data in (SOUND[:at], changed):
            with pytest.raises(Damaged, match="; 0 keys were loaded"):
                importing.load(data)
    assert not importing.keys()


@pytest.mark.parametrize(
    ("data", "complaint"),
    [
        (SOUND[:-12] + bytes(12), "truncated or damaged: copy it again"),
        (SOUND * 2 + b"\n", "truncated or damaged"),
        (b"REDIS_URL=redis://localhost\n", "this is neither an RDB file"),
        (b"REDIS0003\xff", "from a Redis older than 2.6"),
        (gzip.compress(SOUND, mtime=0), "zcat FILE"),
        (rdb(string(b"a"), b"\x63"), "byte 15: .* records of type 99: load it into a redis-server"),
        (rdb(string(b"a"), b"\x18", header=b"VALKEY080"), "records of type 24"),
        (rdb(string(b"a"), b"\x10\1h\3bad"), 'the key "h" cannot be read'),
        (rdb(string(b"a"), b"\0\1b" + encode_length(2**60)), "a string is truncated"),
        (rdb(string(b"a"), b"\xff"), "data after the last record"),
        (rdb(b"\xfa\x08aof-base\xc0\1", string(b"a")), "only a part of an append-only file"),
        (export("SELECT x", "SET a b"), "does not write this SELECT"),
        (export("FUNCTION FLUSH"), "does not write this FUNCTION"),
    ],
    ids=lambda it: it if isinstance(it, str) else "",
)
def test_a_file_that_cannot_be_read_has_no_effect(importing, data, complaint) -> None:
    with pytest.raises(Damaged, match=complaint):
        importing.load(data)
    assert not importing.keys()


def test_the_parts_of_an_append_only_file_are_in_the_order_of_their_numbers(tmp_path) -> None:
    parts = {"base": "seq 11 type b", "ninth": "seq 9 type i", "tenth": "seq 10 type i"}
    for name in parts:
        (tmp_path / name).write_text(name)
    manifest = tmp_path / "appendonly.aof.manifest"
    manifest.write_text("".join(f"file {name} {it}\n" for name, it in parts.items()))
    with ExitStack() as stack:
        assert [it.file.read().decode() for it in append_only.open_parts(manifest, stack)] == [
            *parts
        ]


def test_a_dump_without_a_checksum_is_loaded_with_a_warning(importing, capsys) -> None:
    importing.load(SOUND[:-8] + bytes(8))
    assert importing.keys() == "a"
    assert "has no checksum" in capsys.readouterr().err


def test_an_expiry_time_counts_for_one_key(importing: Importing) -> None:
    in_seconds = b"\xfd" + (2**31 - 1).to_bytes(4, "little")
    importing.load(rdb(b"\xfc" + bytes(8), string(b"a"), string(b"b"), in_seconds, string(b"c")))
    assert [importing.target.execute("EXPIRETIME", it) for it in "abc"] == [-2, -1, 2**31 - 1]


def test_keys_beyond_the_limits_leave_no_part(importing: Importing) -> None:
    large, long = bytes(VALUE_BYTES + 1), bytes(limits.KEY_SIZE_BYTES)
    in_pieces = b"\1\1l\x0a" + encode(bytes(500)) * 9 + encode(large)
    others = string(long), b"\1" + encode(long) + b"\1\1a", b"\x14\1p" + packed(large)
    data = rdb(string(b"s", large), in_pieces, *others, string(b"fits", large[1:]))
    assert importing.load(data, STANDALONE).startswith("4 keys with a name, value or element")
    assert sorted(importing.keys().split()) == ["{db0}fits", "{db0}s"]
    assert importing.target.execute("GET", "{db0}s") == large, "it came in pieces"


def test_an_export_goes_on_behind_a_value_beyond_the_limits(importing: Importing) -> None:
    large, many = "x" * (VALUE_BYTES + 1), "RPUSH l" + " element" * 200
    commands = ["DEL l", many, many, f"RPUSH l {large}", many, f"SET s {large}", "SET t v"]
    assert 'such as "l" in database 0' in importing.load(export(*commands))
    assert importing.keys() == "s t"
    assert importing.target.execute("STRLEN", "s") == len(large)


def test_the_state_of_a_module_is_named(importing: Importing) -> None:
    state = b"\xf7" + encode_length(0xBDE72DA2BB1EB400) + b"\2\2\3four\4eight...\5\1x\0"
    assert "the state of the module vectorset" in importing.load(rdb(state, string(b"a")))
    assert importing.keys() == "a"


def test_memory_does_not_grow_with_a_collection(importing: Importing) -> None:
    class Counting(Target):
        pieces = 0

        def send_piece(self, piece):
            self.pieces += 1
            return self.pieces

    importing.target = Counting()
    data = rdb(b"\2\1k", encode_length(200), encode(bytes(2000)) * 200)
    tracemalloc.start()
    try:
        importing.load(data)
        assert tracemalloc.get_traced_memory()[1] < len(data) / 4
    finally:
        tracemalloc.stop()
    assert importing.target.pieces == 200


@pytest.mark.parametrize(
    "data",
    [SOUND, export("DEL a", "SADD a x", "SELECT 3", "DEL b", "SADD b x", "SELECT 20", "SET c v")],
    ids=["dump", "export"],
)
@pytest.mark.parametrize(
    ("choice", "keys", "left"),
    [
        ((STANDALONE,), "{db0}a {db3}b", "--database 20 --into N"),
        ((STANDALONE, 3), "{db3}b", ""),
        ((STANDALONE, 20, 0), "{db0}c", ""),
        ((CLUSTER,), "a", "1 key in database 3: cluster mode has one database"),
        ((CLUSTER, 0), "a", ""),
        ((CLUSTER, 20), "c", ""),
    ],
)
def test_databases_are_mapped_to_those_of_the_mode(importing, data, choice, keys, left) -> None:
    report = importing.load(data, *choice)
    assert left in report if left else not report
    assert importing.keys() == keys


@pytest.mark.parametrize(
    "choice", [(STANDALONE, 16), (STANDALONE, 0, 16), (STANDALONE, None, 1), (CLUSTER, 0, 1)]
)
def test_a_database_that_the_cluster_lacks_is_refused(importing, choice) -> None:
    with pytest.raises(ConfigError, match="--into"):
        importing.load(SOUND, *choice)
