"""Ranges of buckets: every function agrees with lists that have the gid of each bucket."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from eraft.metaserver.bucket_ranges import (
    covers,
    differences,
    expanded,
    gid_of,
    joined,
    overlaid,
    ranges_of,
    within,
)
from eraft.metaserver.parts import UNOWNED, BucketRange
from eraft.types import BUCKETS

pytestmark = pytest.mark.slow


PART = 30
"""Only so many buckets at either end are owned in these tests, so that ranges often touch."""

_bucket = st.one_of(st.integers(0, PART), st.integers(BUCKETS - PART, BUCKETS - 1))
_range = st.builds(
    lambda ends, gid: BucketRange(min(ends), max(ends), gid),
    st.tuples(_bucket, _bucket),
    st.integers(UNOWNED, 3),
)
_ranges = st.lists(_range, max_size=12)


def put(owners: list[int], item: BucketRange) -> None:
    owners[item.start : item.end + 1] = [item.gid] * (item.end + 1 - item.start)


def owned_ranges(owners: list[int]) -> tuple[BucketRange, ...]:
    return tuple(item for item in ranges_of(owners) if item.gid != UNOWNED)


def made(changes: list[BucketRange]) -> list[int]:
    owners = [UNOWNED] * BUCKETS
    for item in changes:
        put(owners, item)
    return owners


@pytest.mark.ci
@given(_ranges, _ranges)
def test_changes_give_buckets_to_other_groups(before: list, changes: list) -> None:
    owners = made(before)
    old = owned_ranges(owners)
    for item in changes:
        put(owners, item)
    new = overlaid(old, changes)
    assert new == owned_ranges(owners)
    different = differences(old, new)
    assert overlaid(old, different) == new
    assert different == joined(different)
    known = made(before)
    found = [bucket for start, end, _ in different for bucket in range(start, end + 1)]
    assert found == [bucket for bucket in range(BUCKETS) if known[bucket] != owners[bucket]]


@given(_ranges, _range)
def test_parts_and_single_buckets_are_found(before: list, part: BucketRange) -> None:
    owners = made(before)
    ranges = owned_ranges(owners)
    start, end, gid = part
    assert expanded(ranges, start, end) == owners[start : end + 1]
    assert all(start <= item.start <= item.end <= end for item in within(ranges, start, end))
    assert gid_of(ranges, start) == owners[start]
    if gid != UNOWNED:
        assert covers(ranges, part) == ({*owners[start : end + 1]} == {gid})
