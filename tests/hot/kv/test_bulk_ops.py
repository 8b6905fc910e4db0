"""Work on every byte of values: both implementations."""

from functools import reduce
from operator import and_, or_, xor
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft._core.kv import bulk_ops as compiled
from eraft._pure.kv import bulk_ops as pure
from tests.hot.differential import agree, thorough

OPERATIONS = {b"AND": and_, b"OR": or_, b"XOR": xor}


def test_bits_are_counted(twin: Any) -> None:
    data = bytes(range(256))
    for size in (0, 1, 7, 8, 9, 63, 256):
        expected = sum(byte.bit_count() for byte in data[-size:] if size)
        assert twin.bulk_ops.count_bits(data[-size:] if size else b"") == expected


@pytest.mark.slow
@pytest.mark.parametrize("operation", OPERATIONS)
def test_bits_are_combined(twin: Any, operation: bytes) -> None:
    values = [bytes(range(start, start + size)) for start, size in ((3, 9), (20, 20), (90, 0))]
    padded = zip(*(value.ljust(20, b"\0") for value in values), strict=True)
    expected = bytes(reduce(OPERATIONS[operation], column) for column in padded)
    assert twin.bulk_ops.combine_bits(operation, values) == expected


@pytest.mark.slow
@thorough
@given(st.sampled_from([*OPERATIONS, b"NOT"]), st.lists(st.binary(max_size=40), max_size=4))
def test_both_do_the_same(operation: bytes, values: list[bytes]) -> None:
    agree(compiled.combine_bits, pure.combine_bits, operation, values)
    agree(compiled.count_bits, pure.count_bits, b"".join(values))


def test_checksums_are_those_of_redis(twin: Any) -> None:
    assert twin.bulk_ops.crc64(b"123456789") == 0xE9C6D914C4B8D9CA
    assert twin.bulk_ops.crc64(b"23456789", twin.bulk_ops.crc64(b"1")) == 0xE9C6D914C4B8D9CA


@pytest.mark.slow
@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (b"", b""),
        (b"\x02abc", b"abc"),
        (b"\x02abc\x20\x02", b"abcabc"),
        (b"\x00a\xe0\x00\x00", b"a" * 10),  # repeats bytes that it makes itself
        (b"\x01ab\xe0\x02\x01", b"ab" + b"ab" * 5 + b"a"),
    ],
)
def test_data_is_decompressed(twin: Any, data: bytes, expected: bytes) -> None:
    assert twin.bulk_ops.decompress(data, len(expected)) == expected
    for wrong in (len(expected) + 1, len(expected) - 1):
        if wrong >= 0:
            with pytest.raises(ValueError, match="damaged"):
                twin.bulk_ops.decompress(data, wrong)


@pytest.mark.slow
@thorough
@given(
    st.lists(st.sampled_from([b"\0a", b"\x01bc", b"\x20\0", b"\x60\1", b"\xe0\x05\0", b"\xff"])),
    st.binary(max_size=3),
    st.integers(0, 60),
)
def test_both_read_the_same(parts: list[bytes], end: bytes, size_bytes: int) -> None:
    data = b"".join(parts) + end
    agree(compiled.decompress, pure.decompress, data, size_bytes)
    agree(compiled.crc64, pure.crc64, data)
