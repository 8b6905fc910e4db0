"""Balancing of buckets: shares by weight, few changes, and few ranges."""

import math
from collections import Counter
from fractions import Fraction
from itertools import groupby
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft import limits
from eraft.metaserver.balance import first_assignment, rebalanced, shares, vacated
from eraft.metaserver.bucket_ranges import ranges_of
from eraft.types import BUCKETS

weights = st.dictionaries(st.integers(1, 2**32 - 1), st.integers(1, 10**6), min_size=1, max_size=40)


@pytest.mark.slow
@given(weights)
def test_every_share_is_within_one_bucket_of_the_ideal(weights: dict[int, int]) -> None:
    found = shares(weights)
    total = sum(weights.values())
    assert set(found) == set(weights)
    assert sum(found.values()) == BUCKETS
    for gid, weight in weights.items():
        assert abs(found[gid] - Fraction(BUCKETS * weight, total)) < 1


@pytest.mark.slow
@given(weights, st.randoms(use_true_random=False))
def test_the_order_of_the_groups_does_not_matter(weights: dict[int, int], random: Random) -> None:
    items = list(weights.items())
    random.shuffle(items)
    assert first_assignment(dict(items)) == first_assignment(weights)


@pytest.mark.slow
@given(weights)
def test_each_group_gets_one_range_of_buckets(weights: dict[int, int]) -> None:
    owners = first_assignment(weights)
    ranges_of = [(gid, sum(1 for _ in run)) for gid, run in groupby(owners)]
    assert len(owners) == BUCKETS
    assert ranges_of == [(gid, count) for gid, count in sorted(shares(weights).items()) if count]


@pytest.mark.slow
@given(weights)
def test_a_heavier_group_never_gets_less(weights: dict[int, int]) -> None:
    found = shares(weights)
    counts = [found[gid] for gid in sorted(weights, key=lambda gid: (weights[gid], -gid))]
    assert counts == sorted(counts)


@pytest.mark.parametrize(
    ("weights", "expected"),
    [
        ({1: 1}, {1: 16384}),
        ({1: 1, 2: 1, 3: 1}, {1: 5462, 2: 5461, 3: 5461}),
        ({5: 1, 2: 3}, {2: 12288, 5: 4096}),
        ({1: 1, 2: 10**6}, {1: 0, 2: 16384}),
    ],
)
def test_known_shares(weights: dict[int, int], expected: dict[int, int]) -> None:
    assert shares(weights) == expected


_few_weights = st.dictionaries(st.integers(1, 9), st.integers(1, 7), min_size=1, max_size=6)


@st.composite
def assignments(draw: st.DrawFn) -> list[int]:
    """Owners in up to 12 ranges, some of them short, of groups 1 to 9."""
    cuts = draw(st.sets(st.integers(1, BUCKETS - 1) | st.integers(1, 6), max_size=12))
    owners: list[int] = []
    for end in [*sorted(cuts), BUCKETS]:
        owners += [draw(st.integers(1, 9))] * (end - len(owners))
    return owners


def changes(before: list[int], after: list[int]) -> int:
    return sum(old != new for old, new in zip(before, after, strict=True))


def count_runs(owners: list[int]) -> int:
    return sum(1 for _ in ranges_of(owners))


@pytest.mark.system
@given(assignments(), _few_weights)
def test_rebalancing_reaches_the_shares_with_the_fewest_changes(
    owners: list[int], weights: dict[int, int]
) -> None:
    found = rebalanced(owners, weights)
    before, after = Counter(owners), Counter(found)
    total = sum(weights.values())
    too_many = too_few = 0
    for gid in {*weights, *before}:
        ideal = Fraction(BUCKETS * weights.get(gid, 0), total)
        assert abs(after[gid] - ideal) < 1
        too_many += max(0, before[gid] - math.ceil(ideal))
        too_few += max(0, math.floor(ideal) - before[gid])
    assert changes(owners, found) == max(too_many, too_few)
    assert count_runs(found) <= count_runs(owners) + len({*weights, *before})
    assert rebalanced(found, weights) == found


@pytest.mark.ci
@given(assignments(), _few_weights)
def test_a_group_that_leaves_fills_the_emptiest_ones(
    owners: list[int], weights: dict[int, int]
) -> None:
    gid = owners[0]
    weights.pop(gid, None)
    weights[10] = 1
    found = vacated(owners, gid, weights)
    before, after = Counter(owners), Counter(found)
    assert after[gid] == 0
    assert changes(owners, found) == before[gid]
    assert count_runs(found) <= count_runs(owners) + len(weights)
    fullness = min(Fraction(after[other] + 1, weight) for other, weight in weights.items())
    for taker, weight in weights.items():
        assert after[taker] == before[taker] or Fraction(after[taker] - 1, weight) < fullness


@pytest.mark.system
@given(
    assignments(),
    _few_weights,
    st.integers(0, 6).flatmap(
        lambda power: st.lists(
            st.integers(0, 10**9) | st.integers(0, 3), min_size=2**power, max_size=2**power
        )
    ),
)
def test_loads_are_shared_within_one_bucket(
    owners: list[int], weights: dict[int, int], loads: list[int]
) -> None:
    found = rebalanced(owners, weights, loads)
    length = BUCKETS // len(loads)
    after: Counter[int] = Counter()
    for bucket, gid in enumerate(found):
        after[gid] += loads[bucket // length] + 1
    total = sum(after.values())
    for gid in {*weights, *after}:
        ideal = Fraction(total * weights.get(gid, 0), sum(weights.values()))
        assert abs(after[gid] - ideal) <= max(loads) + 1
    assert {*found} <= {*weights}


def test_a_fourth_group_adds_few_ranges_and_leaves_none_behind() -> None:
    before = first_assignment({1: 1, 2: 1, 3: 1})
    four = rebalanced(before, {1: 1, 2: 1, 3: 1, 4: 1})
    assert count_runs(four) <= 6
    assert vacated(four, 4, {1: 1, 2: 1, 3: 1}) == before


@pytest.mark.system
def test_groups_that_come_and_go_leave_few_ranges() -> None:
    random = Random(1)
    weights = {1: 1, 2: 1, 3: 1}
    owners = first_assignment(weights)
    for gid in range(4, 204):
        if len(weights) > 3 and random.random() < 0.5:
            leaver = random.choice(sorted(weights))
            del weights[leaver]
            owners = vacated(owners, leaver, weights)
        weights[gid] = 1
        owners = rebalanced(owners, weights)
        while len(weights) > 7:
            leaver = random.choice(sorted(weights))
            del weights[leaver]
            owners = vacated(owners, leaver, weights)
        assert count_runs(owners) <= 80


def test_a_group_that_leaves_gives_everything_although_no_other_one_lacks_load() -> None:
    """One bucket has nearly all of the load, so its group has more than its share."""
    owners = first_assignment({1: 1, 2: 1, 3: 1})
    loads = [0] * limits.LOAD_RANGES
    loads[300] = 10**5
    assert {*rebalanced(owners, {1: 1, 2: 1}, loads)} == {1, 2}
