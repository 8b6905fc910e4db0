"""Slices of a scan, on both implementations."""

import struct
from typing import Any

import pytest

from eraft._pure.kv.tree import CHILD, Item, encode_page, encode_root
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


def test_trees_are_noted_from_their_floor_on(twin: Any) -> None:
    def root(flags: int, page: bytes, state: bytes = b"") -> bytes:
        return struct.pack(">BQQ", flags, 7, 0) + encode_root(0, state, page)

    leaf = encode_page(0, [Item(b"", b"job")] * 3)
    inner = encode_page(1, [Item(b"", CHILD.pack(1, 400)), Item(b"", CHILD.pack(2, 30))])
    floors = {-1: [0, 0, 3, 0, 0, 1, 0, 0], 258: [0, 0, 4, 0, 0, 1, 0, 0]}
    known = dict.fromkeys((b"p\1\2shrunk", b"p\0\0gone", b"p\0\0text", b"p\0\0same"), (9, 2, 1))
    rows = {
        b"p\0\0list": root(2, leaf),
        b"p\1\2short": root(2, leaf),
        b"p\1\2shrunk": root(2, leaf),
        b"p\1\2stream": root(5 | 8, inner, bytes(40)),
        b"p\0\0hash": root(1, leaf),
        b"p\0\0gone": None,
        b"p\0\0text": bytes(17),
        b"q\0\0page": b"\2",
        b"": b"",
    }
    twin.row_slices.note_lengths(rows, b"p", floors, known)
    assert known == {
        b"p\0\0list": (3, 2, 7),
        b"p\1\2shrunk": (3, 2, 7),
        b"p\1\2stream": (430, 5, 7),
        b"p\0\0same": (9, 2, 1),
    }


def test_keys_match_the_patterns_of_their_type_up_to_a_limit(twin) -> None:
    patterns = [
        (2, b":q", False, True, {}),
        (2, b"a.", True, False, {}),
        (5, b"", False, False, {}),
    ]
    rows = dict.fromkeys((b"p:q", b"pa.:q", b"p:qa.", b"x:q", b"p", b"p1:q", b"p2:q"), b"\x0a...")
    rows = {b"pa.gone:q": None, b"pset:q": b"\3", b"pempty:q": b"", b"ps": b"\5", b"": None} | rows
    twin.row_slices.note_matches(rows, b"p", patterns, 4)
    assert [[*it[-1]] for it in patterns] == [
        [b"pa.gone:q", b"p:q", b"pa.:q", b"p1:q"],
        [b"pa.:q", b"p:qa."],
        [b"ps"],
    ]
