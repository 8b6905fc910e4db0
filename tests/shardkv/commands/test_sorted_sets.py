"""Sorted sets and SORT, where the comparison of random commands with Redis cannot see."""

import math
from collections import Counter
from typing import Any

import pytest

from eraft import limits
from eraft.shardkv.errors import REPLY_TOO_LARGE
from eraft.shardkv.types import doubles
from eraft.shardkv.types.chance import Chance
from eraft.shardkv.types.keyspace import View
from eraft.shardkv.types.sorted_sets import SortedSet
from tests.shardkv.group import Group
from tests.shardkv.types.trees import check_trees, make_tiny

MEMBERS = [b"%d" % number for number in range(1000, 1300)]
"""Each is its own score."""
LONG = [b"x" * 2000 + b"%d" % number for number in range(8)]


def filled(members: list[bytes], score: bytes | None = None) -> Group:
    group = Group()
    group.execute("ZADD", "k", *(text for it in members for text in (score or it, it)))
    return group


def work_of(group: Group, *args: Any) -> int:
    before = group.rows.work_bytes
    group.execute(*args)
    return group.rows.work_bytes - before


def in_slices(group: Group, monkeypatch: pytest.MonkeyPatch, *args: Any) -> tuple[Any, int]:
    """Return the reply of a command, and how often it has given way, at every chance to."""
    pauses, yield_turn = [], View.yield_turn
    with monkeypatch.context() as patch:
        patch.setattr(limits, "APPLY_WORK_BYTES", 1)
        patch.setattr(limits, "READ_WORK_BYTES", 1)
        patch.setattr(
            View, "yield_turn", lambda view: pauses.append(yield_turn(view)) or pauses[-1]
        )
        return group.execute(*args), sum(pauses)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (b"1e309", (math.inf, False)),
        (b"-0x1p1024", (-math.inf, False)),
        (b"0.01e-400", (0.0, False)),
        (b"0xep-2000", (0.0, False)),
        (b"0.0e-400", (0.0, True)),
        (b"-Infinity", (-math.inf, True)),
        (b"1_000", None),
        (b" 1", None),
        (b"0x1 ", None),
        (b"nan", None),
    ],
)
def test_a_double_tells_whether_its_text_was_in_range(text: bytes, expected: Any) -> None:
    assert doubles.parse(text) == expected


@pytest.mark.parametrize("element", ["1e309", "1e-400", "1e-310"])
def test_sort_refuses_a_number_that_is_out_of_range(element: str) -> None:
    group = Group()
    group.execute("RPUSH", "k", element)
    assert b"can't be converted" in group.execute("SORT", "k")


def test_minus_zero_is_stored_as_zero() -> None:
    assert math.copysign(1, filled([b"-0"]).execute("ZSCORE", "k", "-0")) == 1


def test_scores_are_added_from_the_smallest_set_on() -> None:
    group = Group()
    group.execute("ZADD", "{k}a", "1", "m", "0", "x", "0", "y")
    group.execute("ZADD", "{k}b", "1e16", "m", "0", "x")
    group.execute("ZADD", "{k}c", "-1e16", "m")
    for name in ("ZUNION", "ZINTER"):
        assert (b"m", 1.0) in group.execute(name, 3, "{k}a", "{k}b", "{k}c", "WITHSCORES")


def test_members_that_rise_with_their_scores_have_ranges_of_bytes() -> None:
    assert filled(MEMBERS).execute("ZRANGEBYLEX", "k", "(1100", "[1102") == [b"1101", b"1102"]


def test_long_members_with_the_same_start_are_kept_apart() -> None:
    group = filled(LONG, b"1")
    members = group.execute("ZRANGE", "k", 0, -1)
    assert sorted(members) == LONG == group.execute("SORT", "k", "ALPHA")
    for rank, member in enumerate(members):
        assert group.execute("ZRANK", "k", member) == rank
        assert group.execute("ZRANGEBYLEX", "k", b"[" + member, b"[" + member) == [member]
    assert group.execute("ZREMRANGEBYRANK", "k", 1, -2) == len(LONG) - 2
    assert group.execute("ZMSCORE", "k", *members) == [1.0, *[None] * (len(LONG) - 2), 1.0]
    check_trees(group.dump())


@pytest.mark.parametrize(
    "args",
    [
        "ZCOUNT k -inf inf",
        "ZLEXCOUNT k (1001 (1299",
        "ZREVRANK k 1150",
        "ZRANGEBYSCORE k -inf inf LIMIT 290 1",
        "SORT_RO k BY nosort LIMIT 290 1",
        "ZREMRANGEBYRANK k 0 -1",
    ],
)
def test_members_that_are_only_counted_or_skipped_are_not_read(args: str) -> None:
    group = filled(MEMBERS, b"0")
    assert work_of(group, "ZRANGE", "k", 0, -1) > 10 * work_of(group, *args.split())


@pytest.mark.slow
@pytest.mark.parametrize(
    "args",
    [
        "ZUNIONSTORE k 2 k k",
        "ZINTERSTORE {k}to 2 k k",
        "ZDIFFSTORE {k}to 2 k {k}none",
        "ZRANGESTORE k k 1 -1",
        "ZREMRANGEBYSCORE k (1040 inf",
        "ZREMRANGEBYSCORE k (1060 inf",
        "ZPOPMAX k 70",
        "ZUNION 1 k WITHSCORES",
        "SORT k DESC STORE k",
    ],
)
def test_a_command_on_many_members_yields_and_has_the_same_effect(
    monkeypatch: pytest.MonkeyPatch, args: str
) -> None:
    make_tiny(monkeypatch)
    at_once, sliced = filled(MEMBERS[:100]), filled(MEMBERS[:100])
    reply, pauses = in_slices(sliced, monkeypatch, *args.split())
    assert pauses > 100
    assert reply == at_once.execute(*args.split())
    assert sliced.dump() == at_once.dump()
    check_trees(sliced.dump())


@pytest.mark.slow
@pytest.mark.parametrize(("first", "last"), [(0, -4), (3, -1), (2, -3), (100, 110)])
@pytest.mark.parametrize("long", [[], LONG], ids=["short", "long"])
def test_removing_a_range_costs_what_goes_or_what_stays_whichever_is_less(
    first: int, last: int, long: list[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    make_tiny(monkeypatch)
    members = MEMBERS + long
    group = filled(members, b"7")
    members = group.execute("ZRANGE", "k", 0, -1)
    kept = members[:first] + members[last % len(members) + 1 :]
    half_bytes = work_of(filled(members, b"7"), "ZREMRANGEBYRANK", "k", 0, 149)
    work_bytes = work_of(group, "ZREMRANGEBYRANK", "k", first, last)
    assert work_bytes < half_bytes / 3
    assert group.execute("ZRANGE", "k", 0, -1) == kept
    assert group.execute("ZMSCORE", "k", *members) == [7 if it in kept else None for it in members]
    check_trees(group.dump())


def test_hashing_and_comparing_large_members_counts_as_work() -> None:
    size_bytes = limits.MIB
    members = [b"x" * size_bytes + b"%d" % number for number in (3, 1, 2, 0)]
    group = filled(members, b"1")
    read = work_of(group, "ZRANGE", "k", 0, -1)
    assert work_of(group, "ZSCORE", "k", b"y" * size_bytes) >= size_bytes
    assert work_of(group, "SORT_RO", "k", "ALPHA") >= read + 3 * size_bytes


@pytest.mark.parametrize("args", ["ZUNIONSTORE k 1 k", "ZRANGESTORE k k 1 -1", "SORT k STORE k"])
def test_a_command_that_would_gather_too_much_changes_nothing(args: str) -> None:
    group = filled(MEMBERS)
    group.configure(10_000)
    before = group.rows.digest
    assert b"command_memory_bytes" in group.execute(*args.split())
    assert group.rows.digest == before


@pytest.mark.parametrize(
    "args", ["ZPOPMIN k 300", "ZRANGE k 0 -1", "ZUNION 1 k", "SORT k", f"ZRANDMEMBER k -{2**62}"]
)
def test_a_reply_that_would_be_too_large_is_an_error_and_pops_nothing(
    monkeypatch: pytest.MonkeyPatch, args: str
) -> None:
    group = filled(MEMBERS)
    monkeypatch.setattr(limits, "ELEMENTS_REPLY_BYTES", 1000)
    assert group.execute(*args.split()) == REPLY_TOO_LARGE
    assert group.execute("ZCARD", "k") == len(MEMBERS)


@pytest.mark.parametrize(
    "args",
    [
        "ZADD k 1 1",
        "ZADD k CH 1 1",
        "ZADD k NX 2 1",
        "ZADD k XX 2 other",
        "ZADD k GT 0 1",
        "ZADD k 5 other nan 1",
        "ZINCRBY k 0 1",
        "ZREM k other",
        "ZPOPMIN k 0",
        "ZREMRANGEBYSCORE k 2 3",
        "SORT k",
    ],
)
def test_a_command_that_changes_nothing_keeps_the_version_that_watch_compares(args: str) -> None:
    group = filled([b"1"])
    before = group.rows.digest
    group.execute(*args.split())
    assert group.rows.digest == before


def test_each_member_has_the_same_chance() -> None:
    group = filled(MEMBERS[:4])
    repeated = Counter(group.execute("ZRANDMEMBER", "k", -2000))
    distinct = Counter(it for _ in range(1000) for it in group.execute("ZRANDMEMBER", "k", 2))
    for counts in (repeated, distinct):
        assert all(430 < counts[member] < 570 for member in MEMBERS[:4])


def test_repeated_draws_read_each_member_once(monkeypatch: pytest.MonkeyPatch) -> None:
    group, at, ranks = filled(MEMBERS[:2]), SortedSet.at, list[int]()

    def counted(found: SortedSet, rank: int) -> tuple[bytes, float]:
        ranks.append(rank)
        return at(found, rank)

    monkeypatch.setattr(SortedSet, "at", counted)
    monkeypatch.setattr(limits, "ELEMENTS_REPLY_BYTES", 100 * (8 + len(MEMBERS[0])))
    assert len(group.execute("ZRANDMEMBER", "k", -100)) == 100
    assert sorted(ranks) == [0, 1]


def test_draws_that_cannot_fit_a_reply_are_not_made(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(Chance, "below")
    assert filled([b"1"]).execute("ZRANDMEMBER", "k", -2_000_000, "WITHSCORES") == REPLY_TOO_LARGE


def test_repeated_draws_count_with_their_own_sizes(monkeypatch: pytest.MonkeyPatch) -> None:
    group = filled([b"a", LONG[0]], b"1")
    monkeypatch.setattr(limits, "ELEMENTS_REPLY_BYTES", 10_000)
    assert group.execute("ZRANDMEMBER", "k", -100) == REPLY_TOO_LARGE


def test_a_scan_of_a_large_set_returns_each_member_with_its_score() -> None:
    group, cursor, found = filled(MEMBERS), None, []
    while cursor != b"0":
        cursor, part = group.execute("ZSCAN", "k", cursor or 0)
        assert len(part) <= 20
        found += zip(part[::2], part[1::2], strict=True)
    assert sorted(found) == [(member, member) for member in MEMBERS]


def test_a_small_set_is_scanned_in_order_with_whole_numbers_written_out() -> None:
    reply = filled([b"1e19", b"1e17", b"0.5"]).execute("ZSCAN", "k", 0)
    assert reply == [b"0", [b"0.5", b"0.5", b"1e17", b"100000000000000000", b"1e19", b"1e+19"]]


@pytest.mark.parametrize(
    "search",
    [
        "GEOSEARCHSTORE {k}2 k FROMLONLAT 15 37 BYRADIUS 200 km STOREDIST",
        "GEORADIUS k 15 37 200 km STOREDIST {k}2",
    ],
)
def test_a_stored_distance_has_the_unit_of_the_search(group: Group, search: str) -> None:
    group.configure()
    group.execute("GEOADD", "k", "13.361389", "38.115556", "Palermo")
    assert group.execute(*search.split()) == 1
    assert float(group.execute("ZSCORE", "{k}2", "Palermo")) == pytest.approx(190.4424, abs=1e-4)
