"""Rows become replies to fast-path reads; `test_differential_fast_reads.py` has all shapes."""

from typing import Any

import pytest

from eraft.errors import InvariantViolation
from eraft.fast_syntax import ReplyShape
from tests.hot.row_bytes import row


def test_values(twin: Any) -> None:
    rows = [row(1, 0, b"a\r\n"), None, row(1, 0, b""), row(2, 0, b"x" * 1234)]
    bulks = [b"$3\r\na\r\n\r\n", b"", b"$0\r\n\r\n", b"$1234\r\n" + b"x" * 1234 + b"\r\n"]
    for protocol, null in ((2, b"$-1\r\n"), (3, b"_\r\n")):
        expected = [bulks[0], null, *bulks[2:]]
        for start in range(5):
            for stop in range(start, 5):
                counts = twin.pending_replies.Counts()
                found = twin.fast_reads.encode(
                    rows, start, stop, ReplyShape.VALUE, 10, 20, protocol, counts
                )
                assert found == b"".join(expected[start:stop])
                misses = rows[start:stop].count(None)
                assert (counts.hits, counts.misses) == (stop - start - misses, misses)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("expiry_ms", "clock_ms", "now_ms", "expected"),
    [
        (0, 0, 0, b"$1\r\nv\r\n"),
        (100, 99, 99, b"$1\r\nv\r\n"),
        (100, 100, 100, b"$-1\r\n"),
        (100, 101, 0, b"$-1\r\n"),
        (100, 100, 99, b"$-1\r\n"),
        (100, 99, 100, None),
        (100, 0, 2**64 - 1, None),
        (101, 100, 99, b"$1\r\nv\r\n"),
        (101, 99, 100, b"$1\r\nv\r\n"),
        (2**64 - 1, 2**64 - 2, 2**64 - 2, b"$1\r\nv\r\n"),
    ],
)
def test_expiry_times(
    twin: Any, expiry_ms: int, clock_ms: int, now_ms: int, expected: bytes | None
) -> None:
    rows, counts = [None, row(1, expiry_ms, b"v"), None], twin.pending_replies.Counts()
    found = twin.fast_reads.encode(rows, 1, 2, ReplyShape.VALUE, clock_ms, now_ms, 2, counts)
    assert found == expected
    known = expected is not None
    assert (counts.hits, counts.misses) == (known and b"v" in found, known and b"v" not in found)
    whole = twin.fast_reads.encode(rows, 0, 3, ReplyShape.VALUE, clock_ms, now_ms, 2, counts)
    assert whole == (None if expected is None else b"$-1\r\n" + expected + b"$-1\r\n")


def test_values_that_are_no_strings_are_left_to_the_functions(twin: Any) -> None:
    rows, counts = [row(1, 0, b"v"), b"\1" + row(1, 0, b"v")[1:]], twin.pending_replies.Counts()
    for shape in ("VALUE", "VALUES", "RANGE", "LENGTH", "TYPE"):
        assert twin.fast_reads.encode(rows, 0, 2, ReplyShape[shape], 0, 0, 2, counts) == b""
    assert (counts.hits, counts.misses) == (0, 0)


def test_existence_and_expiry_are_the_same_for_all_types(twin: Any) -> None:
    rows, counts = [b"\x0a" + row(1, 9000, b"root")[1:], None], twin.pending_replies.Counts()
    for shape, replies in (("EXISTS", b":1\r\n:0\r\n"), ("TTL", b":9\r\n:-2\r\n")):
        assert twin.fast_reads.encode(rows, 0, 2, ReplyShape[shape], 0, 0, 2, counts) == replies


def test_refuses_what_makes_no_sense(twin: Any) -> None:
    counts = twin.pending_replies.Counts()
    for start, stop in [(-1, 1), (0, 3), (2, 1)]:
        with pytest.raises(ValueError, match=f"rows {start} to {stop} of 2"):
            twin.fast_reads.encode([None, None], start, stop, ReplyShape.VALUE, 0, 0, 2, counts)
    with pytest.raises(ValueError, match="protocol 4: must be 2 or 3"):
        twin.fast_reads.encode([], 0, 0, ReplyShape.VALUE, 0, 0, 4, counts)
    with pytest.raises(InvariantViolation, match="a row has at least 17 bytes, not 3"):
        twin.fast_reads.encode([bytes(3)], 0, 1, ReplyShape.VALUE, 0, 0, 2, counts)
