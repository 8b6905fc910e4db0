"""Commands on keys of any type: their existence, size, deletion and expiry.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from typing import Final

from eraft._impl import resp
from eraft.fast_syntax import ReplyShape
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.command_table.times import Time
from eraft.shardkv.commands.many_keys import to_read, to_write
from eraft.shardkv.errors import SYNTAX_ERROR, CommandError, error, printable, to_int
from eraft.shardkv.types.keyspace import Data, Reply, View

_NO_KEY = -2
_NO_EXPIRY = -1
_SUM = "request_policy:multi_shard response_policy:agg_sum"

generic = CommandGroup("generic", "keyspace")


# Reads


@generic.read(
    "TOUCH key [key ...]",
    "3.2.1",
    "Counts which of the keys exist",
    flags="fast",
    use="RO",
    tips=_SUM,
    shape=ReplyShape.EXISTS,
    differs="It does the same as EXISTS.",
)
@generic.read(
    "EXISTS key [key ...]",
    "1.0.0",
    "Counts which of the keys exist",
    flags="fast",
    use="RO",
    tips=_SUM,
    shape=ReplyShape.EXISTS,
)
def exists(view: View, keys: list[bytes]) -> Reply:
    """A key counts each time it is named."""
    return sum(view.head(key) is not None for key in to_read(view, keys))


@generic.read(
    "TYPE key",
    "1.0.0",
    "Returns the type of a value",
    flags="fast",
    use="RO",
    shape=ReplyShape.TYPE,
)
def type_(view: View, key: bytes) -> Reply:
    return resp.Simple(b"none" if view.head(key) is None else view.type_of(key).name)


def _samples(text: bytes) -> int:
    count = to_int(text)
    if count < 0:
        raise CommandError(SYNTAX_ERROR)
    return count


_server = CommandGroup("server", kinds={"samples": _samples})
_server.container("MEMORY", "4.0.0", "memory", help_since="4.0.0")


@_server.read(
    "MEMORY USAGE key [SAMPLES count:samples]",
    "4.0.0",
    "Returns how many bytes a key takes",
    use="RO",
    differs="The reply is the stored size of the key, in memory and on disk. For a large key it"
    " is an estimate.",
)
def memory_usage(view: View, key: bytes, *, count: int = 0) -> Reply:
    return None if view.head(key) is None else view.memory_bytes(key)


_CHANGING = {"flags": "fast", "tips": "nondeterministic_output"}


@generic.read(
    "TTL key", "1.0.0", "Returns the seconds until a key expires", shape=ReplyShape.TTL, **_CHANGING
)
def ttl(view: View, key: bytes) -> Reply:
    return _remaining(view, key, view.now_ms, 1000)


@generic.read(
    "PTTL key",
    "2.6.0",
    "Returns the milliseconds until a key expires",
    shape=ReplyShape.PTTL,
    **_CHANGING,
)
def pttl(view: View, key: bytes) -> Reply:
    return _remaining(view, key, view.now_ms, 1)


@generic.read(
    "EXPIRETIME key",
    "7.0.0",
    "Returns the Unix time in seconds when a key expires",
    flags="fast",
    shape=ReplyShape.EXPIRETIME,
)
def expiretime(view: View, key: bytes) -> Reply:
    return _remaining(view, key, 0, 1000)


@generic.read(
    "PEXPIRETIME key",
    "7.0.0",
    "Returns the Unix time in milliseconds when a key expires",
    flags="fast",
    shape=ReplyShape.PEXPIRETIME,
)
def pexpiretime(view: View, key: bytes) -> Reply:
    return _remaining(view, key, 0, 1)


def _remaining(view: View, key: bytes, since_ms: int, scale: int) -> Reply:
    """Return the time from `since_ms` until the key expires, rounded to units of `scale` ms."""
    head = view.head(key)
    if head is None:
        return _NO_KEY
    expiry_ms, _ = head
    if not expiry_ms:
        return _NO_EXPIRY
    return (expiry_ms - since_ms + scale // 2) // scale


# Writes


@generic.write(
    "UNLINK key [key ...]",
    "4.0.0",
    "Deletes keys",
    flags="fast",
    use="RM delete",
    tips=_SUM,
    differs="It does the same as DEL.",
)
@generic.write("DEL key [key ...]", "1.0.0", "Deletes keys", use="RM delete", tips=_SUM)
def delete(data: Data, keys: list[bytes]) -> Reply:
    found = {key: head[0] for key in to_read(data, keys) if (head := data.head(key)) is not None}
    for key, expiry_ms in to_write(data, found.items()):
        data.remove(key, expiry_ms)
        data.notify(b"del", key)
    return len(found)


_CONDITIONS: Final = frozenset((b"NX", b"XX", b"GT", b"LT"))


def _check_conditions(args: list[bytes]) -> None:
    """Refuse unknown or conflicting options of EXPIRE and its kin, with Redis's special errors."""
    given = {option.upper() for option in args[3:]}
    if not given <= _CONDITIONS:
        unknown = next(option for option in args[3:] if option.upper() not in _CONDITIONS)
        raise CommandError(error(b"Unsupported option " + printable(unknown)))
    if b"NX" in given and len(given) > 1:
        raise CommandError(
            error(b"NX and XX, GT or LT options at the same time are not compatible")
        )
    if {b"GT", b"LT"} <= given:
        raise CommandError(error(b"GT and LT options at the same time are not compatible"))


# The expiry time is in the key's row, so a change of it copies that row. An empty `data.patch` does
# that.
_PATCH = {"flags": "fast", "copies": True, "in_place": True}
_EXPIRY = {**_PATCH, "check": _check_conditions, "skippable_check": True}


@generic.write(
    "PEXPIREAT key unix-time-milliseconds:any [NX] [XX] [GT] [LT]",
    "2.6.0",
    "Lets a key expire at a Unix time in milliseconds",
    **_EXPIRY,
)
@generic.write(
    "EXPIREAT key unix-time-seconds:any [NX] [XX] [GT] [LT]",
    "1.2.0",
    "Lets a key expire at a Unix time in seconds",
    **_EXPIRY,
)
@generic.write(
    "PEXPIRE key milliseconds:any [NX] [XX] [GT] [LT]",
    "2.6.0",
    "Lets a key expire after milliseconds",
    **_EXPIRY,
)
@generic.write(
    "EXPIRE key seconds:any [NX] [XX] [GT] [LT]",
    "1.0.0",
    "Lets a key expire after seconds",
    **_EXPIRY,
)
def expire(
    data: Data,
    key: bytes,
    time: Time,
    *,
    nx: bool = False,
    xx: bool = False,
    gt: bool = False,
    lt: bool = False,
) -> Reply:
    expiry_ms = time.expiry_ms(data.clock_ms)
    head = data.head(key)
    if head is None:
        return 0
    old_ms, _ = head
    # No expiry time counts as the latest one.
    not_later = not old_ms or expiry_ms <= old_ms
    not_earlier = 0 < old_ms <= expiry_ms
    # NX refuses a key that has an expiry time, and XX one that has none.
    if (nx if old_ms else xx) or (gt and not_later) or (lt and not_earlier):
        return 0
    if expiry_ms <= data.clock_ms:
        data.remove(key, old_ms)
        data.notify(b"del", key)
    else:
        data.patch(key, 0, b"", expiry_ms, old_ms)
        data.notify(b"expire", key)
    return 1


@generic.write("PERSIST key", "2.2.0", "Lets a key expire no more", **_PATCH)
def persist(data: Data, key: bytes) -> Reply:
    head = data.head(key)
    if head is None:
        return 0
    expiry_ms, _ = head
    if not expiry_ms:
        return 0
    data.patch(key, 0, b"", 0, expiry_ms)
    data.notify(b"persist", key)
    return 1
