"""The base of hashes, lists, sets, sorted sets and streams, and the limits on their elements.

A collection is a B-tree of *items*, each a name with a value. Its root is in the row of its key.
Each type is a subclass that maps its elements to items. The functions at the end of this file are
for `commands/`: they bound the reply, the memory and the time of a command, and let it pause.

A name of more than limits.ITEM_NAME_BYTES is *long*. The item then has a shortened name: that many
first bytes, and the SHA-256 of the whole name. Its value is a u32 size, the whole name, and then
the actual value.

A `View` gives a command access to the keys, and a `Data` is a view that can write.
"""

from collections.abc import Iterable, Iterator
from functools import partial
from hashlib import sha256
from heapq import merge
from itertools import chain, islice
from operator import itemgetter
from typing import Any, ClassVar, NoReturn, Self, TypeVar

from eraft import features, limits
from eraft._impl import primitives
from eraft.shardkv.errors import REPLY_TOO_LARGE, CommandError, limit_error
from eraft.shardkv.glob_patterns import Pattern
from eraft.shardkv.notifications import DECLARED, report_undeclared
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.roots import Root
from eraft.shardkv.types.value_types import HASHED_BYTES, TreeType

T = TypeVar("T")

_SIZE_BYTES = 4
name_of_item = itemgetter(0)
value_of_item = itemgetter(1)
_field_of_name = itemgetter(slice(HASHED_BYTES, None))
TOO_LONG = limit_error(
    b"the command would run for too long: use it on fewer keys, elements or patterns at a time"
)


class Collection:
    """The value of one key. Changes are written when the command ends, unless that fails."""

    __slots__ = ("_tree", "root", "view")

    type: ClassVar[TreeType]

    def __init__(self, view: View, root: Root) -> None:
        self.view = view
        self.root = root
        self._tree = root.tree

    @classmethod
    def open(cls, view: View, row_key: bytes) -> Self:
        """Return the value of a key, an empty one if there is none; raises as `View.open_root`."""
        return cls(view, view.open_root(row_key, cls.type))

    @classmethod
    def replace(cls, data: Data, row_key: bytes) -> Self:
        """Return an empty value that replaces a key of any type, and drops its expiry time.

        A command opens the keys that it reads before this, as they may be the same.
        """
        return cls(data, data.replace_root(row_key, cls.type))

    @property
    def exists(self) -> bool:
        """Whether the key had this value when the command began."""
        return bool(self.root.header)

    def __len__(self) -> int:
        return len(self._tree)

    def notifying(self, name: bytes) -> Self:
        """Add a keyspace notification for the case that the command changes this collection.

        `new` and `del` follow from the change. Return the collection.
        """
        if name not in DECLARED:
            report_undeclared(name)
        self.view.roots.notifications.append((self.root, name))
        return self

    def touch(self) -> None:
        """Let a key that exists count as changed, for WATCH."""
        self._tree.changed |= self.exists

    def clear(self) -> None:
        """Remove all elements, in logarithmic time."""
        self._tree.remove_ranks(0, len(self._tree))

    def _stored(self, name: bytes) -> bytes:
        """Return the name under which the tree stores a name: a long one is shortened."""
        if len(name) <= limits.ITEM_NAME_BYTES:
            return name
        self.view.work(len(name))
        return name[: limits.ITEM_NAME_BYTES] + sha256(name).digest()

    def _get(self, name: bytes) -> bytes | None:
        if len(name) <= limits.ITEM_NAME_BYTES:
            return self._tree.get(name)
        value = self._tree.get(self._stored(name))
        return None if value is None else value[_SIZE_BYTES + len(name) :]

    def _put(self, name: bytes, value: bytes) -> bool:
        """Set the value of a name; return whether the name is new."""
        if len(name) <= limits.ITEM_NAME_BYTES:
            return self._tree.put(name, value)
        return self._tree.put(self._stored(name), value_of_long(name, value))

    def _remove(self, name: bytes) -> bool:
        """Remove a name; return whether it was there."""
        return self._tree.remove(self._stored(name))

    def _remove_all(self, names: list[bytes]) -> list[tuple[bytes, bytes]]:
        """Remove names from an ordered tree; return those that were there, with their values."""
        if max(map(len, names), default=0) <= limits.ITEM_NAME_BYTES:
            return self._tree.remove_all(names)
        return [*map(self._whole, self._tree.remove_all(map(self._stored, names)))]

    def _rank_of(self, name: bytes) -> int:
        """Return the number of items before where a name is, or would be."""
        return self._tree.rank_of(self._stored(name))

    def _items(
        self, rank: int, count: int, *, backwards: bool = False, values: bool = True
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield `count` existing names and values from a rank on; the tree must stay as it is.

        Without `values`, the values may be empty. Python code runs once for each leaf, not for
        each item. Callers keep that speed by using `map` instead of a loop.
        """
        return chain.from_iterable(self._leaves(rank, count, backwards, values))

    def _leaves(
        self, rank: int, count: int, backwards: bool, values: bool
    ) -> Iterator[Iterable[tuple[bytes, bytes]]]:
        while count > 0:
            items = self._tree.items(rank, count, backwards, values)
            has_long = max(map(len, map(name_of_item, items))) > limits.ITEM_NAME_BYTES
            yield map(self._whole, items) if has_long else items
            count -= len(items)
            rank += -len(items) if backwards else len(items)

    def _whole(self, item: tuple[bytes, bytes]) -> tuple[bytes, bytes]:
        """Return the name and the value that an item stands for."""
        name, value = item
        if len(name) <= limits.ITEM_NAME_BYTES:
            return item
        # If the item was read without its value, fetch that now: the whole name is in it.
        return split_long(value or self._tree.get(name) or b"")


class Hashed(Collection):
    """The base of hashes, sets and sorted sets, which find a field or member by its checksum.

    A *section* is the items whose names begin with the same letter. In the first section, a name is
    that letter, `u32 crc32(field)` and the field. So the cursor of a scan is a checksum: a number
    that needs no state on the server, as clients expect.
    """

    __slots__ = ()

    _section: ClassVar[bytes]

    def _name(self, field: bytes) -> bytes:
        return primitives.hashed_name(self._section, field)

    def _members(self, rank: int, count: int) -> Iterator[bytes]:
        return map(_field_of_name, map(name_of_item, self._items(rank, count)))

    def _fields(self, rank: int, count: int, *, values: bool) -> Iterator[tuple[bytes, bytes]]:
        for name, value in self._items(rank, count, values=values):
            yield name[HASHED_BYTES:], value

    @property
    def stored_count(self) -> int:
        """The number of items in the first section."""
        return len(self)

    def __contains__(self, field: bytes) -> bool:
        return self._get(self._name(field)) is not None

    def is_small(self, max_count: int = limits.SMALL_COLLECTION) -> bool:
        """Return whether Redis would keep the elements in one block, and scan them in one call."""
        count = self.stored_count
        # `largest_bytes` is 0 unless a value was so large that it needed a row of its own.
        if count > max_count or self._tree.largest_bytes:
            return False
        words = chain.from_iterable(self._fields(0, count, values=True))
        # Older releases ignore the sizes of the elements, and all replicas have to answer alike.
        is_older = self.view.protocol < features.REDIS_7_4
        return is_older or all(len(it) <= limits.SMALL_ELEMENT_BYTES for it in words)

    def scan(self, cursor: int, count: int) -> tuple[int, list[bytes]]:
        """Return the next cursor, 0 at the end, and about `count` fields.

        Fields with the same checksum come together. Large ones end the call early.
        """
        if cursor >= 1 << 32:
            return 0, []
        start = self._section + cursor.to_bytes(4, "big")
        if self._tree.height or not self.type.unordered:
            rank = self._rank_of(start)
            names = (name for name, _ in self._items(rank, self.stored_count - rank, values=False))
        else:
            # The root is the only leaf, and has its items in the order of their insertion.
            items = sorted(self._items(0, self.stored_count, values=False))
            names = (name for name, _ in items if name >= start)
        fields: list[bytes] = []
        left_bytes = limits.REPLY_PIECE_BYTES
        for name in names:
            checksum = int.from_bytes(name[1:HASHED_BYTES], "big")
            if (len(fields) >= count or left_bytes < 0) and checksum != cursor:
                return checksum, fields
            fields.append(name[HASHED_BYTES:])
            left_bytes -= self._scanned_bytes(name, count)
            cursor = checksum
        return 0, fields

    def _scanned_bytes(self, name: bytes, count: int) -> int:
        """Return the size that a scan for `count` fields counts for one field with its value.

        The size of the largest element serves as an estimate if `count` of those would fit. Before
        features.MEASURED_ELEMENTS that estimate is always used: replicas of older releases count
        so, and all replicas must store the same replies to relayed reads.
        """
        bound_bytes = self._tree.largest_bytes + 1
        if (
            bound_bytes * count <= limits.REPLY_PIECE_BYTES
            or self.view.protocol < features.MEASURED_ELEMENTS
        ):
            return bound_bytes
        return len(name) + len(self._get(name) or b"")


def value_of_long(name: bytes, value: bytes) -> bytes:
    """Return what the tree stores as the value of a long name."""
    return b"".join((len(name).to_bytes(_SIZE_BYTES, "big"), name, value))


def split_long(stored: bytes) -> tuple[bytes, bytes]:
    """Return the arguments of `value_of_long`."""
    end = _SIZE_BYTES + int.from_bytes(stored[:_SIZE_BYTES], "big")
    return stored[_SIZE_BYTES:end], stored[end:]


def open_any(view: View, row_key: bytes, *kinds: type[Collection]) -> Any:
    """Open a key as whichever of these kinds it is. A missing key is an empty collection."""
    stored = view.stored_type(row_key)
    return next((kind for kind in kinds if kind.type is stored), kinds[0]).open(view, row_key)


def within_reply(view: View, elements: Iterable[T]) -> Iterator[T]:
    """Yield elements for the command's reply, and count their size. An element may be nested.

    The command must have opened a collection.

    Raises:
        CommandError: the elements of this command together exceed limits.ELEMENTS_REPLY_BYTES.
    """
    return map(partial(primitives.charge_reply, view, _refuse_reply), elements)


def for_reply(view: View, elements: Iterable[T]) -> list[T]:
    """Return what `within_reply` yields."""
    return list(within_reply(view, elements))


def whole_reply(view: View, elements: Iterable[Any], kind: type = list) -> Reply:
    """Return elements as the whole reply of a read. The result may already be encoded.

    A long read encodes them as they come, and is bounded by the memory of clients. In a script or
    a logged transaction this is the same as `within_reply`.

    A *long read* is one that takes several turns. Only its view has an `encoder`.
    """
    if view.encoder is not None:
        return view.encode(kind, elements)
    reply: Reply = kind(within_reply(view, elements))
    return reply


def check_reply_count(count: int) -> None:
    """Raise CommandError at once if not even so many empty elements fit a reply."""
    if count * primitives.REPLY_OVERHEAD_BYTES > limits.ELEMENTS_REPLY_BYTES:
        raise CommandError(REPLY_TOO_LARGE)


def _refuse_reply() -> NoReturn:
    raise CommandError(REPLY_TOO_LARGE)


def gather(view: View, size_bytes: int) -> None:
    """Count an element that the command keeps in memory, or adds to a collection that it makes.

    Raises:
        CommandError: they exceed the memory budget, or as `count_steps`.
    """
    view.gather(size_bytes)
    count_steps(view, limits.LOOKUP_STEPS, size_bytes)


def count_steps(view: View, steps: int, size_bytes: int = 0) -> None:
    """Count the work on an element of this size, in a command whose work nothing else bounds.

    Steps bound the total time of a command. Unlike `View.work`, which only decides when a command
    pauses, they are the same on all replicas, with and without compiled code.

    Raises:
        CommandError: the command has taken more than limits.COMMAND_STEPS.
    """
    roots = view.roots
    roots.steps += steps + size_bytes // limits.STEP_BYTES
    # The limit holds only once the log has a memory budget, as older releases know neither.
    if roots.steps > limits.COMMAND_STEPS and view.budget.is_logged:
        raise CommandError(TOO_LONG)


def expect_steps(view: View, steps: int) -> None:
    """Raise at once if `steps` more steps, which are certain to come, would exceed the limit."""
    if view.roots.steps + steps > limits.COMMAND_STEPS and view.budget.is_logged:
        raise CommandError(TOO_LONG)


def paced(view: View, elements: Iterable[T]) -> Iterator[T]:
    """Yield elements from memory; as with those from a tree, the command may pause among them."""
    rest = iter(elements)
    while part := list(islice(rest, limits.TREE_WORK_BYTES // limits.ELEMENT_WORK_BYTES + 1)):
        view.work(len(part) * limits.ELEMENT_WORK_BYTES)
        yield from part


def matching(view: View, pattern: Pattern, names: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the names that match a pattern; the command may pause, also within a long one."""
    for name in names:
        search = pattern.search(name)
        try:
            while not pattern.matches_all:
                next(search)
                # The search yields whenever it has matched many bytes, and returns its result.
                view.work(limits.ROWS_FETCHED_BYTES)
        except StopIteration as end:
            if not end.value:
                continue
        yield name


def in_order(view: View, elements: Iterable[Any], *, reverse: bool = False) -> Iterator[Any]:
    """Yield elements sorted; one call of `sorted` for millions would stop the event loop."""
    rest = paced(view, elements)
    runs = []
    while run := sorted(islice(rest, limits.SORTED_AT_ONCE), reverse=reverse):
        runs.append(run)
    return paced(view, merge(*runs, reverse=reverse))
