"""A type and a field that only the package of values knows: moves and copies take them along."""

import struct
from collections.abc import Callable, Iterable
from contextlib import nullcontext
from io import BytesIO
from pathlib import Path
from typing import Any, cast

import pytest

from eraft import limits
from eraft._impl import apply, resp
from eraft._impl import row_codec as codec
from eraft.errors import ProtocolError
from eraft.node.moves.move_target import check_rows
from eraft.shardkv.types.row_commands import RESTORE
from eraft.shardkv.types.value_types import FIELDS, TYPES, Command, Field, ValueType
from eraft.storage import rows as layout
from eraft.tools.backup import command_reader, export, group_copies
from eraft.tools.backup import format as backup_format
from eraft.tools.backup.command_reader import Damaged
from eraft.tools.backup.format import Manifest
from eraft.tools.cluster_client import admin
from eraft.tools.terminal.progress_bar import ProgressBar
from eraft.types import BUCKETS
from tests.hot.parsing import command
from tests.shardkv.group import START_MS, Group
from tests.shardkv.mover import FIRST, KEYS, LAST, Mover
from tests.shardkv.replicated import Replicated
from tests.tools.backup.parts import copy_of, part

LATER_MS = START_MS + 60_000
WRONG_TYPE = b"WRONGTYPE Operation against a key holding the wrong kind of value"


class Numbers(ValueType):
    """A list of numbers of 64 bits."""

    number = 7
    name = b"numbers"

    def is_readable(self, value: bytes, paged: bool) -> bool:
        return len(value) % 8 == 0

    def commands(self, key: bytes, value: bytes) -> list[Command]:
        return [[b"RPUSH", key, *(b"%d" % it for (it,) in struct.iter_unpack(">Q", value))]]


class Score(Field):
    """What somebody thinks of a key."""

    flag = 64

    def commands(self, key: bytes, number: int) -> list[Command]:
        return [[b"ZADD", b"scores", b"%d" % number, key]]


@pytest.fixture
def known(monkeypatch: pytest.MonkeyPatch) -> pytest.MonkeyPatch:
    """This program knows the type and the field; `undo` makes it an earlier one."""
    monkeypatch.setitem(TYPES, Numbers.number, Numbers())
    monkeypatch.setitem(FIELDS, Score.flag, Score())
    return monkeypatch


def numbers(*found: int, score: int = 0, expiry_ms: int = 0) -> bytes:
    """The row of a list of numbers."""
    return row(struct.pack(f">{len(found)}Q", *found), Numbers.number, score, expiry_ms)


def row(value: bytes, number: int, score: int = 0, expiry_ms: int = 0) -> bytes:
    fields = score.to_bytes(8, "big") if score else b""
    flags = number | (Score.flag if score else 0)
    return bytes((flags,)) + codec.encode_row(0, expiry_ms, fields + value)[1:]


def put(group: Group | Replicated, *rows: tuple[str, bytes]) -> None:
    replies = group.entry(*([RESTORE, key.encode(), row] for key, row in rows))
    assert replies == [resp.OK] * len(rows)


def rows_of(dump: Iterable[tuple[bytes, bytes]]) -> dict[str, bytes]:
    """The rows of keys as `row` makes them: without the index of their last write."""
    return {
        key[7:].decode(): row[:1] + bytes(8) + row[9:] for key, row in dump if key[0] == layout.DATA
    }


@pytest.fixture
def source(known: pytest.MonkeyPatch) -> Group:
    """A group with a list, one that expires and has a score, a string with one, and a plain one."""
    group = Group()
    put(group, (KEYS[0], numbers(1, 2)), (KEYS[1], numbers(3, score=7, expiry_ms=LATER_MS)))
    put(group, (KEYS[2], row(b"text", 0, score=8)), (KEYS[3], numbers(4)))
    group.execute("SET", KEYS[4], "plain")
    return group


def test_commands_know_the_type(source: Group) -> None:
    bits = (("GETBIT", 0), ("SETBIT", 0, 1))
    for name in (("GET",), ("APPEND", "x"), ("INCR",), ("STRLEN",), ("GETRANGE", 0, 1), *bits):
        assert source.execute(name[0], KEYS[0], *name[1:]) == WRONG_TYPE
    no_strings = b"ERR The specified keys must contain string values"
    assert source.execute("LCS", KEYS[0], KEYS[0], "IDX", "LEN") == no_strings
    assert [source.execute("MGET", key) for key in KEYS[1:3]] == [[None], [b"text"]]
    assert [source.execute("TYPE", key) for key in KEYS[:3]] == [b"numbers", b"numbers", b"string"]
    assert source.execute("SCAN", 0, "TYPE", "numbers", "COUNT", 1000)[1] == [
        key.encode() for key in sorted_keys(source) if key in (KEYS[0], KEYS[1], KEYS[3])
    ]
    assert source.execute("MEMORY", "USAGE", KEYS[0]) == 5 + 6 + len(KEYS[0]) + 17 + 16


def test_mget_answers_null_for_another_type_behind_many_bytes(known: object) -> None:
    group, large = Group(), bytes(limits.ROWS_FETCHED_BYTES + 1)
    group.execute("SET", "{k}large", large)
    put(group, ("{k}list", numbers(1)))
    reply = group.execute("MGET", "{k}large", *["{k}missing"] * 20, "{k}list")
    assert reply == [large, *[None] * 21]


def sorted_keys(group: Group) -> list[str]:
    return list(rows_of(group.dump().items()))


def test_another_name_and_a_copy_have_them(source: Group) -> None:
    renamed, copied = f"{{{KEYS[1]}}}renamed", f"{{{KEYS[1]}}}copied"
    source.execute("SET", copied, "old", "PX", 1000)
    assert source.execute("RENAME", KEYS[1], renamed) == resp.OK
    assert source.execute("COPY", renamed, copied, "REPLACE") == 1
    rows = rows_of(source.dump().items())
    expected = numbers(3, score=7, expiry_ms=LATER_MS)
    assert rows[renamed] == rows[copied] == expected
    assert KEYS[1] not in rows
    source.wall_ms = LATER_MS
    assert source.expire_due() == 2
    assert source.execute("DBSIZE") == 4


def test_a_move_takes_them_along_with_changes_between_the_passes(source: Group) -> None:
    target = Group(own=None)
    mover = Mover(5, FIRST, LAST, source, target)
    mover.begin()
    mover.copy()
    put(source, (KEYS[0], numbers(1, 2, 3, score=9)))
    source.execute("PEXPIREAT", KEYS[0], LATER_MS)
    source.execute("PERSIST", KEYS[1])
    source.execute("APPEND", KEYS[2], " goes on")
    source.execute("DEL", KEYS[3])
    mover.copy()
    mover.freeze()
    mover.copy()
    assert mover.activate() == resp.OK
    expected = {
        KEYS[0]: numbers(1, 2, 3, score=9, expiry_ms=LATER_MS),
        KEYS[1]: numbers(3, score=7),
        KEYS[2]: row(b"text goes on", 0, score=8),
        KEYS[4]: row(b"plain", 0),
    }
    assert rows_of(source.dump().items()) == rows_of(target.dump().items()) == expected
    target.wall_ms = LATER_MS
    assert target.expire_due() == 1
    assert target.execute("DBSIZE") == 3


def test_the_target_of_a_move_refuses_what_it_does_not_know(known: pytest.MonkeyPatch) -> None:
    def page(row: bytes) -> bytes:
        return command(RESTORE, b"k", row)

    check_rows(page(numbers(1, score=3)), 0, BUCKETS - 1)
    with pytest.raises(ProtocolError, match="this is no numbers"):
        check_rows(page(numbers(1) + b"!"), 0, BUCKETS - 1)
    known.undo()
    for wrong in (numbers(1), row(b"text", 0, score=3), b"short"):
        with pytest.raises(ProtocolError, match="does not know|at least"):
            check_rows(page(wrong), 0, BUCKETS - 1)


def test_a_snapshot_takes_them_along(known: pytest.MonkeyPatch) -> None:
    group = Replicated([b"_OWN", b"1", b"0", b"16383"])
    put(group, ("list", numbers(1, 2, score=5, expiry_ms=LATER_MS)), ("u", row(b"t", 0, 6)))
    other = group.replicas[1]
    other.install(group.led)
    found = group.led.rows.scan(*layout.kind_range(1, layout.DATA))
    assert dict(other.rows.scan(*layout.kind_range(2, layout.DATA))) == {
        b"\0\0\0\2" + key[4:]: row for key, row in found
    }
    known.undo()
    with pytest.raises(ProtocolError, match=r"row .*: this program does not know"):
        other.install(group.led)


def test_a_backup_takes_them_along(
    source: Group, known: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    data = copy_of(source)
    (tmp_path / "group-1.resp").write_bytes(data)
    parts = (part(1, [*split(data)], (0, BUCKETS - 1)),)
    manifest = backup_format.write(tmp_path, Manifest("test", 5, parts), None)

    def restore() -> Group:
        group = Group()
        for found in backup_format.commands(tmp_path, manifest.parts[0], lambda _: None):
            for it in found:
                args, _ = apply.read_command(bytes(8) + it.data, 8)
                assert group.execute(*args) == resp.OK
        return group

    assert rows_of(restore().dump().items()) == rows_of(source.dump().items())
    known.undo()
    with pytest.raises(Damaged, match=r"the key b'k\d+': this program does not know"):
        restore()


def test_an_export_tells_them_to_any_redis(source: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    def copy_group(nodes: Any, gid: int, write: Callable[[bytes], object], bar: ProgressBar) -> Any:
        write(copy_of(source))
        return backup_format.Part(gid, 1, ((0, BUCKETS - 1),), 5, 0, "")

    monkeypatch.setattr(group_copies, "moves_held", nullcontext)
    monkeypatch.setattr(group_copies, "leaders", lambda nodes: [1])
    monkeypatch.setattr(group_copies, "copy_group", copy_group)
    file = BytesIO()
    export.export_commands(cast(Any, None), "cluster", [], file, ProgressBar("export"))
    assert set(split(file.getvalue())) == {
        command_reader.BEGIN_MARK,
        command_reader.END_MARK,
        admin.encode("RPUSH", KEYS[0], 1, 2),
        admin.encode("RPUSH", KEYS[1], 3),
        admin.encode("ZADD", "scores", 7, KEYS[1]),
        admin.encode("PEXPIREAT", KEYS[1], LATER_MS),
        admin.encode("SET", KEYS[2], "text"),
        admin.encode("ZADD", "scores", 8, KEYS[2]),
        admin.encode("RPUSH", KEYS[3], 4),
        admin.encode("SET", KEYS[4], "plain"),
    }


def split(data: bytes) -> Iterable[bytes]:
    start, data = 8, bytes(8) + data
    while start < len(data):
        _, end = apply.read_command(data, start)
        yield data[start:end]
        start = end
