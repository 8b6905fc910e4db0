"""SORT and SORT_RO, as a cluster of Redis 7.0 has them: without patterns that name other keys."""

import sys
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final, TypeAlias

from eraft import limits
from eraft.shardkv.command_table.arguments import all_elements
from eraft.shardkv.command_table.specs import CollectionCommands
from eraft.shardkv.errors import SYNTAX_ERROR, CommandError, error, to_int
from eraft.shardkv.types import doubles
from eraft.shardkv.types.collection import for_reply, gather, in_order, open_any, paced
from eraft.shardkv.types.hashes import Set
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.lists import List
from eraft.shardkv.types.sorted_sets import SortedSet

Option: TypeAlias = tuple[bytes, list[bytes]]
"""A word in upper case, with its values. The word is empty if any of them is missing."""

_VALUE_COUNTS: Final = {b"LIMIT": 2, b"BY": 1, b"GET": 1, b"STORE": 1}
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


@dataclass(slots=True)
class _Order:
    """The options of SORT."""

    descending: bool = False
    by_bytes: bool = False
    unsorted: bool = False
    offset: int = 0
    max_count: int = -1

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
            elif word == b"BY":
                if b"*" in values[0].partition(b"\0")[0]:
                    raise CommandError(_NO_BY)
                order.unsorted = True
            elif word != b"STORE" or not may_store:
                raise CommandError(_NO_GET if word == b"GET" else SYNTAX_ERROR)
        return order

    def elements(self, view: View, key: bytes) -> Iterator[bytes]:
        """Open a key, and return its elements in this order."""
        found = open_any(view, key, List, Set, SortedSet)
        length = len(found)
        skipped = min(max(self.offset, 0), length)
        count = min(length if self.max_count < 0 else self.max_count, length - skipped)
        if self.unsorted and not isinstance(found, Set):
            rank = length - 1 - skipped if self.descending else skipped
            return _at_ranks(found, rank, count, backwards=self.descending)
        # A set has no order of its own. Redis gives it that of its bytes for STORE and scripts.
        by_bytes = self.by_bytes or self.unsorted
        elements = found if isinstance(found, Set) else _at_ranks(found, 0, length)
        entries = (_entry(view, 0.0 if by_bytes else _number(it), it) for it in elements)
        wanted = islice(in_order(view, entries, reverse=self.descending), skipped, skipped + count)
        return (bytes(entry[-1]) for entry in wanted)


def _at_ranks(
    found: List | SortedSet, rank: int, count: int, *, backwards: bool = False
) -> Iterator[bytes]:
    if isinstance(found, List):
        return found.elements(rank, count, backwards=backwards)
    return (member for member, _ in found.members(rank, count, backwards=backwards))


def _number(element: bytes) -> float:
    number = doubles.parse_loosely(element)
    if number is None or not number.in_range or 0 < abs(number.value) < sys.float_info.min:
        raise CommandError(_NO_NUMBER)
    return number.value


@dataclass(slots=True, eq=False)
class _Long:
    """An element whose comparisons count as work, so that the command can pause among them."""

    view: View
    element: bytes

    def __bytes__(self) -> bytes:
        return self.element

    def __lt__(self, other: "_Long") -> bool:
        self.view.work(min(len(self.element), len(other.element)))
        return self.element < other.element


def _entry(view: View, number: float, element: bytes) -> tuple[Any, ...]:
    """Return a tuple that sorts by the number and then by the element, which is its last item."""
    gather(view, len(element))
    if len(element) <= limits.ITEM_NAME_BYTES:
        return number, element
    return number, element[: limits.ITEM_NAME_BYTES], _Long(view, element)


_OPTIONS = "[BY pattern:pattern] [LIMIT offset:int count:int] [ASC|DESC] [ALPHA]"
_DIFFERS = (
    "no GET and no `*` in BY, as in a cluster of Redis; ALPHA compares bytes, whatever the locale;"
    " `BY nosort` sorts a set as ALPHA does"
)


@sorting.read(
    f"SORT_RO key {_OPTIONS}",
    "7.0.0",
    "Returns the elements of a list, set or sorted set in order",
    raw=True,
    elements=all_elements,
    differs=_DIFFERS,
)
def sort_ro(view: View, key: bytes, args: list[bytes]) -> Reply:
    return for_reply(view, _Order.read(view, args, may_store=False).elements(view, key))


@sorting.write(
    f"SORT key {_OPTIONS} [STORE destination]",
    "1.0.0",
    "Returns what SORT_RO returns, or stores it as a list",
    flags="denyoom",
    use="RO access, OW update",
    keys=_keys,
    elements=all_elements,
    differs=_DIFFERS,
)
def sort(data: Data, keys: list[bytes], args: list[bytes]) -> Reply:
    elements = _Order.read(data, args, may_store=True).elements(data, keys[0])
    if len(keys) == 1:
        return for_reply(data, elements)
    stored = List.replace(data, keys[1])
    for element in elements:
        gather(data, len(element))
        data.work(len(element))
        stored.push(element, left=False)
    return len(stored)
