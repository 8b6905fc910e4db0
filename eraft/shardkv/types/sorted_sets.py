"""Sorted sets, as trees with two sections that have an item for each member:

    m, u32 crc32(member), member    -> score
    s, score, member                -> nothing

A score is a big-endian double, changed so that its bytes sort as the numbers do: a positive score
gets its sign bit set, and a negative one gets all bits inverted. -0 is stored as 0.

A *section* is the items whose names begin with the same letter. All of `m` comes before `s`, so the
member of rank r has its item of `s` at rank `len(self) + r` of the tree. `ties.py` keeps long
members in their order.
"""

import struct
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from typing import Final

from eraft import features, limits
from eraft._impl import primitives
from eraft.shardkv.errors import CommandError, limit_error
from eraft.shardkv.types.collection import Hashed, gather, name_of_item
from eraft.shardkv.types.ties import Ties
from eraft.shardkv.types.value_types import HASHED_BYTES, SORTED_SET

_BITS = struct.Struct(">Q")
_BY_MEMBER = b"m"
_BY_SCORE = b"s"
_BATCH = 256
"""`remove_ranks` reads this many members at a time, if all members are short."""
_MEMBER_AT = len(_BY_SCORE) + _BITS.size
_SHORT_BYTES: Final = limits.ITEM_NAME_BYTES - _MEMBER_AT
"""The largest member whose name in the section `s` is stored whole."""
_UNORDERED: Final = limit_error(
    b"an earlier release has stored long members of this range out of order:"
    b" order them with ZUNIONSTORE key 1 key, and set the key's TTL again"
)
_by_member = partial(primitives.hashed_name, _BY_MEMBER)


class SortedSet(Hashed):
    """Members in the order of their scores, and then of their bytes. No score is NaN."""

    __slots__ = ()

    type = SORTED_SET
    _section = _BY_MEMBER

    def __len__(self) -> int:
        return len(self._tree) // 2

    def __iter__(self) -> Iterator[bytes]:
        # `name_of_item` takes the first of any pair, here the member of (member, score).
        return map(name_of_item, self.members(0, len(self)))

    def score(self, member: bytes) -> float | None:
        """Return the score of a member, None if there is none."""
        stored = self._get(self._name(member))
        return None if stored is None else primitives.decode_score(stored)

    def set(self, member: bytes, score: float, old: float | None) -> None:
        """Give a member a score; `old` is what `score` has returned."""
        if score == old:
            return
        if old is not None:
            name = _BY_SCORE + primitives.encode_score(old) + member
            if not self._remove(name):
                self._ties(name).remove()
        stored = primitives.encode_score(score)
        self._put(self._name(member), stored)
        name = _BY_SCORE + stored + member
        ties = self._ties(name) if len(member) > _SHORT_BYTES else None
        if ties and self._orders(ties) and ties.can_have_labels:
            ties.add()
        else:
            self._put(name, b"")

    def _ties(self, name: bytes) -> Ties:
        return Ties(self.view, self._tree, name)

    def _orders(self, ties: Ties) -> bool:
        """Return whether these ties go by their whole names.

        A move can bring labels to a group that has not logged features.ORDERED_TIES yet.
        """
        return self.view.protocol >= features.ORDERED_TIES or ties.have_labels

    def remove_all(self, members: list[bytes]) -> int:
        """Remove members; return how many were there."""
        count = 0
        for start in range(0, len(members), limits.SORTED_AT_ONCE):
            part = members[start : start + limits.SORTED_AT_ONCE]
            items = self._remove_all([*map(_by_member, part)])
            names = [_BY_SCORE + score + name[HASHED_BYTES:] for name, score in items]
            removed = self._remove_all(names)
            # The names that were not found by their hashes have labels.
            if len(removed) < len(names):
                for name in sorted({*names} - {*map(name_of_item, removed)}):
                    self._ties(name).remove()
            count += len(items)
        return count

    def rank_of(self, score: float, member: bytes = b"") -> int:
        """Return the number of members before where this one is, or would be."""
        name = _BY_SCORE + primitives.encode_score(score) + member
        if len(member) > _SHORT_BYTES:
            ties = self._ties(name)
            if ties.are_ordered and self._orders(ties):
                return ties.rank() - len(self)
        return self._rank_of(name) - len(self)

    def check_order(self, member: bytes, score: float) -> None:
        """Raise CommandError if the members that begin as this one does are out of order."""
        is_checked = len(member) > _SHORT_BYTES and self.view.protocol >= features.ORDERED_TIES
        if is_checked:
            name = _BY_SCORE + primitives.encode_score(score) + member
            if not self._ties(name).are_ordered:
                raise CommandError(_UNORDERED)

    def ranking(self) -> Callable[[bytes], int | None]:
        """Return the function that finds a member's rank, None for others."""
        return lambda it: None if (score := self.score(it)) is None else self.rank_of(score, it)

    def rank_above(self, score: float) -> int:
        """Return the number of members whose scores are at most this one."""
        # Adding 1 to the stored form of a score gives the next higher score.
        following = _BITS.pack(_BITS.unpack(primitives.encode_score(score))[0] + 1)
        return self._rank_of(_BY_SCORE + following) - len(self)

    def rank_by_bytes(self, member: bytes, *, above: bool) -> int:
        """Return the number of members below this one. With `above`, count the member itself too.

        That has a meaning only if the members are in the order of their bytes.
        """
        if not self:
            return 0
        _, score = self.at(0)
        # If all members have one score, as usual, the tree finds the rank. Otherwise bisect.
        if self.rank_above(score) == len(self):
            self.check_order(member, score)
            rank = self.rank_of(score, member)
            if above and self.score(member) is not None:
                rank += 1
            return rank
        bisect = bisect_right if above else bisect_left
        return bisect(range(len(self)), member, key=lambda rank: self.at(rank)[0])

    def at(self, rank: int) -> tuple[bytes, float]:
        """Return the member at an existing rank, with its score."""
        return next(self.members(rank, 1))

    def members(
        self, rank: int, count: int, *, backwards: bool = False
    ) -> Iterator[tuple[bytes, float]]:
        """Yield `count` existing members with their scores, from a rank on."""
        items = self._items(len(self) + rank, count, backwards=backwards)
        return map(primitives.scored_member, map(name_of_item, items))

    def remove_ranks(self, rank: int, count: int) -> None:
        """Remove `count` existing members from a rank on.

        They are adjacent in the section `s`, but scattered over the section `m`. If fewer members
        stay than go, it is cheaper to clear `m` and to rebuild it from `s`.
        """
        tree = self._tree
        length = len(self)
        left = length - count
        if not left:
            self.clear()
        elif count > max(left, limits.REMOVED_AT_ONCE):
            tree.remove_ranks(length + rank, count)
            tree.remove_ranks(0, length)
            for name in chain.from_iterable(self._by_score(0, left, shift=1)):
                if len(name) > limits.ITEM_NAME_BYTES and self.view.budget.is_logged:
                    # A long name gets a row of its own, which `gather` charges to the memory
                    # budget. Older releases do not, so this waits until the log has a budget.
                    gather(self.view, len(name))
                # Make the item of `m` from the name in `s`: one letter, the score and the member.
                self._put(self._name(name[_MEMBER_AT:]), name[1:_MEMBER_AT])
        else:
            for names in self._by_score(length + rank, count, shift=-1):
                self._remove_all([_by_member(name[_MEMBER_AT:]) for name in names])
            tree.remove_ranks(left + rank, count)

    def _by_score(self, rank: int, count: int, shift: int) -> Iterator[list[bytes]]:
        """Yield the names of `count` items of the section `s`, from `rank` on, in batches.

        For each name, the caller adds an item to the section `m` (`shift` is 1) or removes one
        (-1). That moves the ranks of the items which are still to come.
        """
        done = 0
        while done < count:
            # `largest_bytes` is not 0 if some member is long. Then hold only one at a time.
            batch = min(count - done, 1 if self._tree.largest_bytes else _BATCH)
            yield [name for name, _ in self._items(rank + done * (1 + shift), batch)]
            done += batch
