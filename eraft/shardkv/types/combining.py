"""Intersections and differences of sets and sorted sets, for commands such as SINTER and ZDIFF.

The functions keep the work linear in the total size of the keys, and count it as steps, so that a
command which would run for too long fails.

A *step* is the unit of that count: reading an element is one, and a lookup is limits.LOOKUP_STEPS.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from typing import Final, TypeAlias, TypeVar

from eraft import limits
from eraft.shardkv.types.collection import count_steps, expect_steps, paced
from eraft.shardkv.types.hashes import Set
from eraft.shardkv.types.sorted_sets import SortedSet

Members: TypeAlias = Set | SortedSet
M = TypeVar("M", bound=Members)

_MARK_LOOKUPS: Final = 3
"""Reading a member and finding its rank in another key costs as much as this many lookups. Logs
depend on it."""


def distinct(found: Sequence[M]) -> list[M]:
    """Return the collections in their order, each key once."""
    return list({it.root.row_key: it for it in found}.values())


def _has(found: Members, member: bytes) -> bool:
    """Return whether this is a member, and count the steps for that."""
    count_steps(found.view, limits.LOOKUP_STEPS, len(member))
    return member in found


def common(found: Sequence[Members]) -> Iterator[bytes]:
    """Yield the members that are in all collections, in the order of the smallest one."""
    smallest, *others = sorted(distinct(found), key=len)
    for member in smallest:
        count_steps(smallest.view, 1, len(member))
        if all(_has(other, member) for other in others):
            yield member


def only_in(first: Members, others: Sequence[Members]) -> Callable[[int, bytes], bool]:
    """Return the test of whether a member of `first`, with its rank, is in none of the others.

    Keys that are much smaller than `first` are read at once, and each of their members marks its
    rank in `first`. Only in the large keys does the test look each member up.
    """
    view = first.view
    length = len(first)
    small: list[Members] = []
    large: list[Members] = []
    for other in paced(view, distinct(others)):
        if len(other) * _MARK_LOOKUPS < length:
            small.append(other)
        else:
            large.append(other)
    marked = _ranks_in(first, small) if small else None

    def is_kept(rank: int, member: bytes) -> bool:
        count_steps(view, 1, len(member))
        return not (marked and marked[rank]) and not any(_has(it, member) for it in large)

    return is_kept


def _ranks_in(first: Members, others: list[Members]) -> bytearray:
    """Return 1 for each rank of `first` whose member is in one of the others, otherwise 0."""
    steps = _MARK_LOOKUPS * limits.LOOKUP_STEPS
    expect_steps(first.view, steps * sum(map(len, others)))
    marked = bytearray(len(first))
    rank_of = first.ranking()
    for member in chain.from_iterable(others):
        count_steps(first.view, steps, len(member))
        if (rank := rank_of(member)) is not None:
            marked[rank] = 1
    return marked
