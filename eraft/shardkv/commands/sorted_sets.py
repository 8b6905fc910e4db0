"""Commands on the members of one sorted set, such as ZADD, ZRANK and ZPOPMIN.

`sorted_set_ranges.py` has the commands on ranges, and `sorted_set_combinations.py` those on several
sets. Both share the command group and the helpers of this file.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

import math
from collections.abc import Iterable, Iterator
from itertools import chain
from operator import itemgetter
from typing import Final, TypeAlias

from eraft import features, limits
from eraft._impl import resp
from eraft.fast_syntax import ReplyShape
from eraft.shardkv.command_table.arguments import (
    RANDOM_ELEMENTS,
    SCANNED_ELEMENTS,
    Pop,
    counted_at,
    counted_by_option,
    counted_keys,
    new_form,
    not_negative,
    random_count,
    scan_cursor,
    scan_options,
)
from eraft.shardkv.command_table.specs import CollectionCommands
from eraft.shardkv.errors import NOT_A_FLOAT, SYNTAX_ERROR, CommandError, error, wrong_arity
from eraft.shardkv.types import doubles
from eraft.shardkv.types.chance import draw
from eraft.shardkv.types.collection import (
    count_steps,
    for_reply,
    gather,
    matching,
    paced,
    whole_reply,
)
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.sorted_sets import SortedSet

Scored: TypeAlias = tuple[bytes, float]
"""A member with its score."""

ENDS: Final = (b"MIN", b"MAX")
_ADD_OPTIONS: Final = frozenset((b"NX", b"XX", b"GT", b"LT", b"CH", b"INCR"))
_NX_AND_XX: Final = error(b"XX and NX options at the same time are not compatible")
_TWO_CONDITIONS: Final = error(b"GT, LT, and/or NX options at the same time are not compatible")
_TWO_INCREMENTS: Final = error(b"INCR option supports a single increment-element pair")
_NOT_A_NUMBER: Final = error(b"resulting score is not a number (NaN)")
_SCANNED_INTEGER: Final = 2**62
"""Before features.SCANNED_SCORES, ZSCAN prints a whole score up to this without an exponent."""

sorted_set = CollectionCommands("sorted-set", "sortedset")


def to_score(text: bytes, problem: resp.ReplyError = NOT_A_FLOAT) -> float:
    """Read a score or a weight."""
    number = doubles.parse(text)
    if number is None or not number.in_range:
        raise CommandError(problem)
    return number.value


def as_reply(view: View, members: Iterable[Scored], *, with_scores: bool) -> Reply:
    """Return members as a reply."""
    if with_scores:
        return whole_reply(view, members, resp.Pairs)
    return whole_reply(view, map(itemgetter(0), members))


def store(data: Data, destination: bytes, members: Iterable[Scored], notification: bytes) -> int:
    """Replace a key by a sorted set of distinct members; return their number.

    The caller must have opened the keys that the members come from: one may be the destination.
    """
    stored = SortedSet.replace(data, destination).notifying(notification)
    for member, score in members:
        gather(data, len(member))
        count_steps(data, 2 * limits.LOOKUP_STEPS)  # for its two items
        stored.set(member, score, None)
    return len(stored)


# Reads


@sorted_set.read(
    "ZCARD key", "1.2.0", "Counts the members", flags="fast", use="RO", shape=ReplyShape.NUMBER
)
def zcard(view: View, key: bytes) -> Reply:
    return len(SortedSet.open(view, key))


@sorted_set.read(
    "ZSCORE key member",
    "1.2.0",
    "Returns the score of a member",
    flags="fast",
    shape=ReplyShape.ELEMENT,
)
def zscore(view: View, key: bytes, member: bytes) -> Reply:
    return SortedSet.open(view, key).score(member)


@sorted_set.read(
    "ZMSCORE key member [member ...]", "6.2.0", "Returns the scores of members", flags="fast"
)
def zmscore(view: View, key: bytes, members: list[bytes]) -> Reply:
    return list(map(SortedSet.open(view, key).score, members))


def _rank(view: View, key: bytes, args: list[bytes], *, backwards: bool) -> resp.Reply:
    with_score = len(args) > 3
    if with_score and (len(args) > 4 or args[3].upper() != b"WITHSCORE"):
        return wrong_arity(args[0]) if len(args) > 4 else SYNTAX_ERROR
    found = SortedSet.open(view, key)
    score = found.score(args[2])
    if score is None:
        return resp.NO_ARRAY if with_score else None
    rank = found.rank_of(score, args[2])
    rank = len(found) - 1 - rank if backwards else rank
    return [rank, score] if with_score else rank


# WITHSCORE is refused while the cluster may still have nodes of a release that lacks it.
_RANKS = {"flags": "fast", "raw": True, "check_protocol": new_form(lambda args: len(args) > 3)}


@sorted_set.read("ZRANK key member [WITHSCORE]", "2.0.0", "Counts the members below one", **_RANKS)
def zrank(view: View, key: bytes, args: list[bytes]) -> resp.Reply:
    return _rank(view, key, args, backwards=False)


@sorted_set.read(
    "ZREVRANK key member [WITHSCORE]", "2.0.0", "Counts the members above one", **_RANKS
)
def zrevrank(view: View, key: bytes, args: list[bytes]) -> resp.Reply:
    return _rank(view, key, args, backwards=True)


@sorted_set.read(
    "ZRANDMEMBER key [count:int [WITHSCORES]]", "6.2.0", "Returns random members", **RANDOM_ELEMENTS
)
def zrandmember(view: View, key: bytes, args: list[bytes]) -> Reply:
    count, with_scores = random_count(args, b"WITHSCORES") if len(args) > 2 else (1, False)
    found = SortedSet.open(view, key)
    last = len(found) - 1  # Redis returns a whole set from its end
    if with_scores:
        return resp.Pairs(draw(view, len(found), count, lambda rank: found.at(last - rank)))
    members = draw(view, len(found), count, lambda rank: found.at(last - rank)[0])
    return members if len(args) > 2 else next(iter(members), None)


@sorted_set.read(
    "ZSCAN key cursor:int [MATCH pattern:pattern] [COUNT count:int]",
    "2.8.0",
    "Walks over the members, a few at each call",
    **SCANNED_ELEMENTS,
)
def zscan(view: View, key: bytes, args: list[bytes]) -> Reply:
    cursor = scan_cursor(args[2])
    found = SortedSet.open(view, key)
    if not found:
        return [b"0", []]
    pattern, count, _ = scan_options(args)
    # Redis returns a small set whole, whatever the cursor and COUNT.
    if is_small := found.is_small():
        cursor = 0
        members = [member for member, _ in found.members(0, len(found))]
    else:
        cursor, members = found.scan(cursor, count)
    # Redis prints scores differently for its small and its large encoding.
    as_text = resp.double_text if is_small else b"%.17g".__mod__
    if view.protocol < features.SCANNED_SCORES:
        as_text = _as_older_text
    pairs = ((it, as_text(found.score(it) or 0.0)) for it in matching(view, pattern, members))
    return [b"%d" % cursor, for_reply(view, chain.from_iterable(pairs))]


def _as_older_text(score: float) -> bytes:
    return (b"%d" if score.is_integer() and abs(score) <= _SCANNED_INTEGER else b"%.17g") % score


# Additions


def _read_additions(view: View, args: list[bytes], options: set[bytes]) -> Iterator[Scored]:
    """Add the options of ZADD to `options`, and return its members once all of them are valid."""
    start = 2
    for word in map(bytes.upper, paced(view, args[start:])):
        if word not in _ADD_OPTIONS:
            break
        options.add(word)
        start += 1
    if start == len(args) or (len(args) - start) % 2:
        raise CommandError(SYNTAX_ERROR)
    if options >= {b"NX", b"XX"}:
        raise CommandError(_NX_AND_XX)
    if len(options & {b"NX", b"GT", b"LT"}) > 1:
        raise CommandError(_TWO_CONDITIONS)
    if b"INCR" in options and len(args) - start > 2:
        raise CommandError(_TWO_INCREMENTS)
    scores = [to_score(text) for text in paced(view, args[start::2])]
    return zip(args[start + 1 :: 2], scores, strict=True)


def _new_score(old: float | None, score: float, options: set[bytes]) -> float | None:
    """Return the score that ZADD gives a member, None if its options forbid that."""
    if old is None:
        return None if b"XX" in options else score
    if b"NX" in options:
        return None
    if b"INCR" in options:
        score += old
        if math.isnan(score):
            raise CommandError(_NOT_A_NUMBER)
    forbidden = (b"GT" in options and score <= old) or (b"LT" in options and score >= old)
    return None if forbidden else score


def _add(data: Data, key: bytes, args: list[bytes], options: set[bytes]) -> Reply:
    return add_members(data, key, _read_additions(data, args, options), options)


def add_members(data: Data, key: bytes, additions: Iterable[Scored], options: set[bytes]) -> Reply:
    """Do what ZADD does with these options."""
    found = SortedSet.open(data, key).notifying(b"zincr" if b"INCR" in options else b"zadd")
    count = 0
    score = None
    for member, given in additions:
        old = found.score(member)
        score = _new_score(old, given, options)
        if score is not None:
            found.set(member, score, old)
            if old is None or (b"CH" in options and score != old):
                count += 1
    return score if b"INCR" in options else count


@sorted_set.write(
    "ZADD key [NX|XX] [GT|LT] [CH] [INCR] score:float member [score member ...]",
    "1.2.0",
    "Adds members, or changes their scores",
    flags="denyoom fast",
    raw=True,
    differs="eraft always stores the score -0 as 0. Redis does that only in small sorted sets.",
)
def zadd(data: Data, key: bytes, args: list[bytes]) -> Reply:
    return _add(data, key, args, set())


@sorted_set.write(
    "ZINCRBY key increment:float member",
    "1.2.0",
    "Adds to the score of a member",
    flags="denyoom fast",
    use="RW access update",
    raw=True,
)
def zincrby(data: Data, key: bytes, args: list[bytes]) -> Reply:
    return _add(data, key, args, {b"INCR"})


# Removals


@sorted_set.write(
    "ZREM key member [member ...]", "1.2.0", "Removes members", flags="fast", use="RW delete"
)
def zrem(data: Data, key: bytes, members: list[bytes]) -> Reply:
    return SortedSet.open(data, key).notifying(b"zrem").remove_all(members)


def _take(found: SortedSet, count: int, *, lowest: bool) -> list[Scored]:
    """Remove and return up to `count` members from one end, the outermost first."""
    length = len(found)
    count = min(count, length)
    members = found.members(0 if lowest else length - 1, count, backwards=not lowest)
    taken = for_reply(found.view, members)
    found.remove_ranks(0 if lowest else length - count, count)
    found.notifying(b"zpopmin" if lowest else b"zpopmax")
    return taken


def _pop(data: Data, key: bytes, args: list[bytes], *, lowest: bool) -> Reply:
    if len(args) > 3:
        return SYNTAX_ERROR
    count = not_negative(args[2]) if len(args) > 2 else 1
    taken = _take(SortedSet.open(data, key), count, lowest=lowest)
    return resp.Pairs(taken) if len(args) > 2 else list(chain.from_iterable(taken))


_POP = {"flags": "fast", "use": "RW access delete", "raw": True, "elements": counted_at(2)}


@sorted_set.write(
    "ZPOPMIN key [count:int]", "5.0.0", "Removes and returns the lowest members", **_POP
)
def zpopmin(data: Data, key: bytes, args: list[bytes]) -> Reply:
    return _pop(data, key, args, lowest=True)


@sorted_set.write(
    "ZPOPMAX key [count:int]", "5.0.0", "Removes and returns the highest members", **_POP
)
def zpopmax(data: Data, key: bytes, args: list[bytes]) -> Reply:
    return _pop(data, key, args, lowest=False)


@sorted_set.write(
    "ZMPOP numkeys:int key [key ...] <MIN|MAX> [COUNT count:int]",
    "7.0.0",
    "Removes and returns members of the first sorted set that has any",
    use="RW access delete",
    keys=lambda args: counted_keys(args, 1),
    elements=counted_by_option,
)
def zmpop(data: Data, keys: list[bytes], args: list[bytes]) -> resp.Reply:
    return pop_first(data, keys, Pop.read(args[2 + len(keys) :], ENDS))


def pop_first(data: Data, keys: list[bytes], pop: Pop) -> resp.Reply:
    """Return the name and the popped members of the first of these sorted sets that has any."""
    for key in keys:
        if found := SortedSet.open(data, key):
            return [data.name_of(key), _take(found, pop.max_count, lowest=pop.at_start)]
    return resp.NO_ARRAY
