"""Compiled and pure code make the same keys, rows and digests."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft._core.kv import row_codec as compiled
from eraft._pure.kv import row_codec as pure
from tests.hot.differential import agree, outcome, thorough

pytestmark = pytest.mark.slow


keys = st.one_of(st.sampled_from([b"a", b"b", b"{a}", b"{}", b""]), st.binary(max_size=40))
numbers = st.one_of(
    st.integers(0, 5), st.integers(0, 2**64 - 1), st.sampled_from([-1, 2**64, 2**70])
)
digests = st.integers(0, 2**32 - 1)


@thorough
@given(digests, st.binary(max_size=60), st.none() | st.binary(max_size=60))
def test_digest_change(digest: int, key: bytes, row: bytes | None) -> None:
    agree(compiled.digest_change, pure.digest_change, digest, key, row)


shared = st.sampled_from([b"", bytes(8), bytes(15), bytes(16), b"x" * 16])
row_keys = st.builds(bytes.__add__, shared, st.binary(max_size=3))


@pytest.mark.ci
@thorough
@given(st.dictionaries(row_keys, st.none() | st.binary(max_size=3)))
def test_sorted_rows(rows: dict[bytes, bytes | None]) -> None:
    keys = sorted(rows)
    expected = keys, [rows[key] for key in keys]
    assert compiled.sorted_rows(rows) == pure.sorted_rows(rows) == expected


@pytest.mark.ci
@thorough
@given(st.dictionaries(row_keys, st.none()), row_keys, row_keys)
def test_sorted_rows_of_a_range(rows: dict[bytes, bytes | None], start: bytes, end: bytes) -> None:
    keys = [key for key in sorted(rows) if start <= key < end]
    expected = keys, [None] * len(keys)
    assert compiled.sorted_rows(rows, start, end) == expected
    assert pure.sorted_rows(rows, start, end) == expected


@thorough
@given(keys, st.binary(max_size=8))
def test_data_key(key: bytes, prefix: bytes) -> None:
    assert compiled.data_key(prefix, key) == pure.data_key(prefix, key)


@thorough
@given(numbers, numbers, st.binary(max_size=40), st.integers(0, 60))
def test_rows(version: int, expiry_ms: int, value: bytes, cut: int) -> None:
    ours = outcome(compiled.encode_row, version, expiry_ms, value)
    theirs = outcome(pure.encode_row, version, expiry_ms, value)
    assert ours[0] == theirs[0]
    if ours[0] == "returned":
        assert ours == theirs
        for row in (ours[1], ours[1][:cut], value):
            agree(compiled.decode_row, pure.decode_row, row)


def flagged(flags: int, rest: bytes) -> bytes:
    """A row of any type, or a part of it."""
    return (bytes((flags,)) + rest)[: 17 + len(rest) // 2]


any_rows = st.builds(flagged, st.integers(0, 255), st.binary(max_size=120))


@thorough
@given(any_rows)
def test_rows_with_any_flags(row: bytes) -> None:
    agree(compiled.value_at, pure.value_at, row[0])
    agree(compiled.decode_header, pure.decode_header, row)
    agree(compiled.decode_row, pure.decode_row, row)


@thorough
@given(
    st.one_of(any_rows, st.builds(pure.encode_row, st.just(1), st.just(2), st.binary())),
    st.integers(0, 2**64 - 1),
    st.integers(0, 2**64 - 1),
    st.integers(-1, 30),
    st.binary(max_size=9),
)
def test_patch_row(row: bytes, version: int, expiry_ms: int, offset: int, patch: bytes) -> None:
    agree(compiled.patch_row, pure.patch_row, row, version, expiry_ms, offset, patch)
