"""Ordered maps with ranks: B-trees whose pages are rows. Every type but the string is one.

The root of a tree is the value in the row of its key, so a small tree needs no other row. All
integers are big-endian:

    root    u32 size of the largest long value, u8 size of the state, state, page
    page    u8 height, u16 count, items
    item    u16 size of the name, u16 size of the value, name, value

The items of a leaf are the elements, in the order of their names. Those of an inner page are its
children: the name is the least that the child may have, empty for the first child, and the value is
`u64 page number, u64 elements below`. These counts give ranks in logarithmic time.

The value of an item with more than limits.ITEM_BYTES is *long*. It has a row of its own, `u8 255,
value`, and the item has `u64 page number, u32 size, u32 crc32` and the top bit of the value's size.

Digests cover every row that a command writes. So these rules are part of the stored format:

- Rows get their numbers from the counter of the bucket, in the order in which they are needed: a
  long value first, and then the parts of pages from the leaf upwards. A long value that replaces
  one keeps its number, as does the first part of a page that is split. The root has none to keep.
- A page with more than limits.PAGE_BYTES is split in two. The first part takes items until it has
  at least half of the page's bytes, but leaves at least one item for the second. If the first or
  last item of the whole tree has changed, all splits are beside that item instead, so that queues
  fill their pages.
- A new leaf's name in its parent is the shortest prefix of its first name that is above all names
  before.
- Pages are never merged. An empty page is removed, and a root with one child becomes that child.
- A page is written if one of its items was put or removed, or if a count in it has changed.
"""

import struct
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable
from itertools import accumulate, pairwise
from typing import Final, NamedTuple, Protocol
from zlib import crc32

from eraft import limits
from eraft.errors import EraftError, ProtocolError

__all__ = [
    "CHILD",
    "LONG",
    "LONG_MARK",
    "DamagedTree",
    "Item",
    "Pages",
    "Tree",
    "check_page",
    "count_elements",
    "decode_page",
    "decode_root",
    "encode_page",
    "encode_root",
]

CHILD: Final = struct.Struct(">QQ")
"""The value of an inner page's item."""
LONG: Final = struct.Struct(">QII")
"""The reference that a leaf's item has in place of a long value."""
LONG_MARK: Final = b"\xff"
"""The first byte of a long value's row. No page is so high."""

_ROOT = struct.Struct(">IB")
_PAGE = struct.Struct(">BH")
_ITEM = struct.Struct(">HH")
_NUMBER = struct.Struct(">Q")
_IS_LONG = 0x8000
_PAGE_KIND = b"\x04"  # `eraft.storage.rows.PAGE`
_GARBAGE_KIND = b"\x0c"  # `eraft.storage.rows.GARBAGE`
_GENERATION = slice(4)
_BUCKET = slice(5, 7)
_ELEMENTS_PER_MEASURED_PAGE = 4
"""To measure a page takes as long as to read so many elements."""
_FIRST, _NEITHER, _LAST = -1, 0, 1
"""Which item of the whole tree has changed."""


class DamagedTree(EraftError):
    """A tree refers to a row that is missing, as after a recovery in the middle of a move."""


class Item(NamedTuple):
    """An item as its page has it."""

    name: bytes
    value: bytes
    is_long: bool = False


class Rows(Protocol):
    """The rows of a replica: this layer cannot import `eraft.storage.replica_rows.ReplicaRows`."""

    def get(self, key: bytes) -> bytes | None:
        """Return the row at the full key, None if there is none."""


def decode_root(root: bytes) -> tuple[int, bytes, bytes]:
    """Return the size of the largest long value, the state and the page of a root."""
    largest_bytes, state_bytes = _ROOT.unpack_from(root)
    end = _ROOT.size + state_bytes
    return largest_bytes, root[_ROOT.size : end], root[end:]


def encode_root(largest_bytes: int, state: bytes, page: bytes) -> bytes:
    """Return the root that `decode_root` takes apart."""
    return _ROOT.pack(largest_bytes, len(state)) + state + page


def decode_page(page: bytes) -> tuple[int, list[Item]]:
    """Return the height and the items of a page; struct.error if it is cut off."""
    height, count = _PAGE.unpack_from(page)
    items = []
    pos = _PAGE.size
    for _ in range(count):
        name_bytes, value_bytes = _ITEM.unpack_from(page, pos)
        start = pos + _ITEM.size
        middle = start + name_bytes
        pos = middle + value_bytes % _IS_LONG
        items.append(Item(page[start:middle], page[middle:pos], value_bytes >= _IS_LONG))
    return height, items


def encode_page(height: int, items: list[Item]) -> bytes:
    """Return the page that `decode_page` takes apart."""
    parts = [_PAGE.pack(height, len(items))]
    for name, value, is_long in items:
        flag = _IS_LONG if is_long else 0
        parts += (_ITEM.pack(len(name), len(value) + flag), name, value)
    return b"".join(parts)


def check_page(page: bytes, *, ordered: bool = True) -> None:
    """Raise ProtocolError unless the sizes, the count and the order in a page are right."""
    try:
        height, items = decode_page(page)
    except struct.error:
        raise ProtocolError(f"a page of {len(page)} bytes is cut off") from None
    if encode_page(height, items) != page or len(page) > limits.CACHED_ROW_BYTES:
        raise ProtocolError(f"a page of {len(page)} bytes does not have {len(items)} items")
    if any(len(it.value) != CHILD.size for it in items if height or it.is_long):
        raise ProtocolError("a page has a reference of the wrong size")
    if height and (not items or items[0].name or any(it.is_long for it in items)):
        raise ProtocolError("an inner page has no first child, or a long value")
    names = [item.name for item in items]
    if (ordered or height) and names != sorted(names):
        raise ProtocolError("the names in a page are out of order")


def count_elements(page: bytes) -> int:
    """Return the number of elements in or below a page."""
    return _count(*decode_page(page))


class Pages:
    """The PAGE rows of a bucket with the changes of one command, which writes them at its end.

    Args:
        rows: The rows of the replica, which are only read.
        row_key: The row key of any key in the bucket.
        on_work: Called with `work_bytes` whenever that exceeds limits.TREE_WORK_BYTES.
    """

    def __init__(self, rows: Rows, row_key: bytes, on_work: Callable[[int], None]) -> None:
        self.work_bytes = 0
        """The work that `on_work` has not been told of."""
        self.first_number = self.next_number = 0
        """The range of the page numbers that the command has allocated; both 0 if there are
        none."""
        self.has_garbage = False
        """Whether the changes have a new row of garbage."""
        self.count = 0
        """How many rows have changed since `limit`. Writes of long values do not count."""
        self._rows = rows
        self._on_work = on_work
        self._prefix = row_key[_GENERATION] + _PAGE_KIND + row_key[_BUCKET]
        self._garbage_prefix = row_key[_GENERATION] + _GARBAGE_KIND + row_key[_BUCKET]
        self._changed: dict[bytes, bytes | None] = {}
        self._max_count = 0
        self._refuse: Callable[[], object] | None = None

    def limit(self, max_count: int, refuse: Callable[[], object]) -> None:
        """Have `refuse` called for each further row once `count` exceeds a number; it may raise."""
        self._max_count = max_count
        self._refuse = refuse

    def _key_of(self, number: int) -> bytes:
        """Return the full key of a PAGE row. Row 0 has the next number of the bucket."""
        return self._prefix + _NUMBER.pack(number)

    def read(self, number: int) -> bytes:
        """Return a row; DamagedTree if there is none."""
        key = self._key_of(number)
        row = self._changed[key] if key in self._changed else self._rows.get(key)
        if not row:
            raise DamagedTree(f"page {number} is missing")
        self.add_work(len(row))
        return row

    def add(self, row: bytes) -> int:
        """Add a row, and return its number."""
        number = self._allocate()
        self.write(number, row)
        return number

    def write(self, number: int, row: bytes | None) -> None:
        """Replace a row, or delete it with None."""
        key = self._key_of(number)
        if self._refuse is not None and key not in self._changed:
            if not (row and row.startswith(LONG_MARK)):
                self.count += 1
            if self.count > self._max_count:
                self._refuse()
        self._changed[key] = row

    def discard(self, page: bytes) -> int:
        """Give up all rows below a page, and return how many of them that deletes.

        Those are the long values of a leaf. An inner page becomes a row of garbage.
        """
        height, items = decode_page(page)
        if height:
            self._changed[self._garbage_prefix + _NUMBER.pack(self._allocate())] = page
            self.has_garbage = True
        self.free_values(items)
        return sum(item.is_long for item in items)

    def free_values(self, items: Iterable[Item]) -> None:
        """Delete the long values of items."""
        for item in items:
            if item.is_long:
                self.write(LONG.unpack(item.value)[0], None)

    def add_work(self, work_bytes: int) -> None:
        """Count work, and tell `on_work` once it is enough."""
        self.work_bytes += work_bytes
        if self.work_bytes > limits.TREE_WORK_BYTES:
            work_bytes, self.work_bytes = self.work_bytes, 0
            self._on_work(work_bytes)

    def take_changes(self) -> dict[bytes, bytes | None]:
        """Return the changed rows by full key, to be written in the order of their keys."""
        if self.next_number:
            self._changed[self._key_of(0)] = _NUMBER.pack(self.next_number)
        changed, self._changed = self._changed, {}
        return changed

    def _allocate(self) -> int:
        if not self.next_number:
            counter = self._rows.get(self._key_of(0))
            self.first_number = self.next_number = int.from_bytes(counter or b"\1", "big")
        self.next_number += 1
        return self.next_number - 1


class _Node(NamedTuple):
    """A page on the path from the root to an item."""

    number: int
    height: int
    items: list[Item]
    at: int
    """The index of the next page of the path, or of the item."""


class Tree:
    """An ordered map from names to values, or a sequence of values without names.

    Ranks count from 0. Any method may raise DamagedTree, or what `on_work` of the pages raises; the
    tree and its pages are useless after that.

    Args:
        pages: The pages of the tree's bucket.
        root: As `encode` has returned it, empty for a new tree.
        unordered: Whether the items of a root that is a leaf are in the order of their insertion.
            They are sorted when it is split.
    """

    def __init__(self, pages: Pages, root: bytes = b"", unordered: bool = False) -> None:
        self.largest_bytes, self.state, page = decode_root(root) if root else (0, b"", bytes(3))
        """`largest_bytes` is an upper bound of the long values. `state` has up to 255 bytes that
        the collection's type may use."""
        self.height, self._items = decode_page(page)
        self.changed = False
        self.added = self.removed = 0
        """How many items this object has added, and removed."""
        self._pages = pages
        self._unordered = unordered

    def __len__(self) -> int:
        return _count(self.height, self._items)

    @property
    def paged(self) -> bool:
        """Whether the root refers to other rows."""
        return bool(self.height) or any(item.is_long for item in self._items)

    def encode(self) -> bytes:
        """Return the root."""
        page = encode_page(self.height, self._items)
        return encode_root(self.largest_bytes * self.paged, self.state, page)

    def get(self, name: bytes) -> bytes | None:
        """Return the value of a name, None if there is none."""
        path, found = self._to_name(name)
        return self._value(path[-1].items[path[-1].at]) if found else None

    def rank_of(self, name: bytes) -> int:
        """Return the number of smaller names; not for an unordered leaf."""
        return sum(_count(it.height, it.items[: it.at]) for it in self._to_name(name)[0])

    def items(
        self, rank: int, count: int, backwards: bool = False, long_values: bool = True
    ) -> list[tuple[bytes, bytes]]:
        """Return up to `count` pairs of name and value, from an existing rank on.

        The result stops early at the end of the leaf, or after limits.ROWS_FETCHED_BYTES of values.
        Without `long_values`, each long value is returned as b"", and its row is not read.
        """
        found = []
        size_bytes = 0
        for item in self._rest_of_leaf(rank, backwards)[:count]:
            value = self._value(item) if long_values or not item.is_long else b""
            found.append((item.name, value))
            size_bytes += len(value)
            if size_bytes >= limits.ROWS_FETCHED_BYTES:
                break
        self._pages.add_work(len(found) * limits.ELEMENT_WORK_BYTES)
        return found

    def find(self, value: bytes, rank: int, count: int, backwards: bool = False) -> int:
        """Search `count` existing items from `rank` on; return the first rank of `value`, or -1."""
        signature = LONG.pack(0, len(value), crc32(value))[_NUMBER.size :]
        while count:
            for item in self._rest_of_leaf(rank, backwards)[:count]:
                may_be = not item.is_long or item.value.endswith(signature)
                if may_be and self._value(item) == value:
                    return rank
                rank += -1 if backwards else 1
                count -= 1
        return -1

    def measure(self) -> int:
        """Return the size of the largest long value, 0 without any. This may read all pages."""
        return self._largest_below(self.height, self._items)

    def put(self, name: bytes, value: bytes) -> bool:
        """Set the value of a name; return whether the name is new."""
        path, found = self._to_name(name)
        self._put(path, name, value, replaces=found)
        if not found:
            self.added += 1
        return not found

    def extend(self, items: Iterable[tuple[bytes, bytes]]) -> None:
        """Put names that ascend and are above all others; not for an unordered tree."""
        for name, value in items:
            self.put(name, value)

    def insert_at(self, rank: int, value: bytes) -> None:
        """Add a value without a name, which gets this rank."""
        self._put(self._to_rank(rank, len(self) + 1), b"", value, replaces=False)
        self.added += 1

    def replace_at(self, rank: int, value: bytes) -> None:
        """Replace the value without a name at an existing rank."""
        self._put(self._to_rank(rank, len(self)), b"", value, replaces=True)

    def remove(self, name: bytes) -> bool:
        """Remove a name; return whether it was there."""
        path, found = self._to_name(name)
        if found:
            self.remove_ranks(sum(_count(it.height, it.items[: it.at]) for it in path), 1)
        return found

    def remove_all(self, names: Iterable[bytes]) -> list[tuple[bytes, bytes]]:
        """Remove names, and return those that were there, sorted and with their values.

        Pages are never merged, so the rows are the same in whichever order names are removed. The
        compiled tree uses that to visit each page once. This is not for an unordered tree.
        """
        removed = []
        for name in sorted(names):
            if (value := self.get(name)) is not None:
                self.remove(name)
                removed.append((name, value))
        return removed

    def remove_ranks(self, rank: int, count: int) -> None:
        """Remove `count` existing ranks from `rank` on.

        If they are more than limits.REMOVED_AT_ONCE, whole subtrees become garbage without being
        read. Each page that loses subtrees gets one row of garbage, which is numbered after those
        of its remaining children.
        """
        if not 0 <= rank <= rank + count <= len(self):
            raise IndexError(f"{count} ranks from {rank} on, of {len(self)}")
        if not count:
            return
        lazily = count > limits.REMOVED_AT_ONCE
        self._items = self._without(self.height, self._items, rank, rank + count, lazily)
        while self.height and len(self._items) == 1:
            number, items = self._child(self._items[0], self.height)
            self._pages.write(number, None)
            self.height = self.height - 1
            self._items = items
        if not self._items:
            self.height = 0
        self.changed = True
        self.removed += count

    # Reading

    def _child(self, item: Item, height: int) -> tuple[int, list[Item]]:
        """Return the number and the items of the child of a page of this height."""
        number = CHILD.unpack(item.value)[0]
        page = self._pages.read(number)
        if page[0] != height - 1:
            raise DamagedTree(f"page {number} has the height {page[0]}, not {height - 1}")
        return number, decode_page(page)[1]

    def _largest_below(self, height: int, items: list[Item]) -> int:
        self._pages.add_work(limits.ELEMENT_WORK_BYTES * _ELEMENTS_PER_MEASURED_PAGE)
        if not height:
            return max((LONG.unpack(it.value)[1] for it in items if it.is_long), default=0)
        largest_bytes = 0
        for item in items:
            below = self._child(item, height)[1]
            largest_bytes = max(largest_bytes, self._largest_below(height - 1, below))
            if largest_bytes == self.largest_bytes:
                break
        return largest_bytes

    def _value(self, item: Item) -> bytes:
        if not item.is_long:
            return item.value
        return self._pages.read(LONG.unpack(item.value)[0])[len(LONG_MARK) :]

    def _to_name(self, name: bytes) -> tuple[list[_Node], bool]:
        """Return the path to where a name is or would be, and whether it is there."""
        self._pages.add_work(limits.ELEMENT_WORK_BYTES)
        path = []
        number = 0
        items = self._items
        for height in range(self.height, 0, -1):
            at = bisect_right(items, name, key=lambda item: item.name) - 1
            path.append(_Node(number, height, items, at))
            number, items = self._child(items[at], height)
        names = [item.name for item in items]
        if self._unordered and not path:
            at = names.index(name) if name in names else len(names)
        else:
            at = bisect_left(names, name)
        return [*path, _Node(number, 0, items, at)], names[at : at + 1] == [name]

    def _to_rank(self, rank: int, ranks: int) -> list[_Node]:
        """Return the path to a rank below `ranks`. The rank of an append is in the last leaf."""
        if not 0 <= rank < ranks:
            raise IndexError(f"rank {rank} of {ranks}")
        self._pages.add_work(limits.ELEMENT_WORK_BYTES)
        path = []
        number = 0
        items = self._items
        for height in range(self.height, 0, -1):
            starts = [0, *accumulate(CHILD.unpack(item.value)[1] for item in items[:-1])]
            at = bisect_right(starts, rank) - 1
            rank -= starts[at]
            path.append(_Node(number, height, items, at))
            number, items = self._child(items[at], height)
        return [*path, _Node(number, 0, items, rank)]

    def _rest_of_leaf(self, rank: int, backwards: bool) -> list[Item]:
        leaf = self._to_rank(rank, len(self))[-1]
        if leaf.at >= len(leaf.items):
            raise DamagedTree(f"page {leaf.number} has fewer items than its parent says")
        return leaf.items[leaf.at :: -1 if backwards else 1]

    # Writing

    def _put(self, path: list[_Node], name: bytes, value: bytes, replaces: bool) -> None:
        """Put an item at the end of a path, and write the pages that change."""
        leaf = path[-1]
        old_end = leaf.at + 1 if replaces else leaf.at
        old = leaf.items[leaf.at : old_end]
        new = [self._new_item(name, value, old)]
        is_last_leaf = all(it.at == len(it.items) - 1 for it in path[:-1])
        edge = _NEITHER
        if is_last_leaf and old_end == len(leaf.items):
            edge = _LAST
        elif not any(it.at for it in path):
            edge = _FIRST
        # From the leaf upwards, the `new` items replace the `old` ones in each page. The loop ends
        # early once a parent stays the same, and otherwise the root changes too.
        for node, parent in pairwise(reversed(path)):
            node.items[node.at : node.at + len(old)] = new
            old = [parent.items[parent.at]]
            parts = _split(node.height, node.items, edge) or [(b"", node.items)]
            new = self._store(node.height, parts, node.number)
            new[0] = new[0]._replace(name=old[0].name)
            if new == old:
                break
        else:
            self._items[path[0].at : path[0].at + len(old)] = new
            self._split_root(edge)
        self.changed = True

    def _new_item(self, name: bytes, value: bytes, replaced: list[Item]) -> Item:
        pages = self._pages
        if not value or _ITEM.size + len(name) + len(value) <= limits.ITEM_BYTES:
            pages.free_values(replaced)
            return Item(name, value)
        if replaced and replaced[0].is_long:
            number = LONG.unpack(replaced[0].value)[0]
            pages.write(number, LONG_MARK + value)
        else:
            number = pages.add(LONG_MARK + value)
        self.largest_bytes = max(self.largest_bytes, len(value))
        return Item(name, LONG.pack(number, len(value), crc32(value)), is_long=True)

    def _split_root(self, edge: int) -> None:
        if self._unordered and not self.height:
            parts = _split(0, sorted(self._items), _NEITHER)
        else:
            parts = _split(self.height, self._items, edge)
        if parts:
            self._items = self._store(self.height, parts, 0)
            self.height += 1

    def _store(self, height: int, parts: list[tuple[bytes, list[Item]]], number: int) -> list[Item]:
        """Write the parts of a page, the first under its number if it has one; return items."""
        children = []
        for name, items in parts:
            page = encode_page(height, items)
            if number:
                self._pages.write(number, page)
            else:
                number = self._pages.add(page)
            children.append(Item(name, CHILD.pack(number, _count(height, items))))
            number = 0
        return children

    def _without(
        self, height: int, items: list[Item], start: int, end: int, lazily: bool
    ) -> list[Item]:
        """Return the items of a page without those of its ranks from `start` to `end`."""
        if not height:
            start = max(start, 0)
            self._pages.free_values(items[start:end])
            return items[:start] + items[end:]
        kept = []
        dropped = []
        behind = 0
        for item in items:
            first, behind = behind, behind + CHILD.unpack(item.value)[1]
            if behind <= start or end <= first:
                kept.append(item)
            elif lazily and start <= first and behind <= end:
                dropped.append(item._replace(name=b""))
            else:
                number, below = self._child(item, height)
                rest = self._without(height - 1, below, start - first, end - first, lazily)
                if rest:
                    kept += self._store(height - 1, [(item.name, rest)], number)
                else:
                    self._pages.write(number, None)
        if dropped:
            self._pages.discard(encode_page(height, dropped))
        return _first_unnamed(kept)


def _count(height: int, items: list[Item]) -> int:
    """Return the number of elements below some items of a page."""
    return sum(CHILD.unpack(item.value)[1] for item in items) if height else len(items)


def _first_unnamed(children: list[Item]) -> list[Item]:
    return [item._replace(name=b"") for item in children[:1]] + children[1:]


def _split(height: int, items: list[Item], edge: int) -> list[tuple[bytes, list[Item]]]:
    """Return the two parts of a page that is too large, each with its name in the parent.

    The min number of items matters only for the tiny pages of tests.
    """
    sizes = (_ITEM.size + len(item.name) + len(item.value) for item in items)
    ends = list(accumulate(sizes, initial=_PAGE.size))
    if ends[-1] <= limits.PAGE_BYTES or len(items) < (3 if height else 2):
        return []
    middle = next(count for count, end in enumerate(ends) if count and 2 * end >= ends[-1])
    at = min({_FIRST: 1, _NEITHER: middle, _LAST: len(items)}[edge], len(items) - 1)
    name = items[at].name
    if height:
        return [(b"", items[:at]), (name, _first_unnamed(items[at:]))]
    prefixes = (name[:size] for size in range(len(name)))
    separator = next((it for it in prefixes if it > items[at - 1].name), name)
    return [(b"", items[:at]), (separator, items[at:])]
