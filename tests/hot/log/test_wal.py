"""Records: both implementations, and that they agree."""

import random
import struct
import zlib
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from eraft._core.log import wal as compiled
from eraft._pure.log import wal as pure

u32 = st.integers(0, 2**32 - 1)
u64 = st.integers(0, 2**64 - 1)
items_lists = st.lists(st.tuples(u32, st.integers(0, 255), u64, st.binary(max_size=40)), max_size=5)


def test_a_record_comes_back(twin: Any) -> None:
    items = [(1, twin.wal.ENTRIES, 2**63, b"payload"), (2**32 - 1, twin.wal.NODE, 0, b"")]
    record = twin.wal.encode_record(2**64 - 1, 3, 4, 2, items)
    assert len(record) == twin.wal.record_size(items)
    assert len(record) % twin.wal.RECORD_ALIGN_BYTES == 0
    buffer = b"before.." + record + b"after"
    scanned = twin.wal.scan(buffer, 8, 2**64 - 1, 3)
    assert scanned == (twin.wal.VALID, 4, 2, items, 8 + len(record))


@pytest.mark.parametrize("kind", [bytes, bytearray, memoryview])
def test_any_buffer_will_do(twin: Any, kind: Any) -> None:
    record = twin.wal.encode_record(5, 1, 1, 0, [(1, 3, 1, kind(b"abc"))])
    assert record == twin.wal.encode_record(5, 1, 1, 0, [(1, 3, 1, b"abc")])
    assert twin.wal.scan(kind(record), 0, 5, 1)[:4] == (twin.wal.VALID, 1, 0, [(1, 3, 1, b"abc")])


def test_where_nothing_was_written(twin: Any) -> None:
    empty = (twin.wal.EMPTY, 0, 0, [])
    assert twin.wal.scan(bytes(100), 10, 5, 1) == (*empty, 10)
    assert twin.wal.scan(b"x" * 47, 0, 5, 1) == (*empty, 0)
    assert twin.wal.scan(b"", 0, 5, 1) == (*empty, 0)
    assert twin.wal.scan(b"abc", 100, 5, 1) == (*empty, 100)


def test_kinds_of_badness(twin: Any) -> None:
    wal = twin.wal
    record = wal.encode_record(5, 1, 9, 8, [(1, 3, 1, b"abc")])
    assert wal.scan(record, 0, 6, 1)[0] == wal.BAD_HEADER
    assert wal.scan(record, 0, 5, 2)[0] == wal.BAD_HEADER
    assert wal.scan(record[:60], 0, 5, 1)[0] == wal.BAD_HEADER
    assert wal.scan(b"?" + record[1:], 0, 5, 1)[0] == wal.BAD_HEADER
    body = bytearray(record)
    body[60] ^= 1
    assert wal.scan(body, 0, 5, 1) == (wal.BAD_BODY, 9, 8, [], 0)


def test_the_salt_is_where_recovery_looks_for_it(twin: Any) -> None:
    record = twin.wal.encode_record(0x1122334455667788, 1, 1, 0, [(1, 3, 1, b"abc")])
    offset = twin.wal.SALT_OFFSET
    assert record[offset : offset + 8] == (0x1122334455667788).to_bytes(8, "little")


def test_both_halves_of_the_salt_seed_the_checksums(twin: Any) -> None:
    one, two, three = (
        twin.wal.encode_record(salt, 1, 1, 0, [(1, 3, 1, b"abc")]) for salt in (1, 2, 1 << 32 | 7)
    )
    assert len({record[:4] for record in (one, two, three)}) == 3
    assert len({record[4:8] for record in (one, two, three)}) == 3


def test_checksums_of_all_lengths_and_places(twin: Any) -> None:
    """The compiled code uses tables, folding of 16 bytes at a time, or both."""
    data = random.Random(1).randbytes(400)
    seed = 0x89ABCDEF
    for size in range(360):
        payload = memoryview(data)[size % 17 : size % 17 + size]
        record = b"x" * (size % 16) + twin.wal.encode_record(seed, 1, 1, 0, [(1, 3, 1, payload)])
        body = record[size % 16 + twin.wal.RECORD_HEADER_BYTES :]
        body = body[: twin.wal.ITEM_HEADER_BYTES + size]
        assert record[size % 16 + 4 : size % 16 + 8] == struct.pack("<I", zlib.crc32(body, seed))
        assert twin.wal.scan(record, size % 16, seed, 1)[0] == twin.wal.VALID


def test_a_flipped_bit_anywhere_in_a_large_record(twin: Any) -> None:
    record = bytearray(twin.wal.encode_record(5, 1, 1, 0, [(1, 3, 1, bytes(1000))]))
    for offset in range(twin.wal.RECORD_HEADER_BYTES + twin.wal.ITEM_HEADER_BYTES + 1000):
        record[offset] ^= 1 << offset % 8
        assert twin.wal.scan(record, 0, 5, 1)[0] != twin.wal.VALID
        record[offset] ^= 1 << offset % 8


@pytest.mark.slow
@pytest.mark.parametrize("length", [0, 16, 17, 18, 40])
@pytest.mark.parametrize("count", [0, 1, 2, 2**32 - 1])
def test_items_that_do_not_fill_the_body(twin: Any, length: int, count: int) -> None:
    """The record's checksums are right, but `encode_record` never makes such a record."""
    body = struct.pack("<IBQI", 1, 3, 1, 20).ljust(40, b"x")[:length]
    header = struct.pack("<IIIIQQQQ", 0, zlib.crc32(body, 9), len(body), count, 1, 1, 0, 9)
    record = struct.pack("<I", zlib.crc32(header[4:], 9)) + header[4:] + body
    status = twin.wal.scan(record, 0, 9, 1)[0]
    fits = (length, count) == (0, 0)
    assert status == (twin.wal.VALID if fits else twin.wal.BAD_ITEMS)


@pytest.mark.slow
@given(u64, u64, u64, u64, items_lists)
def test_the_twins_make_the_same_bytes(
    salt: int, sequence: int, position: int, durable: int, items: list[Any]
) -> None:
    record = pure.encode_record(salt, sequence, position, durable, items)
    assert compiled.encode_record(salt, sequence, position, durable, items) == record
    assert compiled.record_size(items) == pure.record_size(items) == len(record)
    expected = (pure.VALID, position, durable, items, len(record))
    assert pure.scan(record, 0, salt, sequence) == expected
    assert compiled.scan(record, 0, salt, sequence) == expected


@pytest.mark.slow
@settings(max_examples=200)
@given(
    items_lists,
    st.lists(st.tuples(st.integers(0, 300), st.integers(0, 255)), max_size=3),
    st.integers(0, 300),
    st.integers(0, 60),
)
def test_the_twins_classify_damage_alike(
    items: list[Any], changes: list[tuple[int, int]], cut: int, offset: int
) -> None:
    record = bytearray(pure.encode_record(7, 1, 2, 1, items) + bytes(50))
    for pos, value in changes:
        record[pos % len(record)] = value
    data = bytes(record[: len(record) - cut]) if cut < len(record) else bytes(record)
    for start in (0, offset):
        assert compiled.scan(data, start, 7, 1) == pure.scan(data, start, 7, 1)


@given(st.binary(max_size=200), st.integers(0, 210), u64)
def test_the_twins_classify_anything_alike(data: bytes, offset: int, salt: int) -> None:
    assert compiled.scan(data, offset, salt, 1) == pure.scan(data, offset, salt, 1)


def test_the_twins_share_their_constants() -> None:
    names = [name for name in pure.__all__ if name.isupper()]
    assert len(names) > 10
    assert {name: getattr(compiled, name) for name in names} == {
        name: getattr(pure, name) for name in names
    }
