"""Fuzz target for RESTORE of collections: it has no effect, or makes what can be dumped again."""

from typing import Final

from eraft._impl import resp
from eraft.shardkv.rdb.dump_collections import ENCODINGS
from eraft.shardkv.rdb.dump_format import encode, sealed
from tests.fuzz.inputs import Target, steps
from tests.fuzz.oracle import same
from tests.fuzz.twins import both
from tests.shardkv.group import Group
from tests.shardkv.types.payloads import NEWER, OLDER, packed, stream

_READERS: Final = both("eraft.shardkv.rdb.dump_collections")
_GROUP: Final = Group()


def _restore(data: bytes) -> None:
    payload, digest = sealed(data), _GROUP.rows.digest
    if not data or data[0] not in ENCODINGS:
        return
    errors = ("ProtocolError", "CommandError")
    same(_READERS, lambda twin: list(twin.load(payload, lambda _: None)), errors=errors)
    if _GROUP.execute("RESTORE", "k", 0, payload, "REPLACE") != resp.OK:
        assert _GROUP.rows.digest == digest
        return
    dumped = _GROUP.execute("DUMP", "k")
    assert _GROUP.execute("RESTORE", "k", 0, dumped, "REPLACE") == resp.OK
    assert _GROUP.execute("DUMP", "k") == dumped


def _restore_listpack(argument: bytes) -> None:
    """Pack words into a sound listpack, which few mutations of its bytes would be."""
    head, *items = argument.split(b" ")
    _restore(head + packed(*items))


def _restore_node(argument: bytes) -> None:
    _restore(stream(2, b"\1" + encode(bytes(16)) + packed(*argument.split(b" "))))


def check(data: bytes) -> None:
    actions = {b"r": _restore, b"l": _restore_listpack, b"n": _restore_node}
    for action, argument in steps(data, actions):
        action(argument)
    _GROUP.execute("FLUSHALL")


TARGET: Final = Target(
    check,
    [
        *(b"|~r" + data for data in OLDER.values()),
        *(b"|~r" + data for pair in NEWER.values() for data in pair),
        b"|~r\1\2\xc0\7\xc3\5\x0a\0a\xe0\0\0|~r\4\1\1a\1b|~r\5\1\1a" + bytes(8),
        b"|~r\x0b\x0c\2\0\0\0\2\0\0\0\xff\xff\7\0",
        b"|~l\x10 field value 7 -70000|~l\x11 a 1.5 b inf|~l\x12\1\2 a 300",
        b"|~n2 1 1 f 0 2 1 0 v 4 3 2 0 v 4 0 3 -1 2 a b c d 8",
    ],
)
