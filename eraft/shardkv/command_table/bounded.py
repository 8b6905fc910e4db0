"""Bounded commands: their arguments alone prove that their reply is short and no limit fails them.

No replica can undo a part of a transaction. So a transaction goes into the log directly only if all
of its commands are bounded. The leader first executes any other transaction on a write set. The
proof never looks at rows, because writes that are not applied yet may change those in any way.

A command that is missing from `BOUNDED` only makes its transactions slower. A command that is
wrongly there can leave a transaction half executed. So the table leaves out the commands that
return values or elements, that store the result of a computation, that enlarge a string, or that
remove any number of elements one by one.

There is one exception: the first command of a transaction need not be bounded if it returns at most
one value (`ONE_VALUE`). If it meets a limit, nothing has happened yet, and its error ends the
transaction.
"""

from collections.abc import Callable, Mapping
from typing import Final

from eraft.fast_syntax import FAST_ARGS
from eraft.shardkv.command_table.specs import ALL_COMMANDS

REPLY_PER_BYTE: Final = 128
"""The reply to a bounded command has at most this many bytes for each byte of the command. The
worst case is HINCRBYFLOAT, whose reply can have 4,933 digits."""

_ALWAYS: Final = b"""
    DEL UNLINK EXISTS TOUCH TYPE RENAME RENAMENX
    EXPIRE EXPIREAT PEXPIRE PEXPIREAT PERSIST TTL PTTL EXPIRETIME PEXPIRETIME
    SET SETEX PSETEX SETNX MSET MSETNX INCR INCRBY DECR DECRBY STRLEN GETBIT PFADD
    HSET HMSET HSETNX HSETEX HDEL HINCRBY HINCRBYFLOAT HEXISTS HLEN HSTRLEN
    HEXPIRE HEXPIREAT HPEXPIRE HPEXPIREAT HPERSIST
    LPUSH RPUSH LPUSHX RPUSHX LINSERT LSET LTRIM LLEN
    SADD SREM SMOVE SISMEMBER SCARD
    ZADD ZINCRBY ZREM ZSCORE ZRANK ZREVRANK ZCOUNT ZCARD GEOADD
    XACK XDEL XLEN
"""
_VISITING_POLICIES: Final = frozenset((b"DELREF", b"ACKED"))


def _trims_at_once(args: list[bytes]) -> bool:
    """Return whether XADD or XTRIM can trim in one step. DELREF and ACKED visit each entry."""
    return _VISITING_POLICIES.isdisjoint(map(bytes.upper, args))


BOUNDED: Final[Mapping[bytes, bool | Callable[[list[bytes]], bool]]] = {
    **dict.fromkeys(_ALWAYS.split(), True),
    # LREM removes its elements one by one, and a count of 0 means all of them.
    b"LREM": lambda args: 0 < abs(int(args[2])) <= FAST_ARGS,
    b"XADD": _trims_at_once,
    b"XTRIM": _trims_at_once,
}
"""For each bounded command: True, or a test of its arguments. The fast path uses the same table."""

ONE_VALUE: Final[Mapping[bytes, int]] = {
    **dict.fromkeys((b"GET", b"GETDEL", b"LPOP", b"RPOP"), 2),
    **dict.fromkeys((b"GETSET", b"HGET", b"LINDEX"), 3),
}
"""The commands that return at most one value, with the length that their `args` must have."""


def returns_one_value(args: list[bytes]) -> bool:
    """Return whether an admitted command may begin a transaction of bounded commands."""
    return ONE_VALUE.get(args[0]) == len(args)


def is_bounded(args: list[bytes]) -> bool:
    """Return whether an admitted command is bounded. An option such as SET's GET prevents that."""
    rule = BOUNDED.get(args[0], False)
    spec = ALL_COMMANDS[args[0]]
    # If `copies` is a set of options, such as SET's GET, these make the command return a value.
    if len(args) > FAST_ARGS or (spec.copies is not True and spec.copies_value(args)):
        return False
    return rule if isinstance(rule, bool) else rule(args)
