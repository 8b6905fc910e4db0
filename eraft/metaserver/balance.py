"""Balancing of buckets (hash slots) among groups, by weight.

These pure functions compute the wanted owner of each bucket, as a list of gids. The state machine
uses `first_assignment` when a cluster opens. `bucket_moves.py` uses `rebalanced` for a rebalance,
and `vacated` when a group leaves.

Buckets change groups only at the ends of ranges, so that the ranges stay few. Each range with one
owner is an entry in the clients' slot map, which they read again after each change.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from heapq import heapify, heapreplace

from eraft.metaserver.bucket_ranges import ranges_of
from eraft.types import BUCKETS


def shares(
    weights: Mapping[int, int], total: int = BUCKETS, counts: Mapping[int, int] | None = None
) -> dict[int, int]:
    """Return the number of buckets per gid, in proportion to the weights (each at least 1).

    Every share is the ideal one rounded down or up, and the shares sum to `total`. The rounding
    favours groups that have more than the lower number in `counts`, because then fewer buckets
    move; otherwise it is the largest remainder method. Equal remainders go to the lower gid.
    """
    sum_of_weights = sum(weights.values())
    found = {gid: total * weight // sum_of_weights for gid, weight in sorted(weights.items())}
    counts = counts or {}

    def order(gid: int) -> tuple[bool, int, int]:
        remainder = total * weights[gid] % sum_of_weights
        saves_a_move = remainder and counts.get(gid, 0) > found[gid]
        return not saves_a_move, -remainder, gid

    for gid in sorted(found, key=order)[: total - sum(found.values())]:
        found[gid] += 1
    return found


def first_assignment(weights: Mapping[int, int]) -> list[int]:
    """Return the owner of every bucket when the cluster opens: one range per group, by gid."""
    return [gid for gid, count in shares(weights).items() for _ in range(count)]


def rebalanced(
    owners: Sequence[int], weights: Mapping[int, int], loads: Sequence[int] = ()
) -> list[int]:
    """Return the owner of every bucket after the fewest changes that give each group its share.

    Groups without a weight lose all buckets. Each share is within one bucket of the ideal. `loads`
    has measurements for equally long ranges of buckets. If it is given, the load is shared instead
    of the count, and buckets without any load count a little.
    """
    if not loads:
        counts = Counter(owners)
        wanted = shares(weights, counts=counts)
        surplus = {gid: counts[gid] - wanted.get(gid, 0) for gid in {*counts, *weights}}
        return _Shift(owners, surplus, [1] * BUCKETS, {*counts} - {*weights}).run()
    length = BUCKETS // len(loads)
    sum_of_weights = sum(weights.values())
    # The sizes are multiplied by the sum of the weights, so that each group's share, `total *
    # weight`, is a whole number. The 1 gives a bucket without load a size.
    sizes = [(load + 1) * sum_of_weights for load in loads for _ in range(length)]
    total = sum(sizes) // sum_of_weights
    surplus = {gid: -total * weight for gid, weight in weights.items()}
    for gid, size in zip(owners, sizes, strict=True):
        surplus[gid] = surplus.get(gid, 0) + size
    return _Shift(owners, surplus, sizes, {*owners} - {*weights}).run()


def vacated(owners: Sequence[int], gid: int, weights: Mapping[int, int]) -> list[int]:
    """Return the owner of every bucket after group `gid` gave its buckets to those in `weights`.

    No other bucket changes its owner: groups that have more than their share get nothing.
    """
    counts = Counter(owners)
    # Leave out the groups that have more than their share. That changes the shares of the others,
    # so repeat it until no such group is left.
    open_to = dict(weights)
    while True:
        total = counts[gid] + sum(counts[other] for other in open_to)
        wanted = shares(open_to, total, counts)
        full = [other for other, count in wanted.items() if counts[other] > count]
        if not full:
            break
        for other in full:
            del open_to[other]
    surplus = {other: counts[other] - count for other, count in wanted.items()}
    return _Shift(owners, {**surplus, gid: counts[gid]}, [1] * BUCKETS, {gid}).run()


class _Shift:
    """The owners of the buckets while groups with a surplus give some to those that lack some.

    A group's *surplus* is what it has beyond its share. The surpluses sum to 0, and a negative one
    is the amount that a group lacks. `sizes` has the size of each bucket, in the same unit.

    At the end, the groups in `leaving` have no buckets. Every other group misses its share by at
    most the size of the largest bucket, unless it has taken the remainder of a leaving group.
    """

    def __init__(
        self,
        owners: Sequence[int],
        surplus: Mapping[int, int],
        sizes: Sequence[int],
        leaving: Collection[int],
    ) -> None:
        self._owners = [*owners]
        self._rounding = True
        """True in the first pass, in which a bucket moves only if that brings each of the two
        groups nearer to its share. In the second pass, it is enough that the sum of their distances
        shrinks. That pass is mainly for the last buckets of leaving groups."""
        self._surplus = {**surplus}
        self._sizes = sizes
        self._largest = max(sizes)
        self._leaving = leaving
        self._lacking = [(lack, gid) for gid, lack in surplus.items() if gid not in leaving]
        """A heap that begins with the group that lacks most; some entries are out of date."""
        heapify(self._lacking)

    def run(self) -> list[int]:
        """Return the owners at the end."""
        self._distribute()
        self._rounding = False
        self._distribute()
        self._empty()
        return self._owners

    def _distribute(self) -> None:
        """Let each group give its surplus away."""
        held: dict[int, list[tuple[int, int]]] = {}
        for start, end, gid in ranges_of(self._owners):
            held.setdefault(gid, []).append((start, end))
        for gid in sorted(self._surplus):
            if self._surplus[gid] > 0:
                self._give(gid, held.get(gid, []))

    def _empty(self) -> None:
        """Hand out the remaining buckets of leaving groups, which are larger than any deficit."""
        for start, end, giver in ranges_of(self._owners):
            if giver in self._leaving:
                taker = self._neediest()
                self._owners[start : end + 1] = [taker] * (end - start + 1)
                self._surplus[taker] += sum(self._sizes[start : end + 1])

    def _give(self, giver: int, held: list[tuple[int, int]]) -> None:
        """Give away the surplus of a group, which has these ranges of buckets.

        Neighbours come first, because their ranges only become longer. Then short ranges go as a
        whole, and the last one is cut.
        """
        rest: list[tuple[int, int]] = []
        for start, end in held:
            # Offer the start of the range to its left neighbour, and the end to its right one.
            if start > 0:
                start = self._take(self._owners[start - 1], giver, range(start, end + 1))
            if end < BUCKETS - 1:
                end = self._take(self._owners[end + 1], giver, range(end, start - 1, -1))
            if start <= end:
                rest.append((start, end))
        for start, end in sorted(rest, key=lambda span: (span[1] - span[0], span)):
            while start <= end:
                left = self._take(self._neediest(), giver, range(end, start - 1, -1))
                if left == end:
                    break
                end = left

    def _neediest(self) -> int:
        """Return the group that lacks most."""
        while True:
            lack, gid = self._lacking[0]
            if lack == self._surplus[gid]:
                return gid
            heapreplace(self._lacking, (self._surplus[gid], gid))

    def _take(self, taker: int, giver: int, buckets: range) -> int:
        """Give buckets to a group as long as it lacks some and the giver has a surplus.

        Return the first bucket that stays with the giver, or `buckets.stop` if all were taken.
        """
        surplus = self._surplus
        for bucket in buckets:
            size = self._sizes[bucket]
            has = surplus[giver]
            lacks = -surplus.get(taker, 0)
            if min(has, lacks) <= 0:
                return bucket
            if max(has, lacks) < self._largest and giver not in self._leaving:
                # Both groups are near their shares. To go on would move many small buckets for
                # little gain.
                return bucket
            # The bucket is too large to bring the groups nearer to their shares: see `_rounding`.
            if (2 * min(has, lacks) if self._rounding else has + lacks) <= size:
                return bucket
            surplus[giver] -= size
            surplus[taker] += size
            self._owners[bucket] = taker
        return buckets.stop
