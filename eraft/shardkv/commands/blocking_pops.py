"""Blocking pops of lists and sorted sets.

These functions never block. Without an element they answer null, as the commands do within a
transaction. The waiting happens elsewhere: the node runs such a function once it would get
something, as `eraft.shardkv.waits` tells.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from typing import Final

from eraft._impl import resp
from eraft.shardkv.command_table.arguments import Pop, counted_by_option, counted_keys, one_element
from eraft.shardkv.command_table.specs import CollectionCommands
from eraft.shardkv.commands import lists, sorted_sets
from eraft.shardkv.errors import INT64_MAX, CommandError, error
from eraft.shardkv.types import longdouble
from eraft.shardkv.types.keyspace import Data, Reply

_NO_TIMEOUT: Final = error(b"timeout is not a float or out of range")
_NEGATIVE: Final = error(b"timeout is negative")
_SHORT_DIGITS: Final = 15
"""A whole number of seconds with at most this many digits cannot overflow as milliseconds."""


def to_timeout_ms(text: bytes) -> int:
    """Read a timeout in seconds, 0 for none. As in Redis, one that overflows is negative."""
    if text.isdigit() and len(text) <= _SHORT_DIGITS:
        return 1000 * int(text)
    number = longdouble.parse(text)
    if number is None:
        raise CommandError(_NO_TIMEOUT)
    # The number of seconds is `mantissa * 2**exponent`.
    mantissa, exponent = number
    timeout_ms = -(-1000 * mantissa << max(exponent, 0) >> max(-exponent, 0))  # rounded up
    if not 0 <= timeout_ms <= INT64_MAX:
        raise CommandError(_NEGATIVE)
    return timeout_ms


list_ = CollectionCommands("list", "list", {"number": to_timeout_ms}, flags="blocking")
sorted_set = CollectionCommands(
    "sorted-set", "sortedset", {"number": to_timeout_ms}, flags="blocking"
)
_IN_SCRIPTS: Final = (
    "A script may call these commands, as in Redis 7.2 and later. They do not block in a script."
)
_POP = {"use": "RW access delete", "elements": one_element, "differs": _IN_SCRIPTS}
_MOVE = {**_POP, "flags": "denyoom", "use": "RW access delete, RW insert"}
_POP_MANY = {
    "use": "RW access delete",
    "elements": counted_by_option,
    "keys": lambda args: counted_keys(args, 2),
}


# Lists


def _pop_element(data: Data, keys: list[bytes], *, left: bool) -> resp.Reply:
    reply = lists.pop_first(data, keys, Pop(left, 1))
    if reply is resp.NO_ARRAY:
        return reply
    name, elements = reply
    return [name, *elements]


@list_.write("BLPOP key [key ...] timeout:number", "2.0.0", "LPOP that waits for a list", **_POP)
def blpop(data: Data, keys: list[bytes], _timeout_ms: int) -> resp.Reply:
    return _pop_element(data, keys, left=True)


@list_.write("BRPOP key [key ...] timeout:number", "2.0.0", "RPOP that waits for a list", **_POP)
def brpop(data: Data, keys: list[bytes], _timeout_ms: int) -> resp.Reply:
    return _pop_element(data, keys, left=False)


@list_.write(
    "BLMPOP timeout:number numkeys:int key [key ...] <LEFT|RIGHT> [COUNT count:int]",
    "7.0.0",
    "LMPOP that waits for a list",
    **_POP_MANY,
)
def blmpop(data: Data, keys: list[bytes], args: list[bytes]) -> resp.Reply:
    pop, _ = read_pop(args, lists.ENDS)
    return lists.pop_first(data, keys, pop)


def read_pop(args: list[bytes], ends: tuple[bytes, bytes]) -> tuple[Pop, int]:
    """Read the arguments of BLMPOP or BZMPOP behind the keys, and then the timeout.

    `args[2]` is `numkeys`, which was checked when the keys were found.
    """
    return Pop.read(args[3 + int(args[2]) :], ends), to_timeout_ms(args[1])


def _check_ends(args: list[bytes]) -> None:
    """Raise the error for a wrong LEFT or RIGHT of BLMOVE at admission, before it waits."""
    for word in args[3:5]:
        lists.is_left(word)


@list_.write(
    "BLMOVE source destination <LEFT|RIGHT> <LEFT|RIGHT> timeout:number",
    "6.2.0",
    "LMOVE that waits for the source",
    check=_check_ends,
    **_MOVE,
)
def blmove(
    data: Data,
    source: bytes,
    destination: bytes,
    wherefrom: bytes,
    whereto: bytes,
    _timeout_ms: int,
) -> Reply:
    return lists.lmove(data, source, destination, wherefrom, whereto)


@list_.write(
    "BRPOPLPUSH source destination timeout:number",
    "2.2.0",
    "RPOPLPUSH that waits for the source",
    **_MOVE,
)
def brpoplpush(data: Data, source: bytes, destination: bytes, _timeout_ms: int) -> Reply:
    return lists.rpoplpush(data, source, destination)


# Sorted sets


def _pop_member(data: Data, keys: list[bytes], *, lowest: bool) -> resp.Reply:
    reply = sorted_sets.pop_first(data, keys, Pop(lowest, 1))
    if reply is resp.NO_ARRAY:
        return reply
    name, members = reply
    return [name, *members[0]]


@sorted_set.write(
    "BZPOPMIN key [key ...] timeout:number",
    "5.0.0",
    "ZPOPMIN that waits for a sorted set",
    flags="fast",
    **_POP,
)
def bzpopmin(data: Data, keys: list[bytes], _timeout_ms: int) -> resp.Reply:
    return _pop_member(data, keys, lowest=True)


@sorted_set.write(
    "BZPOPMAX key [key ...] timeout:number",
    "5.0.0",
    "ZPOPMAX that waits for a sorted set",
    flags="fast",
    **_POP,
)
def bzpopmax(data: Data, keys: list[bytes], _timeout_ms: int) -> resp.Reply:
    return _pop_member(data, keys, lowest=False)


@sorted_set.write(
    "BZMPOP timeout:number numkeys:int key [key ...] <MIN|MAX> [COUNT count:int]",
    "7.0.0",
    "ZMPOP that waits for a sorted set",
    **_POP_MANY,
)
def bzmpop(data: Data, keys: list[bytes], args: list[bytes]) -> resp.Reply:
    pop, _ = read_pop(args, sorted_sets.ENDS)
    return sorted_sets.pop_first(data, keys, pop)
