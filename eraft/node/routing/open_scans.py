"""The groups and buckets that each unfinished SCAN at this node has to cover, in cluster mode.

A client scans each master in turn. If a group gets another leader in the middle of a scan, this
node has to continue scanning it, because the client may be done with the new leader's node, or may
never ask it. The cursor has no room for the groups, and a client may send each call over another
connection. So the node remembers the groups by the cursor, and also their buckets, to notice if one
moves away. Each scan has cursors of its own, as they are drawn from the gap between two keys.
`clients/cluster/keyspace_scans.py` executes the scans.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from eraft import limits


def bucket_bits(ranges: Iterable[tuple[int, int]]) -> int:
    """Return a number with a bit for each bucket of disjoint ranges, which include both ends."""
    return sum((1 << (last + 1)) - (1 << first) for first, last in ranges)


class Coverage(NamedTuple):
    """The keys that a scan has to return."""

    gids: frozenset[int] = frozenset()
    buckets: int = 0
    """A bit for each bucket that the groups have served during the scan."""

    def union(self, other: Coverage) -> Coverage:
        """Return the coverage of both."""
        return Coverage(self.gids | other.gids, self.buckets | other.buckets)


class OpenScans:
    """The last limits.OPEN_SCANS cursors that clients have got and not used."""

    def __init__(self) -> None:
        self._by_cursor: dict[int, Coverage] = {}
        """Oldest first."""

    def coverage(self, cursor: int) -> Coverage | None:
        """Return what the scan with this cursor has covered so far, None if that is unknown."""
        return self._by_cursor.get(cursor) if cursor else Coverage()

    def advance(self, cursor: int, next_cursor: int, coverage: Coverage) -> None:
        """Note that a call with `cursor` has had this coverage, and returned `next_cursor`."""
        by_cursor = self._by_cursor
        by_cursor.pop(cursor, None)
        if next_cursor:
            # Two scans can get the same cursor by chance, and neither may miss a group then.
            by_cursor[next_cursor] = coverage.union(by_cursor.pop(next_cursor, Coverage()))
            if len(by_cursor) > limits.OPEN_SCANS:
                del by_cursor[next(iter(by_cursor))]
