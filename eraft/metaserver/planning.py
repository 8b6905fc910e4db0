"""The move planner: the bucket moves to open next.

`node/moves/planner.py` calls `next_moves` on the metaserver's leader. The choice depends only on
the table and on which groups can be reached, so a new leader resumes where the last one stopped.

The load on the groups should be low and even. So a group is the source of at most two long ranges
of buckets at a time, or of many short ones, and the same limit holds for a target. With two moves,
one can copy data while the other begins or ends.

A *way* is the pair of a source group and a target group.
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
    """The reason why some wanted moves cannot be opened, for operators. It is "" if they wait only
    for other moves."""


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
    # A group with an `origin` is being recovered, and takes part in no move meanwhile.
    served = {gid for gid in reachable if gid in table.groups and not table.groups[gid].origin}
    unreachable = {gid for way in pending for gid in way} - served
    waits = ""
    if unreachable:
        waits = f"no leader is known of group {', '.join(map(str, sorted(unreachable)))}"
        pending = {way: found for way, found in pending.items() if unreachable.isdisjoint(way)}
    return Next(tuple(_chosen(table, pending)), waits)


def _pending(table: ConfigTable) -> _Pending:
    """Return the ranges of buckets that have to move and are in no open move, by their way."""
    owners = table.settled_owners()
    found: _Pending = {}
    for start, end, dst in table.wanted:
        for first, last, src in ranges_of(owners[start : end + 1]):
            # `settled_owners` has UNOWNED for the buckets of open moves.
            if src != UNOWNED:
                plan = Plan(start + first, start + last, src, dst)
                found.setdefault((src, dst), deque()).append(plan)
    return found


def _chosen(table: ConfigTable, pending: _Pending) -> Iterable[Plan]:
    """Yield the moves to open, one after the other, and take them out of `pending`."""
    owners = table.owners_after_moves()
    counts = Counter(owners)
    gives = _Load()
    receives = _Load()
    for move in table.moves:
        gives.add(move.src, move)
        receives.add(move.dst, move)

    def order(way: tuple[int, int]) -> tuple[float, int, int]:
        """Return the sort key. The target with the fewest buckets for its weight comes first."""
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
        if order(way) > known:
            # The sort key is stale, because a move that was chosen meanwhile has one of the groups.
            heapreplace(heap, (order(way), way))
            continue
        span = pending[way].popleft()
        plan = _cut(span, owners, table.mode)
        # The move takes one end of the range. The rest goes back into the queue.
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

    If the bucket before the range has the same owner, the part is cut from the end of the range,
    and otherwise from its beginning.

    In standalone mode, a move has at most one database. The reason is that after a FLUSHDB, the
    target of a move deletes all that it has copied.
    """
    start = span.start
    end = span.end
    src = span.src
    dst = span.dst
    databases = buckets_within(start, end) if mode == STANDALONE else []
    if start > 0 and owners[start - 1] == src:
        # Begin behind the last database but one, so that the move has only the last one.
        start = databases[-2] + 1 if len(databases) > 1 else start
        return Plan(max(start, end - limits.MOVE_BUCKETS + 1), end, src, dst)
    # End before the second database, so that the move has only the first one.
    end = databases[1] - 1 if len(databases) > 1 else end
    return Plan(start, min(end, start + limits.MOVE_BUCKETS - 1), src, dst)
