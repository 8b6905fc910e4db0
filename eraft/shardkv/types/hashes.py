"""Hashes and sets, as trees: `f, u32 crc32(field), field` -> the value, which a set leaves empty.

While the root is a leaf, the fields are in the order of their insertion. Redis returns small hashes
so, and programs come to rely on it.
"""

from collections.abc import Callable, Iterator

from eraft.shardkv.types.collection import Hashed
from eraft.shardkv.types.value_types import HASH, SET


class Hash(Hashed):
    """Fields with values."""

    __slots__ = ()

    type = HASH
    _section = b"f"

    def get(self, field: bytes) -> bytes | None:
        """Return the value of a field, None if there is none."""
        return self._get(self._name(field))

    def set(self, field: bytes, value: bytes) -> bool:
        """Set a field; return whether it is new."""
        return self._put(self._name(field), value)

    def remove(self, field: bytes) -> bool:
        """Remove a field; return whether it was there."""
        return self._remove(self._name(field))

    def items(self, *, values: bool = True) -> Iterator[tuple[bytes, bytes]]:
        """Yield all fields with their values, which may be empty without `values`."""
        return self._fields(0, len(self), values=values)

    def at(self, rank: int, *, values: bool = True) -> tuple[bytes, bytes]:
        """Return one of `items`."""
        return next(self._fields(rank, 1, values=values))


class Set(Hashed):
    """Members without an order."""

    __slots__ = ()

    type = SET
    _section = b"f"

    def __contains__(self, member: bytes) -> bool:
        return self._get(self._name(member)) is not None

    def __iter__(self) -> Iterator[bytes]:
        return self._members(0, len(self))

    def add(self, member: bytes) -> bool:
        """Add a member; return whether it is new. Otherwise the key has not changed, for WATCH."""
        return member not in self and self._put(self._name(member), b"")

    def remove(self, member: bytes) -> bool:
        """Remove a member; return whether it was there."""
        return self._remove(self._name(member))

    def ranking(self) -> Callable[[bytes], int | None]:
        """Return the function that finds a member's rank in the iteration, None for others."""
        if not self._tree.height:
            return {member: rank for rank, member in enumerate(self)}.get
        return lambda member: self._rank_of(self._name(member)) if member in self else None

    def at(self, rank: int) -> bytes:
        """Return the member at a rank of the iteration."""
        return next(self._members(rank, 1))
