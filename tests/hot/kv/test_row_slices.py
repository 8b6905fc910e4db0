"""Slices of a scan, on both implementations."""

import struct
from typing import Any

import pytest

from eraft.errors import InvariantViolation


def test_a_slice_ends_at_a_limit_a_pause_or_the_end(twin: Any) -> None:
    scan = iter([(b"a", b"1"), (b"b", b"2"), (b"c", b""), (b"d", None), (b"d", b"4")])
    take = twin.row_slices.take
    assert take(scan, 1, 9) == ([b"a"], [b"1"], 2, None)
    assert take(scan, 9, 2) == ([b"b"], [b"2"], 2, None)
    assert take(scan, 9, 9) == ([b"c"], [b""], 1, b"d")
    assert take(scan, 9, 9) == ([b"d"], [b"4"], 2, None)
    assert take(scan, 9, 9) == ([], [], 0, None)


def test_headers_are_read_only_from_whole_rows(twin: Any) -> None:
    rows = [struct.pack(">BQQ", 255, 1, 2**63), bytes(17) + b"value"]
    assert twin.row_slices.headers(rows) == ([255, 0], [2**63, 0])
    with pytest.raises(InvariantViolation):
        twin.row_slices.headers([bytes(16)])


def test_keys_may_be_shorter_than_an_offset_or_a_prefix(twin: Any) -> None:
    keys = [b"", b"a", b"a\0", b"a\0\0b", b"abc"]
    assert twin.row_slices.tails(keys, 2) == [b"", b"", b"", b"\0b", b"c"]
    assert twin.row_slices.with_prefix(keys, b"a\0") == [b"a\0", b"a\0\0b"]
    assert twin.row_slices.with_prefix(keys, b"") == keys
