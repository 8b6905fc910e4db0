"""Bucket ranges: operations on sorted tuples of `BucketRange`.

The config table stores the owners and the wanted owners of buckets in this form. The ranges are
disjoint, and adjacent ranges of one group are merged, so equal assignments are equal values. A
bucket that is in no range counts as UNOWNED.

The functions search by bisection. So a change of a few buckets costs about the same with thousands
of ranges as with ten, apart from the copy of the tuple.

Ranges are tuples that begin with their first bucket. So the search key `(bucket,)` sorts before a
range that starts at this bucket, and `(bucket, BUCKETS)` sorts after it.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from itertools import groupby, pairwise

from eraft.metaserver.parts import UNOWNED, BucketRange, Ranges
from eraft.types import BUCKETS

_LAST = BUCKETS - 1


def gid_of(ranges: Sequence[BucketRange], bucket: int) -> int:
    """Return the gid of a bucket."""
    index = bisect_right(ranges, (bucket, BUCKETS)) - 1
    return ranges[index].gid if index >= 0 and bucket <= ranges[index].end else UNOWNED


def covers(ranges: Sequence[BucketRange], wanted: BucketRange) -> bool:
    """Return whether all buckets of `wanted` have its gid."""
    index = bisect_right(ranges, (wanted.start, BUCKETS)) - 1
    return index >= 0 and ranges[index].end >= wanted.end and ranges[index].gid == wanted.gid


def within(ranges: Sequence[BucketRange], start: int, end: int) -> list[BucketRange]:
    """Return the parts of the ranges that are between two buckets, both included."""
    first = bisect_left(ranges, (start,))
    if first and ranges[first - 1].end >= start:
        first -= 1
    found = list(ranges[first : bisect_left(ranges, (end + 1,))])
    if found:
        found[0] = found[0]._replace(start=max(found[0].start, start))
        found[-1] = found[-1]._replace(end=min(found[-1].end, end))
    return found


def expanded(ranges: Sequence[BucketRange], first: int = 0, last: int = _LAST) -> list[int]:
    """Return the gid of every bucket between two, both included."""
    found = [UNOWNED] * (last + 1 - first)
    for start, end, gid in within(ranges, first, last):
        found[start - first : end + 1 - first] = [gid] * (end - start + 1)
    return found


def coalesced(spans: Iterable[tuple[int, int]]) -> Ranges:
    """Sort pairs of a first and a last bucket, and merge adjacent ones."""
    merged = joined(BucketRange(*span, UNOWNED) for span in sorted(spans))
    return tuple((it.start, it.end) for it in merged)


def ranges_of(owners: Iterable[int]) -> Iterable[BucketRange]:
    """Yield the ranges of buckets with one owner, given the owner of each bucket."""
    start = 0
    for gid, buckets in groupby(owners):
        end = start + len(list(buckets))
        yield BucketRange(start, end - 1, gid)
        start = end


def joined(ranges: Iterable[BucketRange]) -> tuple[BucketRange, ...]:
    """Return sorted ranges with the neighbours of one group merged."""
    found: list[BucketRange] = []
    for item in ranges:
        if found and found[-1].gid == item.gid and found[-1].end + 1 == item.start:
            found[-1] = BucketRange(found[-1].start, item.end, item.gid)
        else:
            found.append(item)
    return tuple(found)


def overlaid(
    ranges: tuple[BucketRange, ...], changes: Iterable[BucketRange]
) -> tuple[BucketRange, ...]:
    """Return the ranges after some changes. Each change assigns its buckets to its gid."""
    found = list(ranges)
    for change in changes:
        start, end, _ = change
        # `found[first:behind]` has the ranges that the change overlaps or touches. An adjacent
        # range is included, because it has to be merged if it belongs to the same group.
        first = bisect_left(found, (start,))
        if first and found[first - 1].end >= start - 1:
            first -= 1
        behind = bisect_left(found, (end + 2,))
        pieces = [change] if change.gid != UNOWNED else []
        if first < behind:
            before, after = found[first], found[behind - 1]
            if before.start < start:
                pieces.insert(0, before._replace(end=min(before.end, start - 1)))
            if after.end > end:
                pieces.append(after._replace(start=max(after.start, end + 1)))
        found[first:behind] = joined(pieces)
    return tuple(found)


def differences(old: Sequence[BucketRange], new: Sequence[BucketRange]) -> tuple[BucketRange, ...]:
    """Return the ranges of buckets whose gid is not the same in both, with their gid in `new`."""
    # Drop the ranges that are equal at the beginning and at the end.
    same = _same(old, new)
    old, new = old[same:], new[same:]
    same = _same(old[::-1], new[::-1])
    old, new = old[: len(old) - same], new[: len(new) - same]
    # Between two successive edges, neither side changes its gid. So one bucket tells for all.
    edges = {edge for start, end, _ in (*old, *new) for edge in (start, end + 1)}
    return joined(
        BucketRange(start, behind - 1, gid)
        for start, behind in pairwise(sorted(edges))
        if (gid := gid_of(new, start)) != gid_of(old, start)
    )


def _same(old: Sequence[BucketRange], new: Sequence[BucketRange]) -> int:
    """Return the length of the common prefix of two sequences.

    This is a binary search, because Python compares slices much faster than single ranges.
    """
    same = 0
    high = min(len(old), len(new))
    while same < high:
        middle = (same + high + 1) // 2
        if old[same:middle] == new[same:middle]:
            same = middle
        else:
            high = middle - 1
    return same
