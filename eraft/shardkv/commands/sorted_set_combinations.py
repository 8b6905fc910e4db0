"""ZUNION, ZINTER, ZDIFF and their kin. A plain set counts as a sorted set whose scores are 1.

Each function also gets the whole command as `args`, and parses its options itself.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

import math
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import islice, takewhile
from typing import Final

from eraft import limits
from eraft._impl import resp
from eraft.shardkv.command_table.arguments import all_elements, in_range
from eraft.shardkv.commands.sorted_sets import Scored, sorted_set, store, to_score
from eraft.shardkv.errors import SYNTAX_ERROR, CommandError, error, to_int
from eraft.shardkv.types.collection import (
    count_steps,
    expect_steps,
    gather,
    in_order,
    open_any,
    paced,
    within_reply,
)
from eraft.shardkv.types.combining import common, only_in
from eraft.shardkv.types.hashes import Set
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.sorted_sets import SortedSet

_NO_WEIGHT: Final = error(b"weight value is not a float")
_WEIGHING: Final = (b"WEIGHTS", b"AGGREGATE")


def _number(score: float) -> float:
    return 0.0 if math.isnan(score) else score


_AGGREGATES: Final[dict[bytes, Callable[[float, float], float]]] = {
    b"SUM": lambda total, score: _number(total + score),
    b"MIN": min,
    b"MAX": max,
}
"""Each takes the total and a score, which may be NaN. `min` and `max` then keep the total."""


@dataclass(slots=True)
class _Source:
    """One input key. Its scores are multiplied by its weight, which gives NaN for inf times 0."""

    found: SortedSet | Set
    weight: float = 1.0

    def members(self) -> Iterator[Scored]:
        if isinstance(self.found, Set):
            return ((member, self.weight) for member in self.found)
        return ((it, score * self.weight) for it, score in self.found.members(0, len(self.found)))

    def score(self, member: bytes) -> float | None:
        if isinstance(self.found, Set):
            return self.weight if member in self.found else None
        score = self.found.score(member)
        return None if score is None else score * self.weight


class _Combination:
    """The keys and options of a command. Its operations yield each member once, in no order."""

    def __init__(self, view: View, keys: list[bytes], options: list[bytes], *words: bytes) -> None:
        """Open the keys, and then read the options. `words` are those that the command allows."""
        self._view = view
        self._sources = [_Source(open_any(view, key, SortedSet, Set)) for key in paced(view, keys)]
        self._aggregate = _AGGREGATES[b"SUM"]
        self.with_scores = False
        self.limit = 0
        rest = paced(view, options)
        for word in map(bytes.upper, rest):
            count = {b"WEIGHTS": len(keys), b"WITHSCORES": 0}.get(word, 1)
            if word not in words or len(values := list(islice(rest, count))) < count:
                raise CommandError(SYNTAX_ERROR)
            self._set_option(word, values)

    def _set_option(self, word: bytes, values: list[bytes]) -> None:
        if word == b"WITHSCORES":
            self.with_scores = True
        elif word == b"WEIGHTS":
            for source, text in zip(self._sources, paced(self._view, values), strict=True):
                source.weight = to_score(text, _NO_WEIGHT)
        elif word == b"LIMIT":
            self.limit = in_range(values[0], 0, problem=b"LIMIT can't be negative")
        elif values[0].upper() in _AGGREGATES:
            self._aggregate = _AGGREGATES[values[0].upper()]
        else:
            raise CommandError(SYNTAX_ERROR)

    def _smallest_first(self) -> list[_Source]:
        """Return the sources in the order in which Redis adds scores: a sum depends on that."""
        return sorted(self._sources, key=lambda source: len(source.found))

    def union(self) -> Iterator[Scored]:
        totals: dict[bytes, float] = {}
        expect_steps(self._view, sum(len(source.found) for source in self._sources))
        for source in self._smallest_first():
            for member, score in source.members():
                count_steps(self._view, 1, len(member))
                if member in totals:
                    totals[member] = self._aggregate(totals[member], _number(score))
                else:
                    gather(self._view, len(member))
                    totals[member] = _number(score)
        return paced(self._view, totals.items())

    def intersection(self) -> Iterator[Scored]:
        smallest, *others = self._smallest_first()
        # If the smallest key is named again, each member is certain to be looked up there. Count
        # those steps ahead, so that a hopeless command fails at once.
        repeats = sum(1 for _ in takewhile(lambda it: it.found.root is smallest.found.root, others))
        expect_steps(self._view, limits.LOOKUP_STEPS * repeats * len(smallest.found))
        for member, first in smallest.members():
            count_steps(self._view, 1, len(member))
            total = _number(first)
            for other in others:
                count_steps(self._view, limits.LOOKUP_STEPS, len(member))
                score = other.score(member)
                if score is None:
                    break
                total = self._aggregate(total, score)
            else:
                yield member, total

    def difference(self) -> Iterator[Scored]:
        first, *others = self._sources
        is_kept = only_in(first.found, [other.found for other in others])
        return (it for rank, it in enumerate(first.members()) if is_kept(rank, it[0]))

    def count_common(self) -> int:
        """Return the size of the intersection, up to the limit. That needs no scores."""
        members = common([source.found for source in self._sources])
        return sum(1 for _ in islice(members, self.limit or None))

    def reply(self, members: Iterable[Scored]) -> Reply:
        """Return the result of an operation as a reply, sorted by score and then by member."""
        flipped = self._flipped(within_reply(self._view, members))
        ordered = ((member, score) for score, member in in_order(self._view, flipped))
        return resp.Pairs(ordered) if self.with_scores else [member for member, _ in ordered]

    def _flipped(self, members: Iterable[Scored]) -> Iterator[tuple[float, bytes]]:
        """Yield (score, member) for sorting, and count the memory that the sort takes."""
        # Older releases do not count this. They are gone once the log has a memory budget.
        is_counted = self._view.budget.is_logged
        for member, score in members:
            if is_counted:
                gather(self._view, len(member))
            yield score, member


def _keys_at(args: list[bytes], index: int) -> list[bytes]:
    """Return the keys behind `numkeys` at an index."""
    count = to_int(args[index])
    if count < 1:
        problem = b"at least 1 input key is needed for '%b' command" % args[0].lower()
        raise CommandError(error(problem))
    if count > len(args) - index - 1:
        raise CommandError(SYNTAX_ERROR)
    return args[index + 1 : index + 1 + count]


_KEYS = "numkeys:int key [key ...]"
_WEIGHTS = "[WEIGHTS weight:float [weight ...]] [AGGREGATE <SUM|MIN|MAX>]"


# Reads

_READ = {"keys": lambda args: _keys_at(args, 1), "elements": all_elements}


@sorted_set.read(
    f"ZUNION {_KEYS} {_WEIGHTS} [WITHSCORES]",
    "6.2.0",
    "Returns the members that any sorted set has",
    **_READ,
)
def zunion(view: View, keys: list[bytes], args: list[bytes]) -> Reply:
    combination = _Combination(view, keys, args[2 + len(keys) :], *_WEIGHING, b"WITHSCORES")
    return combination.reply(combination.union())


@sorted_set.read(
    f"ZINTER {_KEYS} {_WEIGHTS} [WITHSCORES]",
    "6.2.0",
    "Returns the members that all sorted sets have",
    **_READ,
)
def zinter(view: View, keys: list[bytes], args: list[bytes]) -> Reply:
    combination = _Combination(view, keys, args[2 + len(keys) :], *_WEIGHING, b"WITHSCORES")
    return combination.reply(combination.intersection())


@sorted_set.read(
    f"ZDIFF {_KEYS} [WITHSCORES]",
    "6.2.0",
    "Returns the members that only the first sorted set has",
    **_READ,
)
def zdiff(view: View, keys: list[bytes], args: list[bytes]) -> Reply:
    combination = _Combination(view, keys, args[2 + len(keys) :], b"WITHSCORES")
    return combination.reply(combination.difference())


@sorted_set.read(
    f"ZINTERCARD {_KEYS} [LIMIT limit:int]",
    "7.0.0",
    "Counts the members that all sorted sets have",
    keys=lambda args: _keys_at(args, 1),
)
def zintercard(view: View, keys: list[bytes], args: list[bytes]) -> Reply:
    return _Combination(view, keys, args[2 + len(keys) :], b"LIMIT").count_common()


# Writes

_STORE = {
    "flags": "denyoom",
    "use": "OW update, RO access",
    "keys": lambda args: [args[1], *_keys_at(args, 2)],
    "elements": all_elements,
}


@sorted_set.write(
    f"ZUNIONSTORE destination {_KEYS} {_WEIGHTS}", "2.0.0", "Stores what ZUNION returns", **_STORE
)
def zunionstore(data: Data, keys: list[bytes], args: list[bytes]) -> Reply:
    combination = _Combination(data, keys[1:], args[2 + len(keys) :], *_WEIGHING)
    return store(data, keys[0], combination.union(), b"zunionstore")


@sorted_set.write(
    f"ZINTERSTORE destination {_KEYS} {_WEIGHTS}", "2.0.0", "Stores what ZINTER returns", **_STORE
)
def zinterstore(data: Data, keys: list[bytes], args: list[bytes]) -> Reply:
    combination = _Combination(data, keys[1:], args[2 + len(keys) :], *_WEIGHING)
    return store(data, keys[0], combination.intersection(), b"zinterstore")


@sorted_set.write(f"ZDIFFSTORE destination {_KEYS}", "6.2.0", "Stores what ZDIFF returns", **_STORE)
def zdiffstore(data: Data, keys: list[bytes], args: list[bytes]) -> Reply:
    combination = _Combination(data, keys[1:], args[2 + len(keys) :])
    return store(data, keys[0], combination.difference(), b"zdiffstore")
