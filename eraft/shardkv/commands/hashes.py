"""Commands on hashes. Those about the expiry of fields are in `hash_expiry.py`.

`__init__.py` explains the declarations, and the helpers that all commands share.
"""

from collections.abc import Iterator
from typing import Final

from eraft import features, limits
from eraft._impl import celery_messages, resp
from eraft.fast_syntax import ReplyShape
from eraft.shardkv.command_table.arguments import (
    RANDOM_ELEMENTS,
    SCANNED_ELEMENTS,
    all_elements,
    one_element,
    random_count,
    scan_cursor,
    scan_options,
)
from eraft.shardkv.command_table.grammar import to_float
from eraft.shardkv.command_table.specs import CollectionCommands
from eraft.shardkv.commands.numbers import NOT_FINITE, OVERFLOW, text_of_number
from eraft.shardkv.errors import INT64_MAX, INT64_MIN, error, parse_int
from eraft.shardkv.types import longdouble
from eraft.shardkv.types.chance import draw
from eraft.shardkv.types.collection import for_reply, matching, whole_reply
from eraft.shardkv.types.hashes import Hash
from eraft.shardkv.types.keyspace import Data, Reply, View

_NO_INTEGER: Final = error(b"hash value is not an integer")
_NO_FLOAT: Final = error(b"hash value is not a float")
_INFINITE: Final = error(b"value is NaN or Infinity")
_ANY_ORDER: Final = "nondeterministic_output_order"
_ORDER: Final = (
    "The fields come in insertion order only while the hash has at most"
    f" {limits.PAGE_BYTES // limits.KIB} KiB. Redis keeps that order for up to 512 fields."
)

hash_ = CollectionCommands("hash", "hash", {"number": text_of_number})


# Reads


@hash_.read(
    "HGET key field",
    "2.0.0",
    "Returns a field's value",
    flags="fast",
    elements=one_element,
    shape=ReplyShape.ELEMENT,
)
def hget(view: View, key: bytes, field: bytes) -> Reply:
    return Hash.open(view, key).get(field)


@hash_.read(
    "HMGET key field [field ...]",
    "2.0.0",
    "Returns the values of several fields",
    flags="fast",
    elements=len,
)
def hmget(view: View, key: bytes, fields: list[bytes]) -> Reply:
    return whole_reply(view, map(Hash.open(view, key).get, fields))


@hash_.read(
    "HEXISTS key field",
    "2.0.0",
    "Tells whether a field exists",
    flags="fast",
    use="RO",
    shape=ReplyShape.NUMBER,
)
def hexists(view: View, key: bytes, field: bytes) -> Reply:
    return int(field in Hash.open(view, key))


@hash_.read(
    "HSTRLEN key field", "3.2.0", "Returns the length of a field's value", flags="fast", use="RO"
)
def hstrlen(view: View, key: bytes, field: bytes) -> Reply:
    return len(Hash.open(view, key).get(field) or b"")


@hash_.read(
    "HLEN key", "2.0.0", "Counts the fields", flags="fast", use="RO", shape=ReplyShape.NUMBER
)
def hlen(view: View, key: bytes) -> Reply:
    return len(Hash.open(view, key))


@hash_.read(
    "HGETALL key",
    "2.0.0",
    "Returns all fields with their values",
    tips=_ANY_ORDER,
    elements=all_elements,
    differs=_ORDER,
)
def hgetall(view: View, key: bytes) -> Reply:
    return whole_reply(view, Hash.open(view, key).items(), dict)


@hash_.read("HKEYS key", "2.0.0", "Returns all fields", tips=_ANY_ORDER, elements=all_elements)
def hkeys(view: View, key: bytes) -> Reply:
    return whole_reply(view, (field for field, _ in Hash.open(view, key).items(values=False)))


@hash_.read("HVALS key", "2.0.0", "Returns all values", tips=_ANY_ORDER, elements=all_elements)
def hvals(view: View, key: bytes) -> Reply:
    return whole_reply(view, (value for _, value in Hash.open(view, key).items()))


@hash_.read(
    "HRANDFIELD key [count:int [WITHVALUES]]", "6.2.0", "Returns random fields", **RANDOM_ELEMENTS
)
def hrandfield(view: View, key: bytes, args: list[bytes]) -> Reply:
    count, with_values = random_count(args, b"WITHVALUES") if len(args) > 2 else (1, False)
    found = Hash.open(view, key)
    if with_values:
        return resp.Pairs(draw(view, len(found), count, found.at))
    fields = draw(view, len(found), count, lambda rank: found.at(rank, values=False)[0])
    return fields if len(args) > 2 else next(iter(fields), None)


@hash_.read(
    "HSCAN key cursor:int [MATCH pattern:pattern] [COUNT count:int] [NOVALUES]",
    "2.8.0",
    "Walks over the fields, a few at each call",
    **SCANNED_ELEMENTS,
)
def hscan(view: View, key: bytes, args: list[bytes]) -> Reply:
    cursor = scan_cursor(args[2])
    found = Hash.open(view, key)
    if not found:
        return [b"0", []]
    flag = b"NOVALUES" if view.protocol >= features.REDIS_7_4 else None
    pattern, count, only_fields = scan_options(args, flag)
    # Redis returns a small hash whole, whatever the cursor and COUNT.
    if found.is_small(limits.SMALL_HASH):
        cursor = 0
        fields = [field for field, _ in found.items(values=False)]
    else:
        cursor, fields = found.scan(cursor, count)

    def flat() -> Iterator[bytes | None]:
        for field in matching(view, pattern, fields):
            yield from (field,) if only_fields else (field, found.get(field))

    return [b"%d" % cursor, for_reply(view, flat())]


# Writes


@hash_.write("HSET key field value [field value ...]", "2.0.0", "Sets fields", flags="denyoom fast")
def hset(data: Data, key: bytes, pairs: list[tuple[bytes, bytes]]) -> Reply:
    found = Hash.open(data, key).notifying(b"hset")
    added = sum(found.set(field, value) for field, value in pairs)
    field, value = pairs[0]
    # A Celery worker records a popped task by an HSET, its *note*: see `tickets/notes.py`. Only a
    # new field counts, because a repeated note must not confirm another copy of the task.
    if added == len(pairs) and value.startswith(celery_messages.NOTE_START):
        data.signal_note(key, field)
    return added


@hash_.write(
    "HMSET key field value [field value ...]", "2.0.0", "Sets fields", flags="denyoom fast"
)
def hmset(data: Data, key: bytes, pairs: list[tuple[bytes, bytes]]) -> Reply:
    hset(data, key, pairs)
    return resp.OK


@hash_.write(
    "HSETNX key field value",
    "2.0.0",
    "Sets a field that does not exist",
    flags="denyoom fast",
    use="RW insert",
)
def hsetnx(data: Data, key: bytes, field: bytes, value: bytes) -> Reply:
    found = Hash.open(data, key).notifying(b"hset")
    return int(found.get(field) is None and found.set(field, value))


@hash_.write("HDEL key field [field ...]", "2.0.0", "Deletes fields", flags="fast", use="RW delete")
def hdel(data: Data, key: bytes, fields: list[bytes]) -> Reply:
    return sum(map(Hash.open(data, key).notifying(b"hdel").remove, fields))


_COUNTER = {"flags": "denyoom fast", "use": "RW access update"}


@hash_.write("HINCRBY key field increment:int", "2.0.0", "Adds to a field's integer", **_COUNTER)
def hincrby(data: Data, key: bytes, field: bytes, increment: int) -> Reply:
    found = Hash.open(data, key).notifying(b"hincrby")
    value = found.get(field)
    old = 0 if value is None else parse_int(value)
    if old is None:
        return _NO_INTEGER
    if not INT64_MIN <= old + increment <= INT64_MAX:
        return OVERFLOW
    found.update(field, b"%d" % (old + increment))
    return old + increment


@hash_.write(
    "HINCRBYFLOAT key field increment:number",
    "2.6.0",
    "Adds to a field's number with a fraction",
    **_COUNTER,
)
def hincrbyfloat(data: Data, key: bytes, field: bytes, increment: bytes) -> Reply:
    amount = to_float(increment)
    if longdouble.add(amount, (0, 0)) is None:  # adding zero fails only for infinity
        return _INFINITE
    found = Hash.open(data, key).notifying(b"hincrbyfloat")
    value = found.get(field)
    value = b"0" if value is None else value
    old = longdouble.parse(value)
    if old is None:
        return _NO_FLOAT
    digits = longdouble.digits(value, old) + longdouble.digits(increment, amount)
    # Count the CPU time: a short text such as 1e4000 stands for many digits.
    data.add_work(digits * limits.DIGIT_WORK_BYTES)
    total = longdouble.add(old, amount)
    if total is None:
        return NOT_FINITE
    text = longdouble.to_text(total)
    found.update(field, text)
    return text
