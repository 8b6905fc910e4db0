"""The order of long members of a sorted set whose scores and first bytes are equal: *ties*.

A tree stores only the first limits.ITEM_NAME_BYTES of a name, and a suffix (see `collection.py`).
For one such name the suffix is its SHA-256. Once a second name has the same first bytes, both get a
*label* as their suffix instead: a big-endian number of LABEL_BYTES that ascends with the whole
names. So the order of the tree is the order of the names, and every rank is right.

A new name gets a label between those of its neighbours. If none is free, a window of neighbours is
spread out evenly. That is the list labelling of Dietz and Sleator, which costs a logarithmic number
of new labels for each name on average.

Before features.ORDERED_TIES, ties kept their hashes, and so were in no meaningful order. They get
labels with the next name that joins them, unless they are very many. Digests cover the labels, so
their choice is part of the stored format.
"""

from bisect import bisect_left
from typing import Final

from eraft import limits
from eraft._impl import tree as trees
from eraft.shardkv.types.collection import gather, split_long, value_of_long
from eraft.shardkv.types.keyspace import View

LABEL_BYTES: Final = 24
"""This differs from the size of a hash, which tells the two kinds of suffix apart."""
_LABELS: Final = 1 << 8 * LABEL_BYTES
_STEP: Final = 1 << 128
"""The distance of a new first or last label from its neighbour. Halving the room instead would use
it up after 192 names in ascending order."""
_SPACING_POWER: Final = 4
"""A window of n names is wide enough if its labels can be n ** _SPACING_POWER apart."""
_ABOVE_SUFFIXES: Final = b"\xff" * 33


class Ties:
    """The items of a tree that begin as a long name does. Use the object for one change at most."""

    __slots__ = ("_end", "_name", "_prefix", "_start", "_tree", "_view")

    def __init__(self, view: View, tree: trees.Tree, name: bytes) -> None:
        self._view = view
        self._tree = tree
        self._name = name
        self._prefix = name[: limits.ITEM_NAME_BYTES]
        self._start = tree.rank_of(self._prefix + b"\0")
        self._end = tree.rank_of(self._prefix + _ABOVE_SUFFIXES)

    def __len__(self) -> int:
        return self._end - self._start

    @property
    def have_labels(self) -> bool:
        """Whether there are any items, and these have labels."""
        return bool(self) and len(self._suffix_at(self._start)) == LABEL_BYTES

    @property
    def can_have_labels(self) -> bool:
        """Whether the items have labels, or are few enough to get them from one bounded command."""
        return len(self) <= limits.OLD_TIES_ORDERED or self.have_labels

    @property
    def are_ordered(self) -> bool:
        """Whether the items are in the order of their whole names."""
        return len(self) < 2 or self.have_labels

    def rank(self) -> int:
        """Return the number of the tree's items below the name; they must be ordered."""
        return bisect_left(range(self._end), self._name, self._start, key=self._name_at)

    def add(self) -> None:
        """Add the name, which is new, to items that exist."""
        if not self.have_labels:
            self._spread(self._start, self._end)
            return
        rank = self.rank()
        low, high = self._labels_around(rank, rank)
        distance = min((high - low) // 2, _STEP)
        if not distance:
            self._spread(*self._window(rank))
        elif rank == self._start:
            self._put(high - distance, self._name)
        elif rank == self._end:
            self._put(low + distance, self._name)
        else:
            self._put((low + high) // 2, self._name)

    def remove(self) -> None:
        """Remove the name, which is among items that have labels."""
        self._tree.remove_ranks(self.rank(), 1)

    def _window(self, rank: int) -> tuple[int, int]:
        """Return the first rank and the end of the items around a rank that have room to spread."""
        reach = 1
        while True:
            start = max(rank - reach, self._start)
            end = min(rank + reach, self._end)
            low, high = self._labels_around(start, end)
            gaps = end - start + 2
            if (high - low) // gaps >= gaps**_SPACING_POWER or end - start == len(self):
                return start, end
            reach *= 2

    def _spread(self, start: int, end: int) -> None:
        """Give the items of these ranks, and the new name, labels at equal distances."""
        low, high = self._labels_around(start, end)
        names = [self._name]
        for rank in range(start, end):
            names.append(self._name_at(rank))
            if not self._view.budget.is_waived:
                gather(self._view, len(names[-1]))
        self._tree.remove_ranks(start, end - start)
        distance = (high - low) // (len(names) + 1)
        for number, name in enumerate(sorted(names), start=1):
            self._put(low + number * distance, name)

    def _labels_around(self, start: int, end: int) -> tuple[int, int]:
        """Return the labels before and behind these ranks, or numbers just beyond all labels."""
        low = self._label_at(start - 1) if start > self._start else -1
        high = self._label_at(end) if end < self._end else _LABELS
        return low, high

    def _put(self, label: int, name: bytes) -> None:
        self._view.work(len(name))
        self._tree.put(self._prefix + label.to_bytes(LABEL_BYTES, "big"), value_of_long(name, b""))

    def _label_at(self, rank: int) -> int:
        return int.from_bytes(self._suffix_at(rank), "big")

    def _suffix_at(self, rank: int) -> bytes:
        ((stored, _),) = self._tree.items(rank, 1, False, False)
        return stored[limits.ITEM_NAME_BYTES :]

    def _name_at(self, rank: int) -> bytes:
        ((_, value),) = self._tree.items(rank, 1)
        name, _ = split_long(value)
        return name
