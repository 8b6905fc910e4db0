"""The operations of the swarm, by the type of their keys.

No operation destroys an element: it stays in one of its type's two keys, or a reply carries it off.
Words in lower case are filled in for each request:

    key, other      the two keys, in either order
    copy            a third key, whose elements do not count
    element         a new element; `elements` are several, `scored` and `fields` several in pairs
    task            a new element that is a task of Celery
    id, job, jobs   a short new element, the key that it names, and the pattern of such keys
    value, size     a string that is no element, and its length
    count, timeout  numbers
"""

import re
from enum import Enum, auto
from typing import NamedTuple

_RANGES = re.compile(r"count|\b[LXZ]RANGE|SORT|UNION|SMEMBERS|HGETALL|HVALS|XREADGROUP")


class Effect(Enum):
    """What an operation does to the elements in its reply."""

    READS = auto()
    WRITES = auto()
    """It changes something, but those elements stay."""
    TAKES = auto()


class Operation(NamedTuple):
    """Commands that have to be atomic, with semicolons between them."""

    text: str
    effect: Effect

    @property
    def blocks(self) -> bool:
        return "timeout" in self.text

    @property
    def fills_other(self) -> bool:
        return self.effect is Effect.WRITES and "other" in self.text

    @property
    def is_range(self) -> bool:
        """Whether it may work on all elements of a key."""
        return bool(_RANGES.search(self.text))

    def logged(self) -> "Operation":
        """Return a read in one transaction with a write, so that its reply follows an effect."""
        return _writes(f"{self.text}; INCR {{q}}tally") if self.effect is Effect.READS else self


class KeyType(NamedTuple):
    """The operations on a pair of keys."""

    name: str
    add: Operation
    read_all: Operation
    changes: tuple[Operation, ...]
    """Further operations that put data into a key."""
    fetches: tuple[Operation, ...]
    """Further operations that return data."""


def _reads(text: str) -> Operation:
    return Operation(text, Effect.READS)


def _writes(text: str) -> Operation:
    return Operation(text, Effect.WRITES)


def _takes(text: str) -> Operation:
    return Operation(text, Effect.TAKES)


NOTE = _writes("HSET {q}unacked tag note")
"""A client sends this for each task of Celery that its blocking pop has got."""
_RENAME = _writes("RENAMENX key other")

LISTS = KeyType(
    "list",
    _writes("RPUSH key elements"),
    _reads("LRANGE key 0 -1"),
    changes=(
        _writes("RPOPLPUSH key other"),
        _writes("BLMOVE key other LEFT RIGHT timeout"),
        _RENAME,
    ),
    fetches=(
        _takes("RPOP key"),
        _takes("LPOP key count"),
        _takes("LMPOP 2 key other LEFT COUNT count"),
        _takes("BRPOP key other timeout"),
        _takes("BLMPOP timeout 1 key LEFT COUNT count"),
        _takes("LRANGE key 0 -1; DEL key"),
        _takes("LINDEX key 0; LTRIM key 1 -1"),
        _writes("LMOVE key key LEFT RIGHT"),
        _writes("COPY key copy REPLACE; LRANGE copy 0 -1"),
    ),
)
TASKS = KeyType(
    "celery",
    _writes("LPUSH key task"),
    _reads("LRANGE key 0 -1"),
    changes=(_writes("RPOPLPUSH key other"),),
    fetches=(_takes("BRPOP key other timeout"), _takes("BLPOP key timeout"), _takes("RPOP key")),
)
REFERENCES = KeyType(
    "ids",
    _writes("RPUSH key id; SET job value"),
    _reads("LRANGE key 0 -1"),
    changes=(_writes("SORT key BY NOSORT GET jobs STORE copy"), _RENAME),
    fetches=(
        _takes("SORT key BY NOSORT GET # GET jobs; DEL key"),
        _reads("SORT_RO key BY NOSORT GET jobs"),
        _writes("LPOP copy count"),
    ),
)
SORTED_SETS = KeyType(
    "zset",
    _writes("ZADD key scored"),
    _reads("ZRANGE key 0 -1 WITHSCORES"),
    changes=(_writes("ZUNIONSTORE other 2 key other; DEL key"), _RENAME),
    fetches=(
        _takes("ZPOPMAX key count"),
        _takes("ZMPOP 2 key other MIN COUNT count"),
        _takes("BZPOPMIN key other timeout"),
        _takes("BZMPOP timeout 1 key MIN COUNT count"),
        _takes("ZRANGEBYSCORE key -INF +INF; ZREMRANGEBYSCORE key -INF +INF"),
    ),
)
SETS = KeyType(
    "set",
    _writes("SADD key elements"),
    _reads("SMEMBERS key"),
    changes=(_writes("SUNIONSTORE other key other; DEL key"), _RENAME),
    fetches=(
        _takes("SPOP key"),
        _takes("SPOP key count"),
        _takes("SUNION key other; UNLINK key other"),
        _reads("SRANDMEMBER key count"),
    ),
)
HASHES = KeyType(
    "hash",
    _writes("HSET key fields"),
    _reads("HGETALL key"),
    changes=(_RENAME,),
    fetches=(_takes("HVALS key; DEL key"), _reads("HRANDFIELD key count WITHVALUES")),
)
STREAMS = KeyType(
    "stream",
    _writes("XADD key * FIELD element"),
    _reads("XRANGE key - +"),
    changes=(_writes("XGROUP SETID key WORKERS 0"),),
    fetches=(
        _takes("XRANGE key - +; XTRIM key MAXLEN 0"),
        _writes("XREADGROUP GROUP WORKERS ME COUNT count STREAMS key other > >"),
        _writes("XREADGROUP GROUP WORKERS ME STREAMS key 0"),
        _writes("XAUTOCLAIM key WORKERS YOU 0 0 COUNT count"),
    ),
)
MAILBOXES = KeyType(
    "mailbox",
    _takes("GETSET key element"),
    _reads("GET key"),
    changes=(_takes("SET key element GET"), _RENAME),
    fetches=(_takes("GETDEL key"), _takes("GET key; DEL key")),
)
STRINGS = KeyType(
    "string",
    _writes("SET key value"),
    _reads("GET key"),
    changes=(
        _writes("SET key value NX"),
        _writes("SETNX key value"),
        _writes("APPEND key value"),
        _writes("SETRANGE key size X"),
        _writes("COPY key other REPLACE"),
    ),
    fetches=(_writes("GETEX key PERSIST"), _reads("MGET key other")),
)
TYPES = (
    *[LISTS] * 6,
    *[SORTED_SETS, STRINGS, TASKS] * 3,
    REFERENCES,
    SETS,
    HASHES,
    STREAMS,
    MAILBOXES,
)
"""Each as often as it is to be drawn."""
