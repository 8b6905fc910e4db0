"""Fuzz target for the compiled tree: calls that its twin repeats, and damaged pages and roots.

What a damaged tree answers does not matter, but it must not crash, hang, or read beyond a row.
"""

import re
import struct
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final
from unittest.mock import patch

from eraft import limits
from eraft._core.kv import tree as compiled
from eraft._pure.kv import tree as pure
from eraft.storage.replica_rows import MemoryStore, ReplicaRows
from tests import live_limits  # noqa: F401
from tests.fuzz.inputs import Target, steps
from tests.fuzz.oracle import same
from tests.shardkv.types.trees import TINY

_KEY: Final = bytes(16)
_EMPTY: Final = MemoryStore()
_ROOT: Final = b""
"""The key of the root among the rows."""
_FILLED: Final = 40
"""The most items that one step adds."""
_REFUSALS: Final = (pure.DamagedTree, IndexError, OverflowError, struct.error)
Call = Callable[[Any, int, int], Any]
"""Takes a tree and the two numbers of a step."""


def _name(number: int) -> bytes:
    return b"%d" % (number * 37 % 1000) + b"n" * (number % 3 * 9)


def _value(number: int) -> bytes:
    return b"v" * (number % 70)


def _ranks(tree: Any, rank: int, count: int, backwards: bool = False) -> tuple[int, int]:
    """Return a rank and a count that exist, as callers have to."""
    rank %= len(tree) or 1
    return rank, min(count % 300, rank + 1 if backwards else len(tree) - rank, len(tree))


def _put_many(tree: Any, first: int, count: int) -> list[bool]:
    return [tree.put(_name(it), _value(it)) for it in range(first, first + count % _FILLED)]


def _insert_many(tree: Any, rank: int, count: int) -> None:
    for number in range(count % _FILLED):
        tree.insert_at((rank + number) % (len(tree) + 1), _value(count * number))


_ON_BOTH: Final[dict[bytes, Call]] = {
    b"x": lambda tree, a, b: tree.remove_ranks(*_ranks(tree, a, b)),
    b"t": lambda tree, a, b: len(tree) and tree.items(*_ranks(tree, a, b), b % 2 == 0, a % 2 == 0),
    b"f": lambda tree, a, b: tree.find(_value(b), *_ranks(tree, a, 299, a % 2 == 0), a % 2 == 0),
}
_ON_MAPS: Final[dict[bytes, Call]] = _ON_BOTH | {
    b"m": _put_many,
    b"p": lambda tree, a, b: tree.put(_name(a), _value(b)),
    b"g": lambda tree, a, _: (tree.get(_name(a)), tree.height and tree.rank_of(_name(a))),
    b"r": lambda tree, a, _: tree.remove(_name(a)),
}
_ON_LISTS: Final[dict[bytes, Call]] = _ON_BOTH | {
    b"m": _insert_many,
    b"p": lambda tree, a, b: len(tree) and tree.replace_at(a % len(tree), _value(b)),
}


class _Stored:
    """A tree whose changes are written after each call."""

    def __init__(self, twin: Any, unordered: bool) -> None:
        self._twin, self._unordered = twin, unordered
        self._replica = ReplicaRows(_EMPTY, 0)
        self._rows = self._replica.rows
        self._rows[_ROOT] = b""

    def run(self, call: Call, *numbers: int) -> Any:
        pages = self._twin.Pages(self._replica, _KEY, lambda _: None)
        tree = self._twin.Tree(pages, self._rows[_ROOT], self._unordered)
        result, root, changes = call(tree, *numbers), tree.encode(), pages.take_changes()
        self._rows |= changes | {_ROOT: root}
        return result, root, changes, len(tree), tree.paged

    def damage(self, index: int, offset: int, byte: int) -> None:
        """Change a byte of the root or of a page; 256 and 257 cut the row off there."""
        keys = [key for key in sorted(self._rows) if self._rows[key] is not None]
        keys = [key for key in keys if not key.endswith(bytes(8))]  # a counter is not in a tree
        key = keys[index % len(keys)]
        row, byte = self._rows[key], byte % 258
        offset %= len(row) or 1
        self._rows[key] = row[:offset] + (bytes((byte,)) + row[offset + 1 :] if byte < 256 else b"")


def check(data: bytes) -> None:
    """The first byte chooses a list, or a map that is ordered or not."""
    calls = _ON_LISTS if data.startswith(b"L") else _ON_MAPS
    twins = [_Stored(twin, unordered=data.startswith(b"U")) for twin in (compiled, pure)]
    is_damaged = False
    with patch.multiple(limits, **TINY):
        for call, argument in steps(data, {**calls, b"d": None}):
            first, second, third, *_ = *map(int, re.findall(rb"\d{1,20}", argument)), 0, 0, 0
            if call is None:
                twins[0].damage(first, second, third)
                is_damaged = True
            elif is_damaged:
                with suppress(*_REFUSALS):
                    twins[0].run(call, first, second)
            else:
                same(twins, _Stored.run, call, first, second)


_CALLS: Final = b"|~t3 9|~f4 30|~p7 65|~g12|~r13|~x5 2|~m11 5|~x1 17|~t2 8"
_DAMAGES: Final = (b"0 5 1", b"0 7 255", b"0 26 128", b"1 2 9", b"2 5 128", b"3 9 256", b"9 20 7")

TARGET: Final = Target(
    check,
    [
        *(kind + b"|~m5 25" + _CALLS + b"|~x0 299|~m1 2" for kind in (b"L", b"M", b"U")),
        *(kind + b"|~m5 20|~d" + it + _CALLS for kind in (b"L", b"U") for it in _DAMAGES),
    ],
)
