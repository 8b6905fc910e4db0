"""SORT and SORT_RO.

The patterns of BY and GET name other keys, which have to be in the same bucket. So such patterns
work only in standalone mode, where a whole database is one bucket.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Final, TypeAlias

from eraft import limits
from eraft._impl import row_codec
from eraft.shardkv.command_table.arguments import all_elements
from eraft.shardkv.command_table.specs import CollectionCommands
from eraft.shardkv.errors import SYNTAX_ERROR, CommandError, error, to_int
from eraft.shardkv.types import doubles
from eraft.shardkv.types.collection import (
    count_steps,
    expect_steps,
    for_reply,
    gather,
    in_order,
    open_any,
    paced,
    whole_reply,
)
from eraft.shardkv.types.hashes import Hash, Set
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.lists import List
from eraft.shardkv.types.sorted_sets import SortedSet
from eraft.shardkv.types.value_types import PAGED_STRING, STRING

Option: TypeAlias = tuple[bytes, list[bytes]]
"""A word in upper case, with its values. The word is empty if a value is missing."""
Weight: TypeAlias = float | tuple[Any, ...]
"""The sort key of an element: a number, or with ALPHA the `_entry` of the value that BY finds."""

_VALUE_COUNTS: Final = {b"LIMIT": 2, b"BY": 1, b"GET": 1, b"STORE": 1}
_PATTERN_STEPS: Final = 2 * limits.LOOKUP_STEPS
"""The steps for applying a pattern to one element: a lookup of the key, and one of its value."""
_NO_BY: Final = error(b"BY option of SORT denied in Cluster mode.")
_NO_GET: Final = error(b"GET option of SORT denied in Cluster mode.")
_NO_NUMBER: Final = error(b"One or more scores can't be converted into double")

sorting = CollectionCommands("generic", "set sortedset list dangerous")


def _options(arguments: Iterator[bytes]) -> Iterator[Option]:
    for word in map(bytes.upper, arguments):
        count = _VALUE_COUNTS.get(word, 0)
        values = list(islice(arguments, count)) if count else []
        yield word if len(values) == count else b"", values


def _keys(args: list[bytes]) -> list[bytes]:
    """Return the key and, if there is any, the last destination."""
    destinations = [values[0] for word, values in _options(iter(args[2:])) if word == b"STORE"]
    return [args[1], *destinations[-1:]]


def _has_star(pattern: bytes) -> bool:
    return b"*" in pattern.partition(b"\0")[0]


def _key_patterns(args: list[bytes]) -> list[bytes]:
    options = _options(iter(args[2:]))
    return [it[0] for word, it in options if word in (b"BY", b"GET") and _has_star(it[0])]


def _look_up(view: View, pattern: bytes, element: bytes) -> bytes | None:
    """Return what `#`, `key*` or `key*->field` stands for; None if that is missing."""
    view.work(limits.ELEMENT_WORK_BYTES + len(pattern))
    value = _find(view, pattern, element)
    count_steps(view, _PATTERN_STEPS, len(pattern) + len(element) + len(value or b""))
    return value


def _find(view: View, pattern: bytes, element: bytes) -> bytes | None:
    if not _has_star(pattern):
        return element if pattern == b"#" else None
    before, _, rest = pattern.partition(b"*")
    after, _, hash_field = rest.partition(b"->")
    name = (view.tag, before, element, after if hash_field else rest)
    if sum(map(len, name)) > limits.KEY_SIZE_BYTES:
        return None
    key = row_codec.data_key(view.prefix, b"".join(name))
    if view.stored_type(key) not in ((Hash.type,) if hash_field else (STRING, PAGED_STRING)):
        return None
    if not hash_field:
        found = view.find(key)
        return None if found is None else found[2]
    value = Hash.open(view, key).get(hash_field)
    del view.roots.opened[key]  # or a million hashes would stay in memory until the command ends
    return value


@dataclass(slots=True)
class _Order:
    """The options of SORT."""

    descending: bool = False
    by_bytes: bool = False
    """ALPHA: compare the bytes of the elements, instead of their numbers."""
    unsorted: bool = False
    offset: int = 0
    max_count: int = -1
    by: bytes = b""
    gets: list[bytes] = field(default_factory=list)

    @classmethod
    def read(cls, view: View, args: list[bytes], *, may_store: bool) -> "_Order":
        order = cls()
        for word, values in _options(paced(view, args[2:])):
            if word in (b"ASC", b"DESC"):
                order.descending = word == b"DESC"
            elif word == b"ALPHA":
                order.by_bytes = True
            elif word == b"LIMIT":
                order.offset, order.max_count = map(to_int, values)
            # A pattern without a star, as in `BY nosort`, turns the sorting off.
            elif word == b"BY" and not _has_star(values[0]):
                order.unsorted = True
            # Only standalone mode has tags.
            elif word in (b"BY", b"GET") and not view.tag:
                raise CommandError(_NO_BY if word == b"BY" else _NO_GET)
            elif word == b"BY":
                order.by = values[0]
            elif word == b"GET":
                order.gets += values
            elif word != b"STORE" or not may_store:
                raise CommandError(SYNTAX_ERROR)
        return order

    def results(self, view: View, key: bytes) -> Iterator[bytes | None]:
        """Open a key, and return its sorted elements, or with GET what the patterns find."""
        elements = self._elements(view, key)
        if not self.gets:
            return elements
        return (_look_up(view, pattern, it) for it in elements for pattern in self.gets)

    def _elements(self, view: View, key: bytes) -> Iterator[bytes]:
        """Open a key, and return its elements in this order."""
        found = open_any(view, key, List, Set, SortedSet)
        length = len(found)
        skipped = min(max(self.offset, 0), length)
        count = min(length if self.max_count < 0 else self.max_count, length - skipped)
        lookups = count * len(self.gets) + (length if self.by and not self.unsorted else 0)
        expect_steps(view, _PATTERN_STEPS * lookups)
        if self.unsorted and not isinstance(found, Set):
            rank = length - 1 - skipped if self.descending else skipped
            return _at_ranks(found, rank, count, backwards=self.descending)
        elements = found if isinstance(found, Set) else _at_ranks(found, 0, length)
        entries = (_entry(view, self._weight(view, it), it) for it in elements)
        wanted = islice(in_order(view, entries, reverse=self.descending), skipped, skipped + count)
        return (bytes(entry[-1]) for entry in wanted)

    def _weight(self, view: View, element: bytes) -> Weight:
        # With equal weights, the elements sort by their bytes. That also serves an unsorted set,
        # which has no order of its own: Redis sorts it so for STORE and in scripts.
        if self.unsorted or (self.by_bytes and not self.by):
            return 0.0
        value = _look_up(view, self.by, element) if self.by else element
        if self.by_bytes:
            return () if value is None else _entry(view, 0.0, value)
        return 0.0 if value is None else _number(value)


def _at_ranks(
    found: List | SortedSet, rank: int, count: int, *, backwards: bool = False
) -> Iterator[bytes]:
    if isinstance(found, List):
        return found.elements(rank, count, backwards=backwards)
    return (member for member, _ in found.members(rank, count, backwards=backwards))


def _number(element: bytes) -> float:
    number = doubles.parse_loosely(element)
    # C's strtod also reports a subnormal number as out of range, and then Redis refuses it.
    if number is None or not number.in_range or 0 < abs(number.value) < sys.float_info.min:
        raise CommandError(_NO_NUMBER)
    return number.value


@dataclass(slots=True, eq=False)
class _Long:
    """A long element, whose comparisons count as work, so that a sort can pause among them."""

    view: View
    element: bytes

    def __bytes__(self) -> bytes:
        return self.element

    def __lt__(self, other: "_Long") -> bool:
        self.view.work(min(len(self.element), len(other.element)))
        return self.element < other.element


def _entry(view: View, weight: Weight, element: bytes) -> tuple[Any, ...]:
    """Return a tuple that sorts by the weight and then by the element, which is its last item."""
    gather(view, len(element))
    if len(element) <= limits.ITEM_NAME_BYTES:
        return weight, element
    return weight, element[: limits.ITEM_NAME_BYTES], _Long(view, element)


_OPTIONS = (
    "[BY pattern:pattern] [LIMIT offset:int count:int] [GET pattern:pattern [GET pattern ...]]"
    " [ASC|DESC] [ALPHA]"
)
_DIFFERS = (
    "The option GET, and a BY pattern that contains `*`, work only in standalone mode. A"
    " pattern with `*` can name any key, so it gets NOPERM unless the user may read all"
    " keys. ALPHA compares bytes, whatever the locale. With `BY nosort`, the members of a"
    " set come in the order that ALPHA gives."
)


@sorting.read(
    f"SORT_RO key {_OPTIONS}",
    "7.0.0",
    "Returns the elements of a list, set or sorted set in order",
    raw=True,
    key_patterns=_key_patterns,
    elements=all_elements,
    differs=_DIFFERS,
)
def sort_ro(view: View, key: bytes, args: list[bytes]) -> Reply:
    return whole_reply(view, _Order.read(view, args, may_store=False).results(view, key))


@sorting.write(
    f"SORT key {_OPTIONS} [STORE destination]",
    "1.0.0",
    "Returns what SORT_RO returns, or stores it as a list",
    flags="denyoom",
    use="RO access, OW update",
    keys=_keys,
    key_patterns=_key_patterns,
    elements=all_elements,
    differs=_DIFFERS,
)
def sort(data: Data, keys: list[bytes], args: list[bytes]) -> Reply:
    results = _Order.read(data, args, may_store=True).results(data, keys[0])
    if len(keys) == 1:
        return for_reply(data, results)
    elements = []
    # Collect all results before replacing the destination, because a pattern may name it.
    for result in results:
        elements.append(result or b"")
        gather(data, len(elements[-1]))
    stored = List.replace(data, keys[1]).notifying(b"sortstore")
    for element in paced(data, elements):
        data.work(len(element))
        stored.push(element, left=False)
    return len(stored)
