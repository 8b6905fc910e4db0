"""Patterns: as Redis reads them, as an independent matcher does, and with bounded work."""

import re
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft import limits
from eraft.shardkv.glob_patterns import MATCH_WORK_BYTES, Pattern
from tests.shardkv.group import finish


@pytest.mark.parametrize(
    ("pattern", "matching", "others"),
    [
        (b"*", [b"", b"a", b"\n", b"\xff"], []),
        (b"**", [b"a"], [b""]),
        (b"", [b""], [b"a"]),
        (b"a", [b"a"], [b"", b"b", b"aa", b"a\n"]),
        (b"h?llo", [b"hello", b"h\nllo"], [b"hllo", b"heello"]),
        (b"h*llo", [b"hllo", b"heeeello", b"hllollo"], [b"hell", b"ahllo"]),
        (b"h[ae]llo", [b"hello", b"hallo"], [b"hillo", b"hllo"]),
        (b"h[^e]llo", [b"hallo"], [b"hello", b"hllo"]),
        (b"h[a-b]llo", [b"hallo", b"hbllo"], [b"hcllo", b"h-llo"]),
        (b"[b-a]", [b"a", b"b"], [b"c"]),
        (b"[a-]", [b"a", b"]", b"^"], [b"b", b"-"]),
        (b"[a-", [b"a", b"-"], [b"b", b"]"]),
        (b"[\xf0-a]", [b"\xf0", b"\xff", b"\0", b"a"], [b"b", b"\x80", b"\xef"]),
        (b"[\x80-\xf0]", [b"\x80", b"\xf0"], [b"a", b"\xf1"]),
        (b"[-a]", [b"-", b"a"], [b"b"]),
        (b"[]a", [], [b"a", b"]a", b""]),
        (b"[^]", [b"a", b"]"], [b"", b"aa"]),
        (b"[ab", [b"a", b"b"], [b"ab", b"["]),
        (b"[", [], [b"[", b""]),
        (b"[\\]]", [b"]"], [b"\\"]),
        (b"[\\", [b"\\"], [b"["]),
        (b"\\*", [b"*"], [b"a", b"\\*"]),
        (b"a\\", [b"a\\"], [b"a"]),
        (b"(.+)|$", [b"(.+)|$"], [b"a", b""]),
        (b"a*b*c", [b"abc", b"aXbYc", b"abcbc"], [b"acb", b"abcd"]),
    ],
)
def test_patterns(pattern: bytes, matching: list[bytes], others: list[bytes]) -> None:
    matches = Pattern(pattern).matches
    assert [key for key in matching if not matches(key)] == []
    assert [key for key in others if matches(key)] == []
    assert finish(Pattern(pattern).select(matching + others)) == matching


def naive(pattern: bytes, key: bytes) -> bool:
    """Match patterns of letters, `?` and `*` by trying everything."""
    if not pattern or not key:
        return not pattern.strip(b"*") and not key
    if pattern[:1] == b"*":
        return naive(pattern[1:], key) or naive(pattern, key[1:])
    return pattern[:1] in (b"?", key[:1]) and naive(pattern[1:], key[1:])


@pytest.mark.slow
@given(
    st.lists(st.sampled_from([b"a", b"b", b"?", b"*"]), max_size=8).map(b"".join),
    st.lists(st.sampled_from([b"a", b"b", b"c"]), min_size=1, max_size=10).map(b"".join),
)
def test_a_star_matches_whatever_it_can(pattern: bytes, key: bytes) -> None:
    assert Pattern(pattern).matches(key) is naive(pattern, key)
    assert finish(Pattern(pattern).select([key])) == [key] * naive(pattern, key)


@pytest.mark.slow
@given(st.binary(max_size=30), st.binary(max_size=30))
def test_no_pattern_fails(pattern: bytes, key: bytes) -> None:
    assert Pattern(pattern).matches(key) in (True, False)


@given(st.binary(min_size=1, max_size=30))
def test_escaped_text_matches_itself(key: bytes) -> None:
    pattern = re.sub(rb"([*?\[\\])", rb"\\\1", key)
    assert Pattern(pattern).matches(key)
    assert not Pattern(pattern).matches(key + b"x")


@pytest.mark.parametrize(
    "pattern",
    [b"*" + b"?" * 1000 + b"b*", b"*" + b"[a-c]" * 200 + b"b*", b"*?" * 500 + b"b", b"*[a]b*"],
)
def test_a_key_is_read_once_and_in_slices(pattern: bytes) -> None:
    """Not again for each place where a part of the pattern could begin."""

    class Key(bytes):
        read_bytes = 0

        def __getitem__(self, part: Any) -> Any:
            Key.read_bytes += part.stop - part.start
            return super().__getitem__(part)

    key = Key(b"a" * limits.KEY_SIZE_BYTES)
    slices = sum(1 for _ in Pattern(pattern).search(key))
    assert slices >= len(key) // MATCH_WORK_BYTES
    assert Key.read_bytes == len(key)


def test_many_short_keys_are_compared_in_slices_too() -> None:
    for pattern in (b"*a*b*", b"?*b"):
        one = Pattern(pattern)
        assert sum(1 for _ in range(1000) for _ in one.search(b"a" * 100)) >= 5
