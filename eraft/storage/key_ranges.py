"""Key ranges, as sorted lists in which no two ranges overlap or touch."""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import TypeAlias

Range: TypeAlias = tuple[bytes, bytes]
"""The first key and the key after the last one."""


def add_range(ranges: list[Range], start: bytes, end: bytes) -> None:
    """Add a range to a list, and merge it with the ranges that it overlaps or touches."""
    first = bisect_left(ranges, start, key=_end)
    after = bisect_right(ranges, end, key=_start)
    touched = ranges[first:after]
    if touched:
        start = min(start, _start(touched[0]))
        end = max(end, _end(touched[-1]))
    ranges[first:after] = [(start, end)]


def covers(ranges: Sequence[Range], key: bytes) -> bool:
    """Whether one of the ranges in a list has the key."""
    index = bisect_right(ranges, key, key=_start)
    return index > 0 and key < ranges[index - 1][1]


def _start(item: Range) -> bytes:
    return item[0]


def _end(item: Range) -> bytes:
    return item[1]
