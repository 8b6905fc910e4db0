"""The move planner: the bucket moves to open next.

`next_moves` decides from the table and from which groups can be reached, so that a new leader of
the metaserver resumes where the last one stopped. To keep the load on the groups low and even, each
gives two long ranges of buckets at the same time, or many short ones, and receives no more. So one
is copied while the other begins or ends.
"""

from collections import Counter, deque
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from heapq import heapify, heappop, heapreplace

from eraft import limits
from eraft.databases import STANDALONE, buckets_within
from eraft.metaserver.bucket_ranges import ranges_of
from eraft.metaserver.operations import Plan
from eraft.metaserver.parts import UNOWNED, Move
from eraft.metaserver.table import ConfigTable

_Pending = dict[tuple[int, int], deque[Plan]]
"""The ranges of buckets that have to move, in order, by source and destination group."""


@dataclass(slots=True, frozen=True)
class Next:
    """The next moves, which can all be opened at the same time."""

    plans: tuple[Plan, ...] = ()
    waits: str = ""
    """Why buckets have to wait although their groups have nothing else to do, for operators."""


def next_moves(table: ConfigTable, reachable: Collection[int], *, held: bool = False) -> Next:
    """Return the moves to open now; `reachable` are the groups that have a leader.

    While moves are `held` for a backup, there are none.
    """
    if not table.wanted:
        return Next()
    if table.paused:
        return Next(waits="moves are paused")
    if held:
        return Next(waits="a backup is being made")
    pending = _pending(table)
    served = {gid for gid in reachable if gid in table.groups and not table.groups[gid].origin}
    unreachable = {gid for way in pending for gid in way} - served
    waits = ""
    if unreachable:
        waits = f"no leader is known of group {', '.join(map(str, sorted(unreachable)))}"
        pending = {way: found for way, found in pending.items() if unreachable.isdisjoint(way)}
    return Next(tuple(_chosen(table, pending)), waits)


def _pending(table: ConfigTable) -> _Pending:
    """Return the ranges of buckets that have to move from one group to another and do not yet."""
    owners = table.settled_owners()
    found: _Pending = {}
    for start, end, dst in table.wanted:
        for first, last, src in ranges_of(owners[start : end + 1]):
            if src != UNOWNED:
                plan = Plan(start + first, start + last, src, dst)
                found.setdefault((src, dst), deque()).append(plan)
    return found


def _chosen(table: ConfigTable, pending: _Pending) -> Iterable[Plan]:
    """Yield the moves to open, one after the other, and take them out of `pending`."""
    owners = table.owners_after_moves()
    counts = Counter(owners)
    gives, receives = _Load(), _Load()
    for move in table.moves:
        gives.add(move.src, move)
        receives.add(move.dst, move)

    def order(way: tuple[int, int]) -> tuple[float, int, int]:
        """Sort the group with the fewest buckets for its weight first, as the one to receive."""
        src, dst = way
        return counts[dst] / table.groups[dst].weight, -counts[src], pending[way][0].start

    heap = [(order(way), way) for way in pending]
    heapify(heap)
    left = limits.MOVES_OPEN - len(table.moves)
    while heap and left > 0:
        known, way = heap[0]
        src, dst = way
        if not (pending[way] and gives.allow(src) and receives.allow(dst)):
            heappop(heap)
            continue
        if order(way) > known:  # one of the groups takes part in a move that was chosen meanwhile
            heapreplace(heap, (order(way), way))
            continue
        span = pending[way].popleft()
        plan = _cut(span, owners, table.mode)
        if plan.start > span.start:
            pending[way].appendleft(Plan(span.start, plan.start - 1, src, dst))
        elif plan.end < span.end:
            pending[way].appendleft(Plan(plan.end + 1, span.end, src, dst))
        gives.add(src, plan)
        receives.add(dst, plan)
        size = plan.end - plan.start + 1
        owners[plan.start : plan.end + 1] = [dst] * size
        counts[src] -= size
        counts[dst] += size
        left -= 1
        yield plan


class _Load:
    """The number of open moves that each group gives, or receives, and their buckets."""

    def __init__(self) -> None:
        self._moves = Counter[int]()
        self._buckets = Counter[int]()

    def add(self, gid: int, move: Plan | Move) -> None:
        """Count a move of a group."""
        self._moves[gid] += 1
        self._buckets[gid] += move.end - move.start + 1

    def allow(self, gid: int) -> bool:
        """Whether a group may take part in one more."""
        few = self._moves[gid] < limits.GROUP_MOVES
        return few and self._buckets[gid] <= limits.MOVE_BUCKETS


def _cut(span: Plan, owners: list[int], mode: str) -> Plan:
    """Return the part of a range that moves first, so that its owner's range is not split.

    A move has at most one database: after a FLUSHDB, its target deletes all that it has copied.
    """
    start, end, src, dst = span.start, span.end, span.src, span.dst
    databases = buckets_within(start, end) if mode == STANDALONE else []
    if start > 0 and owners[start - 1] == src:
        start = databases[-2] + 1 if len(databases) > 1 else start
        return Plan(max(start, end - limits.MOVE_BUCKETS + 1), end, src, dst)
    end = databases[1] - 1 if len(databases) > 1 else end
    return Plan(start, min(end, start + limits.MOVE_BUCKETS - 1), src, dst)
