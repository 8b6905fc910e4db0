"""Commands on strings. Those on numbers are in `numbers.py`, and those on bits in `bit*.py`.

`find` returns the version, the expiry time and the value of a key, or None.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from collections.abc import Iterator
from itertools import chain
from typing import Any

from eraft import features, limits
from eraft._impl import resp
from eraft.fast_syntax import ReplyShape
from eraft.shardkv.command_table.arguments import in_range
from eraft.shardkv.command_table.grammar import Syntax
from eraft.shardkv.command_table.specs import CommandGroup
from eraft.shardkv.command_table.times import LateTime, Time
from eraft.shardkv.commands.keys import delete
from eraft.shardkv.commands.many_keys import to_read, to_write
from eraft.shardkv.errors import (
    REPLY_TOO_LARGE,
    VALUE_TOO_LARGE,
    CommandError,
    error,
    to_int,
    without_code,
    wrong_arity,
)
from eraft.shardkv.types.keyspace import Data, Head, Reply, View
from eraft.shardkv.types.strings import max_size_bytes, overwrite
from eraft.shardkv.types.value_types import STRING

_ROWS_PER_FETCH = 16
"""MGET reads at most this many values at a time, so that even the largest ones fit into memory."""
_MANY = "request_policy:multi_shard"


def _offset(text: bytes) -> int:
    offset = to_int(text)
    if offset < 0:
        raise CommandError(error(b"offset is out of range"))
    return offset


string = CommandGroup("string", "string", {"offset": _offset})


# Reads


@string.read("GET key", "1.0.0", "Returns a value", flags="fast", shape=ReplyShape.VALUE)
def get(view: View, key: bytes) -> Reply:
    found = view.find(key)
    return None if found is None else found[2]


@string.read(
    "MGET key [key ...]",
    "1.0.0",
    "Returns several values",
    flags="fast",
    tips=_MANY,
    shape=ReplyShape.VALUES,
)
def mget(view: View, keys: list[bytes]) -> Reply:
    # A read that takes several turns encodes its reply as it goes, and has a higher limit.
    if view.encoder is not None:
        return view.encode(list, chain.from_iterable(_fetch(view, keys)))
    values: list[Reply] = []
    size_bytes = 0
    fits = False
    for fetched in _fetch(view, keys):
        size_bytes += sum(len(value) for value in fetched if value is not None)
        values += fetched
        # The reply is getting large. Check its whole size once, before copying values in vain.
        if size_bytes > limits.ROWS_FETCHED_BYTES and not fits:
            whole_bytes = size_bytes
            for key in to_read(view, keys[len(values) :]):
                head = view.head(key)
                if head is not None and view.type_of(key).name == STRING.name:
                    whole_bytes += head[1]
                # Stop as early as possible, because learning a size can cost a whole read.
                if whole_bytes > limits.REPLY_SIZE_BYTES:
                    return REPLY_TOO_LARGE
            fits = True
    return values


def _fetch(view: View, keys: list[bytes]) -> Iterator[list[bytes | None]]:
    """Yield the values of keys, some at a time."""
    start = 0
    while start < len(keys):
        view.pause()
        fetched = view.values(keys[start : start + _ROWS_PER_FETCH])
        view.add_work(len(fetched) * limits.COMMAND_WORK_BYTES)
        start += len(fetched)
        yield fetched


def _size(view: View, key: bytes) -> int:
    head = view.string_head(key)
    return 0 if head is None else head[1]


@string.read(
    "STRLEN key",
    "2.2.0",
    "Returns the length of a value",
    flags="fast",
    use="RO",
    shape=ReplyShape.LENGTH,
)
def strlen(view: View, key: bytes) -> Reply:
    return _size(view, key)


@string.read(
    "SUBSTR key start:int end:int", "1.0.0", "Returns a part of a value", shape=ReplyShape.RANGE
)
@string.read(
    "GETRANGE key start:int end:int", "2.4.0", "Returns a part of a value", shape=ReplyShape.RANGE
)
def getrange(view: View, key: bytes, start: int, end: int) -> Reply:
    """Both ends are inclusive, negative ones count from the end."""
    size = _size(view, key)
    if not size or (start < 0 and end < 0 and start > end):
        return b""
    start = max(start + size, 0) if start < 0 else start
    end = max(end + size, 0) if end < 0 else end
    return view.part(key, start, end + 1)


# Writes


_EXPIRY = "[EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|KEEPTTL]"


@string.write(
    f"SET key value [NX|XX|IFEQ wanted|IFNE unwanted] [GET] {_EXPIRY}",
    "1.0.0",
    "Sets a value, with conditions and expiry",
    flags="denyoom",
    use="RW access update",
    lesser_use="OW update",
    copies="GET",
    differs="`IFEQ value` writes only if the current value is equal, and `IFNE value` only if it"
    " is not. For a missing key, IFEQ fails and IFNE succeeds.",
)
def set_(data: Data, key: bytes, value: bytes, **options: Any) -> Reply:
    if options:
        return _set_if(data, key, value, **options)
    # Do not look up the old key. If it had a TTL, its entry stays in the expiry index. That is
    # harmless, because such an entry is only a reminder to look at the key.
    data.put(key, value)
    data.notify(b"set", key)
    return resp.OK


def _set_if(
    data: Data,
    key: bytes,
    value: bytes,
    *,
    nx: bool = False,
    xx: bool = False,
    wanted: bytes | None = None,
    unwanted: bytes | None = None,
    get: bool = False,
    time: Time | None = None,
    keepttl: bool = False,
) -> Reply:
    expiry_ms = 0 if time is None else time.expiry_ms(data.clock_ms)
    head = data.head(key)
    found = data.find(key) if get and head is not None else None
    old_value = None if found is None else found[2]
    if (
        (nx and head is not None)
        or (xx and head is None)
        or (wanted is not None and not _has_value(data, key, wanted))
        or (unwanted is not None and _has_value(data, key, unwanted))
    ):
        return old_value if get else None
    if time is None:
        store(data, key, value, head[0] if keepttl and head is not None else 0, head)
        data.notify(b"set", key)
    else:
        _set_expiring(data, key, value, expiry_ms, head)
    return old_value if get else resp.OK


def _has_value(view: View, key: bytes, value: bytes) -> bool:
    """Compare a string with a value. Compare the sizes first: it may be too large to read."""
    head = view.string_head(key)
    return head is not None and head[1] == len(value) and view.part(key, 0, head[1]) == value


def _set_expiring(
    data: Data,
    key: bytes,
    value: bytes,
    expiry_ms: int,
    old: Head,
    events: tuple[bytes, bytes] = (b"set", b"expire"),
) -> None:
    """Set a key that expires, and report `events`. `old` is the head of the key so far."""
    store(data, key, value, expiry_ms, old)
    is_due = expiry_ms <= data.clock_ms  # Redis stores the key, and then finds it expired
    if is_due and old is None:
        data.notify(b"new", key)
    for event in events:
        data.notify(event, key)
    if is_due:
        data.notify(b"expired", key)


def store(data: Data, key: bytes, value: bytes, expiry_ms: int, old: Head) -> None:
    """Set a key in place of what was there; if the new expiry time has passed, delete it."""
    old_expiry_ms = 0 if old is None else old[0]
    if not expiry_ms or expiry_ms > data.clock_ms:
        data.put(key, value, expiry_ms, old_expiry_ms)
    elif old is not None:
        data.remove(key, old_expiry_ms)


@string.write(
    "PSETEX key milliseconds value",
    "2.6.0",
    "Sets a value that expires, in milliseconds",
    flags="denyoom",
    use="OW update",
)
@string.write(
    "SETEX key seconds value",
    "2.0.0",
    "Sets a value that expires, in seconds",
    flags="denyoom",
    use="OW update",
)
def setex(data: Data, key: bytes, time: Time, value: bytes) -> Reply:
    _set_expiring(data, key, value, time.expiry_ms(data.clock_ms), data.head(key))
    return resp.OK


@string.write(
    "SETNX key value",
    "1.0.0",
    "Sets a value if the key does not exist",
    flags="denyoom fast",
    use="OW insert",
)
def setnx(data: Data, key: bytes, value: bytes) -> Reply:
    if data.head(key) is not None:
        return 0
    data.put(key, value)
    data.notify(b"set", key)
    return 1


@string.write(
    "GETSET key value",
    "1.0.0",
    "Sets a value and returns the old one",
    flags="denyoom fast",
    use="RW access update",
    copies=True,
)
def getset(data: Data, key: bytes, value: bytes) -> Reply:
    found = data.find(key)
    _, old_expiry_ms, old_value = (0, 0, None) if found is None else found
    data.put(key, value, 0, old_expiry_ms)
    data.notify(b"set", key)
    return old_value


@string.write(
    "GETDEL key",
    "6.2.0",
    "Returns a value and deletes its key",
    flags="fast",
    use="RW access delete",
    copies=True,
)
def getdel(data: Data, key: bytes) -> Reply:
    found = data.find(key)
    if found is None:
        return None
    _, expiry_ms, value = found
    data.remove(key, expiry_ms)
    data.notify(b"del", key)
    return value


def _delete_if(data: Data, key: bytes, value: bytes, *, is_equal: bool) -> Reply:
    if data.head(key) is None or _has_value(data, key, value) != is_equal:
        return 0
    return delete(data, [key])


_COMPARES = {"flags": "fast", "protocol": features.REDIS_7_4}


@string.write(
    "DELIFEQ key value",
    "9.0.0",
    "Deletes a key only if its value equals the argument",
    use="RM delete",
    **_COMPARES,
)
def delifeq(data: Data, key: bytes, value: bytes) -> Reply:
    return _delete_if(data, key, value, is_equal=True)


@string.write(
    "DELEX key [IFEQ wanted|IFNE unwanted]",
    "8.4.0",
    "Deletes a key: with IFEQ only if its value equals the argument, and with IFNE only"
    " if it differs",
    use="RW delete",
    raw=True,
    differs="eraft lacks the options IFDEQ and IFDNE.",
    **_COMPARES,
)
def delex(data: Data, key: bytes, args: list[bytes]) -> Reply:
    if len(args) not in (2, 4):
        return wrong_arity(args[0])
    if len(args) == 2 or data.head(key) is None:
        return delete(data, [key])
    if data.type_of(key).name != STRING.name:
        return error(b"Key should be of string type if conditions are specified")
    if args[2].upper() not in (b"IFEQ", b"IFNE"):
        return error(b"Invalid condition. Use IFEQ or IFNE")
    return _delete_if(data, key, args[3], is_equal=args[2].upper() == b"IFEQ")


@string.write(
    "GETEX key [EX seconds:late|PX milliseconds:late|EXAT unix-time-seconds:late"
    "|PXAT unix-time-milliseconds:late|PERSIST]",
    "6.2.0",
    "Returns a value and changes when it expires",
    flags="fast",
    use="RW access update",
    copies=True,
    differs="It costs as much as a write, even without options.",
)
def getex(data: Data, key: bytes, *, time: LateTime | None = None, persist: bool = False) -> Reply:
    found = data.find(key)
    if found is None:
        return None
    _, old_expiry_ms, value = found
    if time is not None:
        expiry_ms = time.expiry_ms(data.clock_ms)
        if expiry_ms > data.clock_ms:
            # An empty patch changes only the expiry time.
            data.patch(key, 0, b"", expiry_ms, old_expiry_ms)
            data.notify(b"expire", key)
        else:
            data.remove(key, old_expiry_ms)
            data.notify(b"del", key)
    elif persist and old_expiry_ms:
        data.patch(key, 0, b"", 0, old_expiry_ms)
        data.notify(b"persist", key)
    return value


@string.write(
    "MSET key value [key value ...]",
    "1.0.1",
    "Sets several values at once",
    flags="denyoom",
    use="OW update",
    tips=f"{_MANY} response_policy:all_succeeded",
)
def mset(data: Data, pairs: list[tuple[bytes, bytes]]) -> Reply:
    for key, value in to_write(data, pairs):
        data.put(key, value)
        data.notify(b"set", key)
    return resp.OK


@string.write(
    "MSETNX key value [key value ...]",
    "1.0.1",
    "Sets several values if none of the keys exists",
    flags="denyoom",
    use="OW insert",
    tips=f"{_MANY} response_policy:agg_min",
)
def msetnx(data: Data, pairs: list[tuple[bytes, bytes]]) -> Reply:
    if any(data.head(key) is not None for key, _ in to_read(data, pairs)):
        return 0
    mset(data, pairs)
    return 1


_MSETEX = Syntax(f"MSETEX numkeys key value [key value ...] [NX|XX] {_EXPIRY}", {})


def _keys_of_pairs(args: list[bytes]) -> list[bytes]:
    count = in_range(args[1], 1, 2**31 - 1, b"invalid numkeys value")
    if 2 + 2 * count > len(args):
        raise CommandError(error(b"wrong number of key-value pairs"))
    return args[2 : 2 + 2 * count : 2]


@string.write(
    _MSETEX.line,
    "8.4.0",
    "Sets several keys atomically, with an optional TTL: with NX only if none of them"
    " exists, and with XX only if all exist",
    flags="denyoom",
    use="OW update",
    tips=f"{_MANY} response_policy:all_succeeded",
    keys=_keys_of_pairs,
    protocol=features.REDIS_7_4,
)
def msetex(data: Data, _keys: list[bytes], args: list[bytes]) -> Reply:
    (pairs,), options = _MSETEX.read(args, data.prefix)
    nx = options.pop("nx", False)
    xx = options.pop("xx", False)
    expiry_ms = options["time"].expiry_ms(data.clock_ms) if "time" in options else None
    # NX demands that none of the keys exists, and XX that all of them do.
    if (nx or xx) and any((data.head(key) is None) == xx for key, _ in to_read(data, pairs)):
        return 0
    for key, value in to_write(data, pairs):
        if expiry_ms is None:
            _set_if(data, key, value, **options)
        else:
            _set_expiring(data, key, value, expiry_ms, data.head(key), (b"expire", b"set"))
    return 1


_IN_PLACE = {"copies": True, "in_place": True}
_TOO_LARGE_FOR_REDIS = error(without_code(VALUE_TOO_LARGE))


def _check_size(data: Data, size_bytes: int) -> None:
    """Raise CommandError if a string would become too large.

    With paged strings, the limit is that of Redis. So the error is an ordinary one, not a
    `limit_error`, and the rest of a script or transaction still takes effect.
    """
    if size_bytes > max_size_bytes(data):
        has_pages = data.protocol >= features.PAGED_STRINGS
        raise CommandError(_TOO_LARGE_FOR_REDIS if has_pages else VALUE_TOO_LARGE)


@string.write(
    "APPEND key value",
    "2.0.0",
    "Adds to the end of a value",
    flags="denyoom fast",
    use="RW insert",
    **_IN_PLACE,
)
def append(data: Data, key: bytes, value: bytes) -> Reply:
    head = data.string_head(key)
    if head is None:
        data.put(key, value)
        data.notify(b"append", key)
        return len(value)
    _, old_bytes = head
    size_bytes = old_bytes + len(value)
    _check_size(data, size_bytes)
    overwrite(data, key, head, [(old_bytes, value)], b"append")
    return size_bytes


@string.write(
    "SETRANGE key offset:offset value",
    "2.2.0",
    "Overwrites a part of a value",
    flags="denyoom",
    reaches=lambda key, offset, value: offset + len(value),
    **_IN_PLACE,
)
def setrange(data: Data, key: bytes, offset: int, value: bytes) -> Reply:
    head = data.string_head(key)
    old_bytes = 0 if head is None else head[1]
    if not value:
        return old_bytes
    end = offset + len(value)
    _check_size(data, end)
    overwrite(data, key, head, [(offset, value)], b"setrange")
    return max(old_bytes, end)
