"""The conditions that blocking commands wait for, from their arguments.

A condition only tells when a command is worth executing. The command itself decides what its client
gets.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from functools import partial
from typing import Final, Protocol

from eraft.shardkv.command_table.arguments import counted_keys
from eraft.shardkv.commands import blocking_pops, lists, sorted_sets
from eraft.shardkv.errors import CommandError
from eraft.shardkv.types.collection import Collection
from eraft.shardkv.types.keyspace import View
from eraft.shardkv.types.lists import List
from eraft.shardkv.types.sorted_sets import SortedSet


class Unblocked(CommandError):
    """An error that also ends the waits that have begun before its cause."""


class Condition(Hashable, Protocol):
    """What commands wait for at a key. Those with equal conditions compete for the same supply."""

    def supply(self, view: View, row_key: bytes) -> int:
        """Return how many elements are there for them; CommandError if they would fail."""


@dataclass(frozen=True, slots=True)
class Elements:
    """The condition of pops."""

    kind: type[Collection]

    def supply(self, view: View, row_key: bytes) -> int:
        return len(self.kind.open(view, row_key))


@dataclass(frozen=True, slots=True)
class Wanted:
    """A blocking command, and what it waits for."""

    args: list[bytes]
    timeout_ms: int
    """0 for none."""
    conditions: list[tuple[bytes, Condition]]
    """With their keys; one of them is enough."""
    demand: int = 1
    """The most that the command takes from the supply of a key."""
    pin: Callable[[View], Wanted] | None = None
    """Set if the command depends on the keys as they are when it begins: returns the command that
    means the same from then on."""


def _pop(kind: type[Collection], args: list[bytes]) -> Wanted:
    return Wanted(args, blocking_pops.to_timeout_ms(args[-1]), _elements(kind, args[1:-1]))


def _move(args: list[bytes]) -> Wanted:
    return Wanted(args, blocking_pops.to_timeout_ms(args[-1]), _elements(List, args[1:2]))


def _pop_many(kind: type[Collection], ends: tuple[bytes, bytes], args: list[bytes]) -> Wanted:
    pop, timeout_ms = blocking_pops.read_pop(args, ends)
    return Wanted(args, timeout_ms, _elements(kind, counted_keys(args, 2)), pop.max_count)


def _elements(kind: type[Collection], keys: list[bytes]) -> list[tuple[bytes, Condition]]:
    condition = Elements(kind)
    return [(key, condition) for key in keys]


WANTED_BY: Final[dict[bytes, Callable[[list[bytes]], Wanted | None]]] = {
    b"BLPOP": partial(_pop, List),
    b"BRPOP": partial(_pop, List),
    b"BLMOVE": _move,
    b"BRPOPLPUSH": _move,
    b"BLMPOP": partial(_pop_many, List, lists.ENDS),
    b"BZPOPMIN": partial(_pop, SortedSet),
    b"BZPOPMAX": partial(_pop, SortedSet),
    b"BZMPOP": partial(_pop_many, SortedSet, sorted_sets.ENDS),
}
"""By name: reads an admitted command, or raises CommandError. None means that it does not block."""
