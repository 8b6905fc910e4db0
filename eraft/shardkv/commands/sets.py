"""Commands on sets. `types/combining.py` has the intersections and differences.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from typing import Final, TypeAlias

from eraft import features, limits
from eraft._impl import resp
from eraft.fast_syntax import ReplyShape
from eraft.shardkv.command_table.arguments import (
    RANDOM_ELEMENTS,
    SCANNED_ELEMENTS,
    all_elements,
    counted_at,
    counted_keys,
    in_range,
    not_negative,
    random_count,
    scan_cursor,
    scan_options,
)
from eraft.shardkv.command_table.specs import CollectionCommands
from eraft.shardkv.errors import SYNTAX_ERROR, parse_int
from eraft.shardkv.types.chance import Chance, draw
from eraft.shardkv.types.collection import (
    count_steps,
    expect_steps,
    for_reply,
    gather,
    matching,
    paced,
    whole_reply,
)
from eraft.shardkv.types.combining import common, distinct, only_in
from eraft.shardkv.types.hashes import Set
from eraft.shardkv.types.keyspace import Data, Reply, View

Operation: TypeAlias = Callable[[list[Set]], Iterator[bytes]]
"""Yields the members of a combination of sets, each once."""

_ANY_ORDER: Final = {"tips": "nondeterministic_output_order", "elements": all_elements}
_TOO_FEW_KEYS: Final = b"Number of keys can't be greater than number of args"

set_ = CollectionCommands("set", "set")


def _ordered(members: list[bytes]) -> list[bytes]:
    """Sort a small set of integers, as Redis returns an intset: programs come to rely on that."""
    if len(members) <= limits.SMALL_INTEGER_SET and None not in map(parse_int, members):
        members.sort(key=int)
    return members


def _as_reply(view: View, members: Iterable[bytes]) -> Reply:
    """Return members as a set reply. Look at just enough of them to tell if `_ordered` applies."""
    rest = iter(members)
    first = []
    for member in islice(rest, limits.SMALL_INTEGER_SET + 1):
        first.append(member)
        if parse_int(member) is None:
            break
    return whole_reply(view, chain(_ordered(first), rest), resp.Set)


# One set


@set_.read(
    "SCARD key", "1.0.0", "Counts the members", flags="fast", use="RO", shape=ReplyShape.NUMBER
)
def scard(view: View, key: bytes) -> Reply:
    return len(Set.open(view, key))


@set_.read(
    "SISMEMBER key member",
    "1.0.0",
    "Tells whether this is a member",
    flags="fast",
    use="RO",
    shape=ReplyShape.NUMBER,
)
def sismember(view: View, key: bytes, member: bytes) -> Reply:
    return int(member in Set.open(view, key))


@set_.read(
    "SMISMEMBER key member [member ...]", "6.2.0", "Tells which of these are members", flags="fast"
)
def smismember(view: View, key: bytes, members: list[bytes]) -> Reply:
    found = Set.open(view, key)
    return [int(member in found) for member in members]


@set_.read("SMEMBERS key", "1.0.0", "Returns all members", **_ANY_ORDER)
def smembers(view: View, key: bytes) -> Reply:
    return _as_reply(view, Set.open(view, key))


@set_.read("SRANDMEMBER key [count:int]", "1.0.0", "Returns random members", **RANDOM_ELEMENTS)
def srandmember(view: View, key: bytes, args: list[bytes]) -> Reply:
    if len(args) > 3:
        return SYNTAX_ERROR
    count = random_count(args)[0] if len(args) > 2 else 1
    found = Set.open(view, key)
    members = draw(view, len(found), count, found.at)
    if len(args) == 2:
        return next(iter(members), None)
    return _ordered(members) if count >= len(found) else members


def _is_small(found: Set) -> bool:
    """Return whether Redis would return the whole set in one call of SSCAN."""
    # Above this length, Redis keeps only a set of integers in one block. Older releases of eraft
    # lack that rule, and all replicas have to answer alike.
    if len(found) > limits.SMALL_COLLECTION and found.view.protocol >= features.REDIS_7_4:
        return len(found) <= limits.SMALL_INTEGER_SET and None not in map(parse_int, found)
    return found.is_small(limits.SMALL_INTEGER_SET)


@set_.read(
    "SSCAN key cursor:int [MATCH pattern:pattern] [COUNT count:int]",
    "2.8.0",
    "Walks over the members, a few at each call",
    **SCANNED_ELEMENTS,
)
def sscan(view: View, key: bytes, args: list[bytes]) -> Reply:
    cursor = scan_cursor(args[2])
    found = Set.open(view, key)
    if not found:
        return [b"0", []]
    pattern, count, _ = scan_options(args)
    if _is_small(found):
        cursor = 0
        members = _ordered(list(found))
    else:
        cursor, members = found.scan(cursor, count)
    return [b"%d" % cursor, for_reply(view, matching(view, pattern, members))]


@set_.write(
    "SADD key member [member ...]", "1.0.0", "Adds members", flags="denyoom fast", use="RW insert"
)
def sadd(data: Data, key: bytes, members: list[bytes]) -> Reply:
    return sum(map(Set.open(data, key).notifying(b"sadd").add, members))


@set_.write(
    "SREM key member [member ...]", "1.0.0", "Removes members", flags="fast", use="RW delete"
)
def srem(data: Data, key: bytes, members: list[bytes]) -> Reply:
    return sum(map(Set.open(data, key).notifying(b"srem").remove, members))


@set_.write(
    "SPOP key [count:int]",
    "1.0.0",
    "Removes and returns random members",
    flags="fast",
    use="RW access delete",
    tips="nondeterministic_output",
    raw=True,
    elements=counted_at(2),
)
def spop(data: Data, key: bytes, args: list[bytes]) -> Reply:
    if len(args) > 3:
        return SYNTAX_ERROR
    count = not_negative(args[2]) if len(args) > 2 else 1
    found = Set.open(data, key).notifying(b"spop")
    if count >= len(found):
        members = _ordered(for_reply(data, found))
        found.clear()
    else:
        # The choice only looks random: all replicas pop the same members.
        ranks = Chance.of_write(data, key, len(found)).ranks(len(found), count)
        members = for_reply(data, map(found.at, ranks))
        for member in members:
            found.remove(member)
    return resp.Set(members) if len(args) > 2 else next(iter(members), None)


@set_.write(
    "SMOVE source destination member",
    "1.0.0",
    "Moves a member to another set",
    flags="fast",
    use="RW access delete, RW insert",
)
def smove(data: Data, source: bytes, destination: bytes, member: bytes) -> Reply:
    found = Set.open(data, source).notifying(b"srem")
    if not found:
        return 0
    target = Set.open(data, destination).notifying(b"sadd")
    if source == destination:
        return int(member in found)
    if not found.remove(member):
        return 0
    target.add(member)
    return 1


# Combinations


def _difference(sets: list[Set]) -> Iterator[bytes]:
    first, *others = sets
    is_kept = only_in(first, others)
    return (member for rank, member in enumerate(first) if is_kept(rank, member))


def _union(sets: list[Set]) -> Iterator[bytes]:
    seen: set[bytes] = set()
    view = sets[0].view
    sets = distinct(sets)
    expect_steps(view, sum(map(len, sets)))
    for found in sets:
        for member in found:
            count_steps(view, 1, len(member))
            if member not in seen:
                gather(view, len(member))
                seen.add(member)
                yield member


def _combine(view: View, operation: Operation, keys: list[bytes]) -> Iterator[bytes]:
    return operation([Set.open(view, key) for key in paced(view, keys)])


def _store(data: Data, destination: bytes, members: Iterator[bytes], notification: bytes) -> Reply:
    stored = Set.replace(data, destination).notifying(notification)
    for member in members:
        gather(data, len(member))
        stored.add(member)
    return len(stored)


_STORE = {"flags": "denyoom", "use": "OW update, RO access", "elements": all_elements}


@set_.read("SINTER key [key ...]", "1.0.0", "Returns the members that all sets have", **_ANY_ORDER)
def sinter(view: View, keys: list[bytes]) -> Reply:
    return _as_reply(view, _combine(view, common, keys))


@set_.read("SUNION key [key ...]", "1.0.0", "Returns the members that any set has", **_ANY_ORDER)
def sunion(view: View, keys: list[bytes]) -> Reply:
    return _as_reply(view, _combine(view, _union, keys))


@set_.read(
    "SDIFF key [key ...]", "1.0.0", "Returns the members that only the first set has", **_ANY_ORDER
)
def sdiff(view: View, keys: list[bytes]) -> Reply:
    return _as_reply(view, _combine(view, _difference, keys))


@set_.write(
    "SINTERSTORE destination key [key ...]",
    "1.0.0",
    "Stores what SINTER returns",
    **_STORE | {"use": "RW update, RO access"},  # as Redis declares it
)
def sinterstore(data: Data, destination: bytes, keys: list[bytes]) -> Reply:
    return _store(data, destination, _combine(data, common, keys), b"sinterstore")


@set_.write(
    "SUNIONSTORE destination key [key ...]", "1.0.0", "Stores what SUNION returns", **_STORE
)
def sunionstore(data: Data, destination: bytes, keys: list[bytes]) -> Reply:
    return _store(data, destination, _combine(data, _union, keys), b"sunionstore")


@set_.write("SDIFFSTORE destination key [key ...]", "1.0.0", "Stores what SDIFF returns", **_STORE)
def sdiffstore(data: Data, destination: bytes, keys: list[bytes]) -> Reply:
    return _store(data, destination, _combine(data, _difference, keys), b"sdiffstore")


@set_.read(
    "SINTERCARD numkeys:int key [key ...] [LIMIT limit:int]",
    "7.0.0",
    "Counts the members that all sets have",
    keys=lambda args: counted_keys(args, 1, _TOO_FEW_KEYS),
)
def sintercard(view: View, keys: list[bytes], args: list[bytes]) -> Reply:
    limit = 0
    for index in range(2 + len(keys), len(args), 2):
        if args[index].upper() != b"LIMIT" or index + 1 == len(args):
            return SYNTAX_ERROR
        limit = in_range(args[index + 1], 0, problem=b"LIMIT can't be negative")
    return sum(1 for _ in islice(_combine(view, common, keys), limit or None))
