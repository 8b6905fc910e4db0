"""`State`, the mapping that a method sees as `self.state`.

A `Transaction` makes one `State` for each object that its call uses. The state loads items from the
stored rows on demand, and keeps all changes in a buffer. When the method has returned, the
transaction collects the changed rows with `_changes`. `layout.py` describes the rows.
"""

from __future__ import annotations

from collections.abc import Iterator, MutableMapping
from dataclasses import dataclass
from heapq import merge
from operator import itemgetter
from typing import Any, Final, Protocol

from eraft import limits
from eraft.objects import encoding, keys, layout
from eraft.storage.rows import prefix_end

_ABSENT: Final = object()
_CLEARED_SINGLY: Final = 256
"""The maximum number of items that `clear` deletes one by one. Stored logs depend on this value.

A larger state is deleted as a range. That takes constant time, but many deleted ranges would slow
down the store's reads."""
_MUTABLE: Final = (list, dict, tuple)
"""The types of values that a method can change in place. A tuple counts, as it may hold a list."""


class Storage(Protocol):
    """The part of `Transaction` through which a state reads the stored rows."""

    def get(self, row_key: bytes) -> bytes | None: ...
    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]: ...
    # Notes that the call depends on a row, or on a whole object if this is its prefix. If the call
    # waits, a change there wakes it.
    def watch(self, row_key: bytes) -> None: ...
    def check_writable(self) -> None: ...
    # Called before a method gets a value that it can change in place.
    def protect(self, item: Item) -> None: ...


@dataclass(slots=True, eq=False)
class Item:
    """An item that the call has used."""

    stored: bytes | None
    key: Any = None
    value: Any = _ABSENT
    is_assigned: bool = False


class State(MutableMapping[Any, Any]):
    """The state of an object. It works like a dict, but iterates in the order of its keys.

    A method's changes go into a buffer, which is stored when the method returns. That includes
    changes in place, as in `self.state["names"].append(name)`. An exception discards the buffer.
    """

    def __init__(self, storage: Storage, object_id: bytes) -> None:
        self._storage = storage
        self._prefix = layout.ITEMS + object_id
        self._length_key = layout.LENGTHS + object_id
        self._items: dict[bytes, Item] = {}
        """The buffer: the items that the call has used, by the keys of their rows."""
        self._growth = 0
        """How many items the call has added, less those that it has deleted."""
        self._is_cleared = False
        """Whether all stored rows are to be deleted as a range, before the other changes."""

    def __getitem__(self, key: Any) -> Any:
        value = self._value_of(self._item(key))
        if value is _ABSENT:
            raise KeyError(key)
        return value

    def get(self, key: Any, default: Any = None) -> Any:
        value = self._value_of(self._item(key))
        return default if value is _ABSENT else value

    def __setitem__(self, key: Any, value: Any) -> None:
        self._storage.check_writable()
        item = self._item(key)
        if item.value is _ABSENT:
            self._growth += 1
            item.key = key
        item.value = value
        item.is_assigned = True

    def __delitem__(self, key: Any) -> None:
        self._storage.check_writable()
        item = self._item(key)
        if item.value is _ABSENT:
            raise KeyError(key)
        self._growth -= 1
        item.value = _ABSENT
        item.is_assigned = True

    def __len__(self) -> int:
        self._storage.watch(self._length_key)
        stored = self._stored(self._length_key)
        length: int = 0 if stored is None else encoding.decode(stored)
        return length + self._growth

    def __iter__(self) -> Iterator[Any]:
        """Yield the keys. The items stay out of the buffer, as they may not all fit into memory."""
        for row_key, stored in self._rows(self._prefix, prefix_end(self._prefix)):
            item = self._items.get(row_key) or _decoded(stored)
            if item.value is not _ABSENT:
                yield item.key

    def clear(self) -> None:
        self._storage.check_writable()
        if len(self) <= _CLEARED_SINGLY:
            for key in self:
                del self[key]
            return
        self._items.clear()
        self._growth = 0
        self._is_cleared = True

    def range(self, start: Any = None, stop: Any = None) -> Iterator[tuple[Any, Any]]:
        """Yield the keys and values for `start <= key < stop`. None is no bound."""
        first = self._prefix if start is None else self._prefix + keys.encode(start)
        end = prefix_end(self._prefix) if stop is None else self._prefix + keys.encode(stop)
        return self._scan(first, end)

    def prefixed(self, *prefix: Any) -> Iterator[tuple[Any, Any]]:
        """Yield the keys and values for the tuple keys that begin with these items."""
        first = self._prefix + keys.tuple_prefix(prefix)
        return self._scan(first, prefix_end(first))

    def _scan(self, start: bytes, end: bytes) -> Iterator[tuple[Any, Any]]:
        for row_key, stored in self._rows(start, end):
            item = self._items.get(row_key) or self._load(row_key, stored)
            if item.value is not _ABSENT:
                yield item.key, self._value_of(item)

    def _value_of(self, item: Item) -> Any:
        if isinstance(item.value, _MUTABLE):
            self._storage.protect(item)
        return item.value

    def _rows(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes | None]]:
        """Yield the row keys of a range, each with its stored row.

        The method may change the state meanwhile, but does not see the keys that it adds.
        """
        self._storage.watch(self._prefix)
        added = sorted(
            (row_key, None)
            for row_key, item in self._items.items()
            if item.stored is None and item.value is not _ABSENT and start <= row_key < end
        )
        stored = () if self._is_cleared else self._storage.scan(start, end)
        for row_key, row in merge(stored, added, key=itemgetter(0)):
            # The method may clear the state during the scan, which makes the stored rows void.
            yield row_key, None if self._is_cleared else row

    def _stored(self, row_key: bytes) -> bytes | None:
        return None if self._is_cleared else self._storage.get(row_key)

    def _item(self, key: Any) -> Item:
        row_key = self._prefix + keys.encode(key)
        if len(row_key) > limits.OBJECT_KEY_BYTES:
            raise ValueError(
                f"a key of {len(row_key)} bytes: the limit is {limits.OBJECT_KEY_BYTES}"
            )
        self._storage.watch(row_key)
        return self._items.get(row_key) or self._load(row_key, self._stored(row_key))

    def _load(self, row_key: bytes, stored: bytes | None) -> Item:
        item = self._items[row_key] = _decoded(stored)
        return item

    def _changes(self) -> dict[bytes, bytes | None]:
        """Return the rows that differ from the stored ones, with None for a deleted one."""
        changes = {}
        for row_key, item in self._items.items():
            may_differ = item.is_assigned or isinstance(item.value, _MUTABLE)
            if may_differ and (row := _row_of(item)) != item.stored:
                changes[row_key] = row
        if self._growth or self._is_cleared:
            length = len(self)
            changes[self._length_key] = encoding.encode(length) if length else None
        return changes


def _decoded(stored: bytes | None) -> Item:
    return Item(None) if stored is None else Item(stored, *encoding.decode(stored))


def _row_of(item: Item) -> bytes | None:
    if item.value is _ABSENT:
        return None
    row = encoding.encode([item.key, item.value])
    if len(row) > limits.OBJECT_VALUE_BYTES:
        raise ValueError(
            f"a value of {len(row)} bytes: the limit is {limits.OBJECT_VALUE_BYTES}."
            " Spread it over several keys"
        )
    return row
