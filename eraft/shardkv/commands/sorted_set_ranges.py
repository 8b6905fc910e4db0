"""Commands on a range of a sorted set: by rank, by score, or by the bytes of the members.

A range becomes ranks first, so counting it and skipping an offset take logarithmic time.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Final, TypeAlias

from eraft.shardkv.command_table.arguments import all_elements, ranks_between
from eraft.shardkv.commands.sorted_sets import Scored, as_reply, sorted_set, store
from eraft.shardkv.errors import SYNTAX_ERROR, CommandError, error, to_int
from eraft.shardkv.types import doubles
from eraft.shardkv.types.collection import paced
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.sorted_sets import SortedSet

Bound: TypeAlias = Callable[[SortedSet], int]
"""Returns the number of members below one end of a range."""
Range: TypeAlias = Callable[[SortedSet], tuple[int, int]]
"""Returns the first rank of a range, and the number of its members."""
RangeReader: TypeAlias = Callable[[bytes, bytes], Range]
"""Reads the lower and the upper end of a range."""

_NO_SCORE: Final = error(b"min or max is not a float")
_NO_MEMBER: Final = error(b"min or max not valid string range item")
_LIMIT_BY_RANK: Final = error(
    b"syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
)
_SCORES_BY_BYTES: Final = error(b"syntax error, WITHSCORES not supported in combination with BYLEX")


# Ranges


def _score_bound(text: bytes, *, upper: bool) -> Bound:
    number = doubles.parse_loosely(text.removeprefix(b"("))
    if number is None:
        raise CommandError(_NO_SCORE)
    # Members with exactly this score are below an exclusive lower end, and below an inclusive upper
    # end.
    above = text.startswith(b"(") != upper
    return lambda found: found.rank_above(number.value) if above else found.rank_of(number.value)


def _member_bound(text: bytes, *, upper: bool) -> Bound:
    # Redis reads `-` and `+` as C strings, so it ignores all from a NUL on.
    if text[:2] in (b"-", b"-\0"):
        return lambda _: 0
    if text[:2] in (b"+", b"+\0"):
        return len
    if text[:1] not in (b"(", b"["):
        raise CommandError(_NO_MEMBER)
    return lambda found: found.rank_by_bytes(text[1:], above=text.startswith(b"(") != upper)


def _between(lower: Bound, upper: Bound) -> Range:
    def ranks(found: SortedSet) -> tuple[int, int]:
        rank = lower(found)
        return rank, max(upper(found) - rank, 0)

    return ranks


def _by_score(low: bytes, high: bytes) -> Range:
    return _between(_score_bound(low, upper=False), _score_bound(high, upper=True))


def _by_bytes(low: bytes, high: bytes) -> Range:
    return _between(_member_bound(low, upper=False), _member_bound(high, upper=True))


def _by_rank(low: bytes, high: bytes) -> Range:
    start, stop = to_int(low), to_int(high)
    return lambda found: ranks_between(start, stop, len(found))


_BY: Final[dict[bytes, RangeReader]] = {b"BYSCORE": _by_score, b"BYLEX": _by_bytes}


@dataclass(slots=True)
class _Query:
    """The options of ZRANGE.

    Older commands such as ZREVRANGEBYSCORE preset `by` and `reverse`. They then refuse the options
    BYSCORE, BYLEX and REV.
    """

    by: RangeReader | None = None
    reverse: bool | None = None
    stores: bool = False
    with_scores: bool = False
    offset: int = 0
    max_count: int = -1

    def read(self, view: View, options: list[bytes]) -> None:
        """Take the options of a command."""
        rest = paced(view, options)
        for word in map(bytes.upper, rest):
            if word == b"WITHSCORES" and not self.stores:
                self.with_scores = True
            elif word == b"LIMIT" and len(numbers := list(islice(rest, 2))) == 2:
                self.offset, self.max_count = map(to_int, numbers)
            elif word == b"REV" and self.reverse is None:
                self.reverse = True
            elif word in _BY and self.by is None:
                self.by = _BY[word]
            else:
                raise CommandError(SYNTAX_ERROR)

    def members(self, view: View, key: bytes, start: bytes, stop: bytes) -> Iterator[Scored]:
        """Open a key, and return the members of a range."""
        by = self.by or _by_rank
        if by is _by_rank and self.max_count != -1:
            raise CommandError(_LIMIT_BY_RANK)
        if by is _by_bytes and self.with_scores:
            raise CommandError(_SCORES_BY_BYTES)
        ranks = by(stop, start) if self.reverse and by is not _by_rank else by(start, stop)
        found = SortedSet.open(view, key)
        skipped, count = ranks(found)  # with REV, a range by rank counts from the end already
        if by is not _by_rank:
            # Count the skipped members from the end at which the reply begins, and apply LIMIT.
            skipped = (len(found) - skipped - count if self.reverse else skipped) + self.offset
            count = count - self.offset if self.offset >= 0 else 0
            count = min(count, self.max_count) if self.max_count >= 0 else count
        if self.reverse:
            members = found.members(len(found) - 1 - skipped, count, backwards=True)
        else:
            members = found.members(skipped, count)
        return _checked_for_order(found, members) if by is _by_bytes else members


def _checked_for_order(found: SortedSet, members: Iterator[Scored]) -> Iterator[Scored]:
    for member, score in members:
        found.check_order(member, score)
        yield member, score


# Reads


def _range(view: View, key: bytes, args: list[bytes], query: _Query) -> Reply:
    query.read(view, args[4:])
    members = query.members(view, key, args[2], args[3])
    return as_reply(view, members, with_scores=query.with_scores)


_RANGE = {"raw": True, "elements": all_elements}
_LIMIT = "[LIMIT offset:int count:int]"


@sorted_set.read(
    f"ZRANGE key start stop [BYSCORE|BYLEX] [REV] {_LIMIT} [WITHSCORES]",
    "1.2.0",
    "Returns a range of members",
    **_RANGE,
)
def zrange(view: View, key: bytes, args: list[bytes]) -> Reply:
    return _range(view, key, args, _Query())


@sorted_set.read(
    "ZREVRANGE key start:int stop:int [WITHSCORES]",
    "1.2.0",
    "Returns a range of ranks, counted from the highest member",
    **_RANGE,
)
def zrevrange(view: View, key: bytes, args: list[bytes]) -> Reply:
    return _range(view, key, args, _Query(_by_rank, reverse=True))


@sorted_set.read(
    f"ZRANGEBYSCORE key min:float max:float [WITHSCORES] {_LIMIT}",
    "1.0.5",
    "Returns the members between two scores",
    **_RANGE,
)
def zrangebyscore(view: View, key: bytes, args: list[bytes]) -> Reply:
    return _range(view, key, args, _Query(_by_score, reverse=False))


@sorted_set.read(
    f"ZREVRANGEBYSCORE key max:float min:float [WITHSCORES] {_LIMIT}",
    "2.2.0",
    "Returns the members between two scores, the highest first",
    **_RANGE,
)
def zrevrangebyscore(view: View, key: bytes, args: list[bytes]) -> Reply:
    return _range(view, key, args, _Query(_by_score, reverse=True))


@sorted_set.read(
    f"ZRANGEBYLEX key min max {_LIMIT}", "2.8.9", "Returns the members between two texts", **_RANGE
)
def zrangebylex(view: View, key: bytes, args: list[bytes]) -> Reply:
    return _range(view, key, args, _Query(_by_bytes, reverse=False))


@sorted_set.read(
    f"ZREVRANGEBYLEX key max min {_LIMIT}",
    "2.8.9",
    "Returns the members between two texts, the highest first",
    **_RANGE,
)
def zrevrangebylex(view: View, key: bytes, args: list[bytes]) -> Reply:
    return _range(view, key, args, _Query(_by_bytes, reverse=True))


@sorted_set.read(
    "ZCOUNT key min max", "2.0.0", "Counts the members between two scores", flags="fast"
)
def zcount(view: View, key: bytes, low: bytes, high: bytes) -> Reply:
    ranks = _by_score(low, high)
    _, count = ranks(SortedSet.open(view, key))
    return count


@sorted_set.read(
    "ZLEXCOUNT key min max", "2.8.9", "Counts the members between two texts", flags="fast"
)
def zlexcount(view: View, key: bytes, low: bytes, high: bytes) -> Reply:
    ranks = _by_bytes(low, high)
    _, count = ranks(SortedSet.open(view, key))
    return count


# Writes


@sorted_set.write(
    f"ZRANGESTORE destination source min max [[BYSCORE|BYLEX] [REV] {_LIMIT}]",
    "6.2.0",
    "Stores what ZRANGE returns",
    flags="denyoom",
    use="OW update, RO access",
    elements=all_elements,
)
def zrangestore(
    data: Data, destination: bytes, source: bytes, start: bytes, stop: bytes, options: list[bytes]
) -> Reply:
    query = _Query(stores=True)
    query.read(data, options)
    return store(data, destination, query.members(data, source, start, stop), b"zrangestore")


def _remove(data: Data, key: bytes, notification: bytes, ranks: Range) -> Reply:
    found = SortedSet.open(data, key).notifying(notification)
    rank, count = ranks(found)
    found.remove_ranks(rank, count)
    return count


@sorted_set.write(
    "ZREMRANGEBYRANK key start:int stop:int", "2.0.0", "Removes a range of ranks", use="RW delete"
)
def zremrangebyrank(data: Data, key: bytes, start: int, stop: int) -> Reply:
    return _remove(
        data, key, b"zremrangebyrank", lambda found: ranks_between(start, stop, len(found))
    )


@sorted_set.write(
    "ZREMRANGEBYSCORE key min max",
    "1.2.0",
    "Removes the members between two scores",
    use="RW delete",
)
def zremrangebyscore(data: Data, key: bytes, low: bytes, high: bytes) -> Reply:
    return _remove(data, key, b"zremrangebyscore", _by_score(low, high))


@sorted_set.write(
    "ZREMRANGEBYLEX key min max", "2.8.9", "Removes the members between two texts", use="RW delete"
)
def zremrangebylex(data: Data, key: bytes, low: bytes, high: bytes) -> Reply:
    return _remove(data, key, b"zremrangebylex", _by_bytes(low, high))
