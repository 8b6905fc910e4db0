"""Lists, as trees: the items have no names, and are found by rank alone."""

from collections.abc import Iterator

from eraft.shardkv.types.collection import Collection, value_of_item
from eraft.shardkv.types.value_types import LIST


class List(Collection):
    """A sequence of elements. The caller must pass only ranks that exist."""

    __slots__ = ()

    type = LIST

    def elements(self, rank: int, count: int, *, backwards: bool = False) -> Iterator[bytes]:
        """Yield `count` elements from a rank on."""
        return map(value_of_item, self._items(rank, count, backwards=backwards))

    def at(self, rank: int) -> bytes:
        """Return one element."""
        return self._tree.items(rank, 1)[0][1]

    def find(self, element: bytes, rank: int, count: int, *, backwards: bool = False) -> int:
        """Return the first of `count` ranks from `rank` on whose element equals this one, or -1."""
        return self._tree.find(element, rank, count, backwards)

    def insert(self, rank: int, element: bytes) -> None:
        """Insert an element before a rank. A rank equal to the length appends it."""
        self._tree.insert_at(rank, element)

    def push(self, element: bytes, *, left: bool) -> None:
        """Add an element at one end."""
        self._tree.insert_at(0 if left else len(self), element)

    def set(self, rank: int, element: bytes) -> None:
        """Replace an element."""
        self._tree.replace_at(rank, element)

    def remove(self, rank: int, count: int) -> None:
        """Remove `count` elements from a rank on, in logarithmic time."""
        self._tree.remove_ranks(rank, count)
