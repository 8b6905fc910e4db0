"""Fuzz target for RDB files: the records depend neither on the twin nor on the window's size."""

import io
from functools import partial
from types import ModuleType
from typing import Any, Final
from unittest.mock import patch

from tests.fuzz.inputs import Target, steps
from tests.fuzz.oracle import same
from tests.fuzz.twins import both
from tests.shardkv.types.payloads import NEWER, OLDER, packed
from tests.tools.importer.rdb_files import rdb, string

_READERS: Final = both("eraft.tools.importer.rdb.records")
_HEADERS: Final = {b"r": b"REDIS0014", b"v": b"VALKEY080"}
_VALUE_BYTES: Final = 200


def _read(data: bytes, records: ModuleType) -> list[Any]:
    file = io.BytesIO(data)
    layout = records.verify(file)
    reader = records.FileReader(file, layout.span, _VALUE_BYTES)
    with patch.object(records.limits, "RDB_WINDOW_BYTES", 1 if records is _READERS[0] else 4096):
        found = []
        for it in records.read(reader, layout.magic):
            try:
                found.append(it if isinstance(it, bytes) else (*it[:3], *it.elements))
            except records.Unsupported as error:
                found.append(tuple(error.reason))
        return found


def check(data: bytes) -> None:
    for header, body in steps(data, _HEADERS):
        same(_READERS, partial(_read, rdb(body, header=header)), errors=("ProtocolError",))


_VALUES: Final = [
    *OLDER.values(),
    *(data for pair in NEWER.values() for data in pair),
    b"\0\xc3\5\x0a\0a\xe0\0\0",
    b"\7\x81moduleid\2\1\3four\4eight...\5\1x\0",
    b"\x18" + bytes(8) + b"\2\0\1a\1b\7\1c\1d",
    b"\x19" + bytes(8) + packed(b"a", b"b", b"0"),
    b"\x1b%b\1\1g\0\0\0\1%b\0\1%b\1\1\1\1p\1\1i\1\1\1\0" % (bytes(9), bytes(25), bytes(16)),
    b"\x1c\2\1\0\0\3\1x\1\1eight...",
]
TARGET: Final = Target(
    check,
    [
        *(b"|~r%c\1k%b" % (value[0], value[1:]) for value in _VALUES),
        b"|~r\xfa\1a\1b\xf5\4code\xfe\3\xfb\1\1\xf4\1\1\1\xfceight...\xf8\1\xf9\1" + string(b"k"),
        b"|~v\xf7\1\2\2\0\xfdfour\x16\1k\1\1a\1b" + b"\xff" * 8 + string(b"large", bytes(201)),
    ],
)
