"""Commands on lists. The blocking ones are in `blocking_pops.py`.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Final

from eraft._impl import resp
from eraft.fast_syntax import ReplyShape
from eraft.shardkv.command_table.arguments import (
    Pop,
    all_elements,
    counted_at,
    counted_by_option,
    counted_keys,
    in_range,
    not_negative,
    one_element,
    ranks_between,
)
from eraft.shardkv.command_table.specs import CollectionCommands
from eraft.shardkv.errors import (
    INT64_MAX,
    SYNTAX_ERROR,
    CommandError,
    error,
    to_int,
    wrong_arity,
)
from eraft.shardkv.types.collection import for_reply, whole_reply
from eraft.shardkv.types.keyspace import Data, Reply, View
from eraft.shardkv.types.lists import List

ENDS: Final = (b"LEFT", b"RIGHT")
_NO_KEY: Final = error(b"no such key")
_NO_INDEX: Final = error(b"index out of range")
_RANK_ZERO: Final = error(
    b"RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use"
    b" negative to start from the end of the list"
)

list_ = CollectionCommands("list", "list")


def is_left(word: bytes) -> bool:
    """Read LEFT or RIGHT."""
    if word.upper() not in ENDS:
        raise CommandError(SYNTAX_ERROR)
    return word.upper() == ENDS[0]


def _rank(found: List, index: bytes) -> int | None:
    """Return the rank of an index, which may count from the end; None if it does not exist."""
    rank = to_int(index)
    return rank % len(found) if -len(found) <= rank < len(found) else None


def _matches(found: List, element: bytes, count: int, backwards: bool) -> Iterator[int]:
    """Yield the ranks of an element among the first `count` ones; `backwards`, among the last."""
    rank = len(found) - 1 if backwards else 0
    while count and (match := found.find(element, rank, count, backwards=backwards)) >= 0:
        yield match
        count -= abs(match - rank) + 1
        rank = match - 1 if backwards else match + 1


# Reads


@list_.read(
    "LLEN key", "1.0.0", "Counts the elements", flags="fast", use="RO", shape=ReplyShape.NUMBER
)
def llen(view: View, key: bytes) -> Reply:
    return len(List.open(view, key))


@list_.read("LINDEX key index:int", "1.0.0", "Returns an element", raw=True, elements=one_element)
def lindex(view: View, key: bytes, args: list[bytes]) -> Reply:
    found = List.open(view, key)
    rank = _rank(found, args[2]) if found else None
    return None if rank is None else found.at(rank)


@list_.read(
    "LRANGE key start:int stop:int", "1.0.0", "Returns a range of elements", elements=all_elements
)
def lrange(view: View, key: bytes, start: int, stop: int) -> Reply:
    found = List.open(view, key)
    return whole_reply(view, found.elements(*ranks_between(start, stop, len(found))))


@list_.read(
    "LPOS key element [RANK rank:int] [COUNT num-matches:int] [MAXLEN len:int]",
    "6.0.6",
    "Returns the indexes of an element",
    raw=True,
    elements=lambda args: all_elements(args) if len(args) > 3 else 1,
)
def lpos(view: View, key: bytes, args: list[bytes]) -> Reply:
    rank = 1
    count = None
    max_length = 0
    for index in range(3, len(args), 2):
        word = args[index].upper() if index + 1 < len(args) else b""
        if word == b"RANK":
            rank = in_range(args[index + 1], -INT64_MAX)
            if not rank:
                return _RANK_ZERO
        elif word == b"COUNT":
            count = in_range(args[index + 1], 0, problem=b"COUNT can't be negative")
        elif word == b"MAXLEN":
            max_length = in_range(args[index + 1], 0, problem=b"MAXLEN can't be negative")
        else:
            return SYNTAX_ERROR
    found = List.open(view, key)
    matches = _matches(found, args[2], min(max_length or INT64_MAX, len(found)), rank < 0)
    wanted = islice(matches, abs(rank) - 1, None)
    return next(wanted, None) if count is None else whole_reply(view, islice(wanted, count or None))


# Pushes

_PUSH = {"flags": "denyoom fast", "use": "RW insert"}


def _push(found: List, elements: list[bytes], *, left: bool) -> Reply:
    for element in elements:
        found.push(element, left=left)
    found.notifying(b"lpush" if left else b"rpush")
    return len(found)


@list_.write("LPUSH key element [element ...]", "1.0.0", "Adds elements at the start", **_PUSH)
def lpush(data: Data, key: bytes, elements: list[bytes]) -> Reply:
    return _push(List.open(data, key), elements, left=True)


@list_.write("RPUSH key element [element ...]", "1.0.0", "Adds elements at the end", **_PUSH)
def rpush(data: Data, key: bytes, elements: list[bytes]) -> Reply:
    return _push(List.open(data, key), elements, left=False)


@list_.write(
    "LPUSHX key element [element ...]", "2.2.0", "Adds elements at the start of a list", **_PUSH
)
def lpushx(data: Data, key: bytes, elements: list[bytes]) -> Reply:
    found = List.open(data, key)
    return _push(found, elements, left=True) if found else 0


@list_.write(
    "RPUSHX key element [element ...]", "2.2.0", "Adds elements at the end of a list", **_PUSH
)
def rpushx(data: Data, key: bytes, elements: list[bytes]) -> Reply:
    found = List.open(data, key)
    return _push(found, elements, left=False) if found else 0


@list_.write(
    "LINSERT key <BEFORE|AFTER> pivot element",
    "2.2.0",
    "Adds an element beside another one",
    flags="denyoom",
    use="RW insert",
    raw=True,
)
def linsert(data: Data, key: bytes, args: list[bytes]) -> Reply:
    where = args[2].upper()
    pivot = args[3]
    element = args[4]
    if where not in (b"BEFORE", b"AFTER"):
        return SYNTAX_ERROR
    found = List.open(data, key).notifying(b"linsert")
    if not found:
        return 0
    rank = found.find(pivot, 0, len(found))
    if rank < 0:
        return -1
    if where == b"AFTER":
        rank += 1
    found.insert(rank, element)
    return len(found)


@list_.write(
    "LSET key index:int element", "1.0.0", "Replaces an element", flags="denyoom", raw=True
)
def lset(data: Data, key: bytes, args: list[bytes]) -> Reply:
    found = List.open(data, key).notifying(b"lset")
    if not found:
        return _NO_KEY
    rank = _rank(found, args[2])
    if rank is None:
        return _NO_INDEX
    found.set(rank, args[3])
    return resp.OK


# Pops

_POP = {"use": "RW access delete"}


def take(found: List, count: int, *, left: bool) -> list[bytes]:
    """Remove and return up to `count` elements from one end, the outermost first."""
    length = len(found)
    count = min(count, length)
    elements = found.elements(0 if left else length - 1, count, backwards=not left)
    taken = for_reply(found.view, elements)
    found.remove(0 if left else length - count, count)
    found.notifying(b"lpop" if left else b"rpop")
    return taken


def _pop(data: Data, key: bytes, args: list[bytes], *, left: bool) -> Reply:
    if len(args) > 3:
        return wrong_arity(args[0])
    count = not_negative(args[2]) if len(args) > 2 else None
    found = List.open(data, key)
    if count is None:
        return take(found, 1, left=left)[0] if found else None
    return take(found, count, left=left) if found else resp.NO_ARRAY


@list_.write(
    "LPOP key [count:int]",
    "1.0.0",
    "Removes and returns the first elements",
    flags="fast",
    raw=True,
    elements=counted_at(2),
    **_POP,
)
def lpop(data: Data, key: bytes, args: list[bytes]) -> Reply:
    return _pop(data, key, args, left=True)


@list_.write(
    "RPOP key [count:int]",
    "1.0.0",
    "Removes and returns the last elements",
    flags="fast",
    raw=True,
    elements=counted_at(2),
    **_POP,
)
def rpop(data: Data, key: bytes, args: list[bytes]) -> Reply:
    return _pop(data, key, args, left=False)


@list_.write(
    "LMPOP numkeys:int key [key ...] <LEFT|RIGHT> [COUNT count:int]",
    "7.0.0",
    "Removes and returns elements of the first list that has any",
    keys=lambda args: counted_keys(args, 1),
    elements=counted_by_option,
    **_POP,
)
def lmpop(data: Data, keys: list[bytes], args: list[bytes]) -> resp.Reply:
    return pop_first(data, keys, Pop.read(args[2 + len(keys) :], ENDS))


def pop_first(data: Data, keys: list[bytes], pop: Pop) -> resp.Reply:
    """Return the name and the popped elements of the first of these lists that has any."""
    for key in keys:
        if found := List.open(data, key):
            return [data.name_of(key), take(found, pop.max_count, left=pop.at_start)]
    return resp.NO_ARRAY


_MOVE = {"flags": "denyoom", "use": "RW access delete, RW insert", "elements": one_element}


@list_.write(
    "LMOVE source destination <LEFT|RIGHT> <LEFT|RIGHT>",
    "6.2.0",
    "Moves an element from an end of a list to an end of another one",
    **_MOVE,
)
def lmove(data: Data, source: bytes, destination: bytes, wherefrom: bytes, whereto: bytes) -> Reply:
    from_left = is_left(wherefrom)
    to_left = is_left(whereto)
    found = List.open(data, source)
    if not found:
        return None
    # Open the destination before the pop: it may have the wrong type, and its notification is
    # first.
    target = List.open(data, destination).notifying(b"lpush" if to_left else b"rpush")
    (element,) = take(found, 1, left=from_left)
    target.push(element, left=to_left)
    return element


@list_.write(
    "RPOPLPUSH source destination",
    "1.2.0",
    "Moves the last element of a list to the start of another one",
    **_MOVE,
)
def rpoplpush(data: Data, source: bytes, destination: bytes) -> Reply:
    return lmove(data, source, destination, b"RIGHT", b"LEFT")


# Removals


@list_.write("LREM key count:int element", "1.0.0", "Removes equal elements", use="RW delete")
def lrem(data: Data, key: bytes, count: int, element: bytes) -> Reply:
    found = List.open(data, key).notifying(b"lrem")
    backwards = count < 0
    length = len(found)
    rank = length - 1 if backwards else 0
    removed = 0
    while removed < (abs(count) or length):
        unsearched = rank + 1 if backwards else length - removed - rank
        rank = found.find(element, rank, unsearched, backwards=backwards)
        if rank < 0:
            break
        found.remove(rank, 1)
        removed += 1
        # Going forwards, the next element has just moved up to this rank.
        if backwards:
            rank -= 1
    return removed


@list_.write(
    "LTRIM key start:int stop:int", "1.0.0", "Removes all but a range of elements", use="RW delete"
)
def ltrim(data: Data, key: bytes, start: int, stop: int) -> Reply:
    found = List.open(data, key).notifying(b"ltrim")
    rank, count = ranks_between(start, stop, len(found))
    found.remove(0, rank)
    found.remove(count, len(found) - count)
    # As in Redis, LTRIM counts as a change for WATCH even if it removes nothing.
    found.touch()
    return resp.OK
