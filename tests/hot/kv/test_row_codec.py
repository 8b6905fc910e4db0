"""Keys and rows, and the digest of their changes."""

import zlib
from typing import Any

import pytest

from eraft.errors import InvariantViolation
from tests.hot.row_bytes import FOO, PREFIX, digested, row, row_key

pytestmark = pytest.mark.slow


def test_the_sizes_of_the_headers(twin: Any) -> None:
    assert twin.row_codec.ROW_HEADER_BYTES == 17


@pytest.mark.parametrize("kind", [bytes, bytearray, memoryview])
def test_data_key(twin: Any, kind: Any) -> None:
    data_key = twin.row_codec.data_key
    assert data_key(PREFIX, kind(b"foo")) == row_key(FOO, b"foo")
    assert data_key(PREFIX, kind(b"x{foo}y")) == row_key(FOO, b"x{foo}y")
    assert data_key(PREFIX, kind(b"")) == row_key(0, b"")
    long_key = bytes(range(256)).replace(b"{", b"") * 5
    bucket = twin.hashing.bucket_of(long_key)
    assert data_key(PREFIX, kind(long_key)) == row_key(bucket, long_key)


@pytest.mark.parametrize("kind", [bytes, bytearray, memoryview])
def test_rows(twin: Any, kind: Any) -> None:
    encode_row, decode_row = twin.row_codec.encode_row, twin.row_codec.decode_row
    for version, expiry_ms, value in [
        (0, 0, b""),
        (1, 2, b"a\0b"),
        (2**64 - 1, 2**64 - 1, b"x" * 1000),
    ]:
        encoded = encode_row(version, expiry_ms, kind(value))
        assert encoded == row(version, expiry_ms, value)
        assert decode_row(kind(encoded)) == (version, expiry_ms, value)
        assert type(decode_row(kind(encoded))[2]) is bytes


def test_a_patched_row_has_the_rest_of_its_value(twin: Any) -> None:
    for offset, patch, value in [
        (0, b"", b"abc"),
        (0, b"xy", b"xyc"),
        (1, b"xyz", b"axyz"),
        (3, b"x", b"abcx"),
        (5, b"x", b"abc\0\0x"),
        (5, b"", b"abc\0\0"),
    ]:
        assert twin.row_codec.patch_row(row(1, 2, b"abc"), 3, 4, offset, patch) == row(3, 4, value)


def test_refuses_numbers_that_do_not_fit(twin: Any) -> None:
    for version, expiry_ms in [(-1, 0), (0, -1), (2**64, 0), (0, 2**64)]:
        with pytest.raises(OverflowError):
            twin.row_codec.encode_row(version, expiry_ms, b"")


def test_refuses_what_is_no_row(twin: Any) -> None:
    good = row(1, 0, b"v")
    for wrong, what in [
        (b"", "at least 17 bytes, not 0"),
        (good[:16], "at least 17 bytes, not 16"),
        (b"\x30" + good[1:], "at least 33 bytes, not 18"),
    ]:
        with pytest.raises(InvariantViolation, match=what):
            twin.row_codec.decode_row(wrong)


def test_type_and_further_fields_are_told_by_the_flags(twin: Any) -> None:
    """No implementation knows which types and fields there are."""
    fields = b"12345678abcdefgh"
    typed = b"\x97" + row(1, 2, fields + b"value")[1:]
    assert twin.row_codec.value_at(0x97) == 17 + len(fields)
    assert (
        twin.row_codec.decode_header(typed)
        == twin.row_codec.decode_header(typed[:17])
        == (0x97, 1, 2)
    )
    assert twin.row_codec.decode_row(typed) == (1, 2, b"value")
    patched = b"\x97" + row(3, 4, fields + b"value\0!")[1:]
    assert twin.row_codec.patch_row(typed, 3, 4, 6, b"!") == patched
    with pytest.raises(InvariantViolation, match="at least 17 bytes, not 16"):
        twin.row_codec.decode_header(typed[:16])


def test_the_digest_is_the_checksum_of_all_changes(twin: Any) -> None:
    digest = 0
    changes = b""
    for key, value in [(b"a", b"1"), (b"a", None), (b"a", b""), (b"", b"x" * 3000), (b"", None)]:
        digest = twin.row_codec.digest_change(digest, b"\0\0\0\7" + key, value)
        changes += digested(key, value)
        assert digest == zlib.crc32(changes)
    with pytest.raises(ValueError, match="only 3 bytes"):
        twin.row_codec.digest_change(0, b"abc", b"")


def test_what_the_digest_tells_apart(twin: Any) -> None:
    """The digest differs with the rows, the keys and their order, but not with the generation."""
    one, two = (b"\0\0\0\1a", b"row"), (b"\0\0\0\1b", b"row")
    different = [
        (),
        (one,),
        (two,),
        (one, two),
        (two, one),
        (one, one),
        ((b"\0\0\0\1a", None),),
        ((b"\0\0\0\1a", b""),),
        ((b"\0\0\0\1ar", b"ow"),),
    ]
    found = set()
    for changes in different:
        digest = 0
        for key, value in changes:
            digest = twin.row_codec.digest_change(digest, key, value)
        found.add(digest)
    assert len(found) == len(different)
    assert twin.row_codec.digest_change(3, b"\0\0\0\1a", b"row") == twin.row_codec.digest_change(
        3, b"\0\0\0\2a", b"row"
    )
