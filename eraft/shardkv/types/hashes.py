"""Hashes and sets, as trees. Their items are these, with big-endian integers:

    f, u32 crc32(field), field  -> the value, which a set leaves empty
    t, u32 crc32(field), field  -> u64 expiry time in ms, for each field of a hash that has one
    u, u64 expiry time, field   -> nothing

While the root is a leaf, the fields are in the order of their insertion. Redis returns small hashes
in that order, and programs come to rely on it. Once a field gets an expiry time, the items are
sorted, because the sections `t` and `u` need an order. The row of such a hash holds the earliest
expiry time as `FIELD_EXPIRY`. `Hash.open` returns an `ExpiringHash` for it.

The *section* of an item is its first letter. In memory, the earliest expiry time is
`root.field_expiry_ms`, which is 0 if no field expires.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator
from typing import Final

from eraft._impl import primitives, tree
from eraft.shardkv.types.collection import Hashed, name_of_item
from eraft.shardkv.types.keyspace import View
from eraft.shardkv.types.roots import Root
from eraft.shardkv.types.value_types import HASH, NOT_YET_MS, SET

_TIMES = b"t"
_BY_TIME = b"u"
_TIME_BYTES: Final = 8
_FIELD_AT: Final = len(_BY_TIME) + _TIME_BYTES


class Hash(Hashed):
    """Fields with values."""

    __slots__ = ()

    type = HASH
    _section = b"f"

    @classmethod
    def open(cls, view: View, row_key: bytes) -> "Hash":
        root = view.open_root(row_key, HASH)
        return (ExpiringHash if root.field_expiry_ms else Hash)(view, root)

    def get(self, field: bytes) -> bytes | None:
        """Return the value of a field, None if there is none."""
        return self._get(self._name(field))

    def set(self, field: bytes, value: bytes) -> bool:
        """Set a field, which then does not expire; return whether it is new."""
        return self._put(self._name(field), value)

    def update(self, field: bytes, value: bytes) -> None:
        """Set a field, which keeps its expiry time."""
        self.set(field, value)

    def remove(self, field: bytes) -> bool:
        """Remove a field; return whether it was there."""
        return self._remove(self._name(field))

    def items(self, *, values: bool = True) -> Iterator[tuple[bytes, bytes]]:
        """Yield all fields with their values, which may be empty without `values`."""
        return self._fields(0, self.stored_count, values=values)

    def at(self, rank: int, *, values: bool = True) -> tuple[bytes, bytes]:
        """Return one of `items`."""
        return next(self._fields(rank, 1, values=values))


class ExpiringHash(Hash):
    """A hash whose fields may expire. An expired field is *hidden* until a write removes it."""

    __slots__ = ("_expired", "_hidden_ranks")

    @classmethod
    def open(cls, view: View, row_key: bytes) -> "ExpiringHash":
        return cls(view, view.open_root(row_key, HASH))

    def __init__(self, view: View, root: Root) -> None:
        super().__init__(view, root)
        self._expired = 0
        """The number of hidden fields."""
        self._hidden_ranks: list[int] | None = None
        """For each hidden field in order, the number of visible fields before it: see `at`."""
        if 0 < root.field_expiry_ms <= view.now_ms:
            first = self._tree.rank_of(_BY_TIME)
            self._expired = self._tree.rank_of(_BY_TIME + _encode(view.now_ms + 1)) - first
            # A read must not hide a field that a later entry could still see. So this call raises
            # ClockBehind, which delays the read, unless the log's clock has passed these times too.
            view.lives(self._time_at(first + self._expired - 1))

    def __len__(self) -> int:
        return self.stored_count - self._expired

    @property
    def stored_count(self) -> int:
        return self._tree.rank_of(_TIMES) if self.root.field_expiry_ms else len(self._tree)

    def expiry_ms(self, field: bytes) -> int:
        """Return the expiry time of a field, also if that has passed; 0 for none."""
        if not self.root.field_expiry_ms:
            return 0
        return int.from_bytes(self._get(primitives.hashed_name(_TIMES, field)) or b"", "big")

    def _is_hidden(self, field: bytes) -> bool:
        return self._expired > 0 and 0 < self.expiry_ms(field) <= self.view.now_ms

    def __contains__(self, field: bytes) -> bool:
        return not self._is_hidden(field) and super().__contains__(field)

    def get(self, field: bytes) -> bytes | None:
        return None if self._is_hidden(field) else super().get(field)

    def items(self, *, values: bool = True) -> Iterator[tuple[bytes, bytes]]:
        return (it for it in super().items(values=values) if not self._is_hidden(it[0]))

    def at(self, rank: int, *, values: bool = True) -> tuple[bytes, bytes]:
        if self._hidden_ranks is None:
            ranks = sorted(self._rank_of(self._name(it)) for it in self._due(self._expired))
            self._hidden_ranks = [it - before for before, it in enumerate(ranks)]
        # Skip the hidden fields that lie before the visible one with this rank.
        return super().at(rank + bisect_right(self._hidden_ranks, rank), values=values)

    def scan(self, cursor: int, count: int) -> tuple[int, list[bytes]]:
        cursor, fields = super().scan(cursor, count)
        return cursor, [it for it in fields if not self._is_hidden(it)]

    def set(self, field: bytes, value: bytes, expiry_ms: int = 0) -> bool:
        self._remove_if_hidden(field)
        is_new = super().set(field, value)
        self.set_expiry(field, expiry_ms)
        return is_new

    def update(self, field: bytes, value: bytes) -> None:
        self._remove_if_hidden(field)
        super().set(field, value)

    def remove(self, field: bytes) -> bool:
        if self._is_hidden(field) or not self._remove_whole(field):
            return False
        if not self:
            # Only hidden fields are left. Remove them too, so that the key is deleted.
            self.remove_expired(self._expired)
        return True

    def set_expiry(self, field: bytes, expiry_ms: int) -> None:
        """Give a stored field another expiry time, 0 for none."""
        old_ms = self.expiry_ms(field)
        name = primitives.hashed_name(_TIMES, field)
        if expiry_ms == old_ms:
            return
        if not self.root.field_expiry_ms:
            self._sort_root()
        if old_ms:
            self._remove(_BY_TIME + _encode(old_ms) + field)
        if expiry_ms:
            self._put(name, _encode(expiry_ms))
            self._put(_BY_TIME + _encode(expiry_ms) + field, b"")
        else:
            self._remove(name)
        if old_ms == self.root.field_expiry_ms or 0 < expiry_ms < self.root.field_expiry_ms:
            self._note_earliest()

    def remove_expired(self, max_count: int) -> None:
        """Remove up to `max_count` expired fields, the earliest first.

        If all fields of the hash have expired, remove them all at once, however many they are.
        """
        if self._expired and not self:
            self.clear()
            self._expired = self.root.field_expiry_ms = 0
            self._report_expiry()
        for field in list(self._due(min(max_count, self._expired))):
            self._remove_if_hidden(field)

    def suspend_expiry(self, is_suspended: bool) -> None:
        """Let no field expire while the hash is incomplete, or let them again.

        A hash is incomplete while a restore adds its fields in pieces. Its earliest time is then
        NOT_YET_MS, which never comes.
        """
        if self.root.field_expiry_ms and is_suspended:
            self.root.field_expiry_ms = NOT_YET_MS
        elif self.root.field_expiry_ms:
            self._note_earliest()

    def _remove_if_hidden(self, field: bytes) -> None:
        if self._is_hidden(field):
            self._remove_whole(field)
            self._expired -= 1
            self._report_expiry()

    def _remove_whole(self, field: bytes) -> bool:
        self.set_expiry(field, 0)
        return super().remove(field)

    def _report_expiry(self) -> None:
        """Put `hexpired` before the command's own notifications, as the fields expired earlier."""
        notifications = self.view.roots.notifications
        if not notifications or notifications[0][1] != b"hexpired":
            notifications.insert(0, (self.root, b"hexpired"))

    def _due(self, count: int) -> Iterator[bytes]:
        """Yield the `count` fields with the earliest expiry times."""
        first = self._tree.rank_of(_BY_TIME) if count else 0
        return (name[_FIELD_AT:] for name in map(name_of_item, self._items(first, count)))

    def _time_at(self, rank: int) -> int:
        name = self._tree.items(rank, 1, False, False)[0][0]
        return int.from_bytes(name[len(_BY_TIME) : _FIELD_AT], "big")

    def _note_earliest(self) -> None:
        """Set `root.field_expiry_ms` from the first item of the section `u`, 0 without one."""
        first = self._tree.rank_of(_BY_TIME)
        self.root.field_expiry_ms = self._time_at(first) if first < len(self._tree) else 0

    def _sort_root(self) -> None:
        """Sort the items of a root that has kept them in the order of their insertion."""
        largest_bytes, state, page = tree.decode_root(self._tree.encode())
        height, items = tree.decode_page(page)
        root = tree.encode_root(largest_bytes, state, tree.encode_page(height, sorted(items)))
        self._tree = self.root.tree = tree.Tree(self.view.roots.pages, root)


def _encode(time_ms: int) -> bytes:
    return time_ms.to_bytes(_TIME_BYTES, "big")


class Set(Hashed):
    """Members without an order."""

    __slots__ = ()

    type = SET
    _section = b"f"

    def __iter__(self) -> Iterator[bytes]:
        return self._members(0, len(self))

    def add(self, member: bytes) -> bool:
        """Add a member; return whether it is new. An old one is no change for WATCH."""
        return member not in self and self._put(self._name(member), b"")

    def remove(self, member: bytes) -> bool:
        """Remove a member; return whether it was there."""
        return self._remove(self._name(member))

    def ranking(self) -> Callable[[bytes], int | None]:
        """Return the function that finds a member's rank in the iteration, None for others."""
        # A root that is a leaf has the order of insertion, so a search by name gives no rank.
        if not self._tree.height:
            return {member: rank for rank, member in enumerate(self)}.get
        return lambda member: self._rank_of(self._name(member)) if member in self else None

    def at(self, rank: int) -> bytes:
        """Return the member at a rank of the iteration."""
        return next(self._members(rank, 1))
