"""Commands on collections, as dicts, lists and sets. This model shares no code with eraft.

It knows only the arguments that the simulator sends (`tests.sim.collection_commands`). A stream has
at most one consumer group, and all its ids are `1-N`. The fields of a hash that begin with `brief`
are set together, and expire together; other fields outlive the history. As in Redis, a hash whose
last field has expired is empty until it is removed. A HyperLogLog is a *sketch* of so few elements
that it counts exactly.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import combinations, product
from typing import Any, NamedTuple, TypeAlias

from tests.linear.checker import Operation, State

Command: TypeAlias = tuple[bytes, ...]


class Error(NamedTuple):
    """An error reply."""

    code: bytes


class Stream(NamedTuple):
    """Ids are sequence numbers here."""

    entries: tuple[tuple[int, bytes], ...] = ()
    added: int = 0
    delivered: int | None = None
    """The first id that the group has not delivered; None without a group."""
    pending: frozenset[int] = frozenset()


class Value(NamedTuple):
    """A key's value, which never changes."""

    type: str
    elements: Any
    expires: bool = False
    lasting: frozenset[bytes] = frozenset()
    """The fields that expire after ages."""


_THAW: dict[str, Callable[[Any], Any]] = {
    "string": lambda text: text or None,
    "hash": dict,
    "list": list,
    "set": set,
    "sketch": set,
    "zset": dict,
    "stream": lambda stream: stream or Stream(),
}


_BRIEF = frozenset(b"brief%d" % number for number in range(5))


class _Refused(Exception):
    """Ends a command with an error code, before any change."""


class Keys:
    """The keys of one history."""

    def __init__(self, values: Iterable[tuple[bytes, Value]], rank: int = 0) -> None:
        self.values = dict(values)
        self.rank = rank
        """That of the member which SPOP takes."""

    def execute(self, command: Command) -> Any:
        """Return the reply to a command."""
        try:
            return _COMMANDS[command[0]](self, *command[1:])
        except _Refused as refusal:
            return Error(*refusal.args)

    def get(self, key: bytes, kind: str) -> Any:
        """Return a copy of the elements of a key, none if it does not exist."""
        value = self.values.get(key, Value(kind, ()))
        if value.type != kind:
            raise _Refused(b"WRONGTYPE")
        return _THAW[kind](value.elements)

    def put(self, key: bytes, kind: str, elements: Any) -> None:
        """Change the elements of a key; its TTL stays. Without any it is deleted."""
        old = self.values.pop(key, None)
        if isinstance(elements, dict | set):
            elements = frozenset(elements.items() if isinstance(elements, dict) else elements)
        elif isinstance(elements, list):
            elements = tuple(elements)
        if elements:
            self.values[key] = Value(kind, elements, old is not None and old.expires)
        if elements and old is not None and old.lasting:
            self.let_last(key, old.lasting & {field for field, _ in elements})

    def let_last(self, key: bytes, fields: Iterable[bytes]) -> None:
        """Replace the fields of a key that expire after ages, if the key exists."""
        if key in self.values:
            self.values[key] = self.values[key]._replace(lasting=frozenset(fields))

    def lasting(self, key: bytes) -> frozenset[bytes]:
        """Return these fields."""
        return self.values[key].lasting if key in self.values else frozenset()

    def store(self, key: bytes, kind: str, elements: Any) -> int:
        """Replace a key of any type; return the number of its elements."""
        self.values.pop(key, None)
        self.put(key, kind, elements)
        return len(elements)


@dataclass(slots=True)
class Request(Operation):
    """Commands that take effect at one moment. `result` has their `canonical` replies.

    A key with a TTL may be gone at any time, but never comes back. Only the first command may be
    SPOP.
    """

    commands: tuple[Command, ...] = ()

    @property
    def reads(self) -> bool:
        return all(command[0] in READS for command in self.commands)

    def outcomes(self, state: State) -> Iterator[tuple[Any, State]]:
        values = dict(state[0] or ())
        words = {word for command in self.commands for word in command}
        mortal = sorted(key for key, value in values.items() if key in words and _is_mortal(value))
        name, key, *_ = self.commands[0]
        ranks = max(len(values[key].elements), 1) if name == b"SPOP" and key in values else 1
        for expired in _subsets(mortal):
            left = [it for it in values.items() if it[0] not in expired]
            brief = sorted(key for key, value in left if key in words and _has_brief(value))
            for emptied, rank in product(_subsets(brief), range(ranks)):
                keys = Keys(left, rank)
                for hash_key in emptied:
                    keys.values[hash_key] = _without_brief(keys.values[hash_key])
                replies = [keys.execute(command) for command in self.commands]
                yield replies, (frozenset(keys.values.items()) or None, b"")


def _has_brief(value: Value) -> bool:
    return value.type == "hash" and any(field in _BRIEF for field, _ in value.elements)


def _without_brief(value: Value) -> Value:
    fields = frozenset(it for it in value.elements if it[0] not in _BRIEF)
    return value._replace(elements=fields, lasting=value.lasting - _BRIEF)


def _is_mortal(value: Value) -> bool:
    return value.expires or (value.type == "hash" and not _without_brief(value).elements)


def _subsets(keys: list[bytes]) -> Iterator[tuple[bytes, ...]]:
    for size in range(len(keys) + 1):
        yield from combinations(keys, size)


def canonical(command: Command, reply: Any) -> Any:
    """Return a reply of RESP2 that is no error as the model gives it: without any free order."""
    match command[0]:
        case b"HGETALL":
            return _pairs(reply)
        case b"SMEMBERS" | b"SINTER" | b"GEOSEARCH":
            return sorted(reply)
        case b"HTTL":
            return [min(it, 1) for it in reply]
        case b"GET" if reply and reply.startswith(b"HYLL"):
            return b"HYLL"
        case b"XPENDING" if len(command) == 3:
            return reply[0]
    return reply


_COMMANDS: dict[bytes, Callable[..., Any]] = {}
READS: set[bytes] = set()


def _write(function: Callable[..., Any]) -> Callable[..., Any]:
    _COMMANDS[function.__name__.strip("_").upper().encode()] = function
    return function


def _read(function: Callable[..., Any]) -> Callable[..., Any]:
    READS.add(function.__name__.strip("_").upper().encode())
    return _write(function)


def _pairs(words: Any) -> list[tuple[bytes, bytes]]:
    return sorted(zip(words[::2], words[1::2], strict=True))


def _ranks(start: bytes, stop: bytes, length: int) -> slice:
    first, last = (rank + length if rank < 0 else rank for rank in (int(start), int(stop)))
    return slice(max(first, 0), max(last + 1, 0))


def _add(keys: Keys, key: bytes, kind: str, new: Any) -> int:
    elements = keys.get(key, kind)
    before = len(elements)
    elements.update(new)
    keys.put(key, kind, elements)
    return len(elements) - before


def _remove(keys: Keys, key: bytes, kind: str, names: Iterable[bytes]) -> int:
    elements = keys.get(key, kind)
    found = {*names} & {*elements}
    for name in found:
        (elements.remove if kind == "set" else elements.pop)(name)
    if found:
        keys.put(key, kind, elements)
    return len(found)


# Keys of any type


@_read
def _type(keys: Keys, key: bytes) -> bytes:
    kind = keys.values[key].type if key in keys.values else "none"
    return kind.replace("sketch", "string").encode()


@_read
def _get(keys: Keys, key: bytes) -> Any:
    is_sketch = key in keys.values and keys.values[key].type == "sketch"
    return b"HYLL" if is_sketch else keys.get(key, "string")


@_write
def _set(keys: Keys, key: bytes, text: bytes, *ttl: bytes) -> bytes:
    keys.values[key] = Value("string", text, bool(ttl))
    return b"OK"


@_write
def _del(keys: Keys, *names: bytes) -> int:
    return sum(keys.values.pop(key, None) is not None for key in names)


@_write
def _rename(keys: Keys, key: bytes, new_key: bytes) -> bytes:
    if key not in keys.values:
        raise _Refused(b"ERR")
    keys.values[new_key] = keys.values.pop(key)
    return b"OK"


@_write
def _copy(keys: Keys, key: bytes, new_key: bytes, _replace: bytes) -> int:
    if key in keys.values:
        keys.values[new_key] = keys.values[key]
    return int(key in keys.values)


@_write
def _pexpire(keys: Keys, key: bytes, _ttl_ms: bytes) -> int:
    if key in keys.values:
        keys.values[key] = keys.values[key]._replace(expires=True)
    return int(key in keys.values)


@_write
def _persist(keys: Keys, key: bytes) -> int:
    expires = key in keys.values and keys.values[key].expires
    if expires:
        keys.values[key] = keys.values[key]._replace(expires=False)
    return int(expires)


# Strings


def _text(keys: Keys, key: bytes) -> bytes:
    return keys.get(key, "string") or b""


@_write
def _setrange(keys: Keys, key: bytes, offset: bytes, part: bytes) -> int:
    text, at = _text(keys, key), int(offset)
    keys.put(key, "string", text := text[:at].ljust(at, b"\0") + part + text[at + len(part) :])
    return len(text)


@_write
def _append(keys: Keys, key: bytes, part: bytes) -> int:
    return _setrange(keys, key, b"%d" % _strlen(keys, key), part)


@_write
def _setbit(keys: Keys, key: bytes, offset: bytes, bit: bytes) -> int:
    (at, shift), old = divmod(int(offset), 8), _getbit(keys, key, offset)
    byte = sum(_text(keys, key)[at : at + 1]) + (int(bit) - old) * (128 >> shift)
    _setrange(keys, key, b"%d" % at, bytes([byte]))
    return old


@_write
def _delex(keys: Keys, key: bytes, _ifne: bytes, text: bytes) -> int:
    if key in keys.values and keys.values[key].type != "string":
        raise _Refused(b"ERR")
    return 0 if _text(keys, key) == text else _del(keys, key)


@_read
def _getbit(keys: Keys, key: bytes, offset: bytes) -> int:
    at, shift = divmod(int(offset), 8)
    return sum(_text(keys, key)[at : at + 1]) >> (7 - shift) & 1


@_read
def _strlen(keys: Keys, key: bytes) -> int:
    return len(_text(keys, key))


@_read
def _getrange(keys: Keys, key: bytes, start: bytes, end: bytes) -> bytes:
    return _text(keys, key)[int(start) : int(end) + 1]


@_read
def _bitcount(keys: Keys, key: bytes) -> int:
    return int.from_bytes(_text(keys, key)).bit_count()


@_write
def _pfadd(keys: Keys, key: bytes, *elements: bytes) -> int:
    return min(_add(keys, key, "sketch", elements), 1)


@_write
def _pfmerge(keys: Keys, key: bytes, other: bytes) -> bytes:
    _pfadd(keys, key, b"", *keys.get(other, "sketch"))  # an empty sketch exists too
    return b"OK"


@_read
def _pfcount(keys: Keys, *names: bytes) -> int:
    return len({element for key in names for element in keys.get(key, "sketch")} - {b""})


# Hashes


@_write
def _hset(keys: Keys, key: bytes, *words: bytes) -> int:
    added = _add(keys, key, "hash", zip(words[::2], words[1::2], strict=True))
    keys.let_last(key, keys.lasting(key) - {*words[::2]})
    return added


@_write
def _hsetex(keys: Keys, key: bytes, *words: bytes) -> int:
    _hset(keys, key, *words[4:])
    return 1


@_write
def _hgetdel(keys: Keys, key: bytes, *words: bytes) -> Any:
    values = []
    for field in words[2:]:
        values += _hmget(keys, key, field)
        _hdel(keys, key, field)
    return values


@_write
def _hpexpire(keys: Keys, key: bytes, _ages: bytes, *words: bytes) -> Any:
    fields = keys.get(key, "hash")
    keys.let_last(key, keys.lasting(key) | fields.keys() & words[2:])
    return _httl(keys, key, *words)


@_write
def _hpersist(keys: Keys, key: bytes, *words: bytes) -> Any:
    outcomes = []
    for field in words[2:]:
        outcomes += _httl(keys, key, *words[:2], field)
        keys.let_last(key, keys.lasting(key) - {field})
    return outcomes


@_read
def _httl(keys: Keys, key: bytes, *words: bytes) -> Any:
    fields, lasting = keys.get(key, "hash"), keys.lasting(key)
    return [1 if it in lasting else -1 if it in fields else -2 for it in words[2:]]


@_write
def _hdel(keys: Keys, key: bytes, *fields: bytes) -> int:
    return _remove(keys, key, "hash", fields)


@_read
def _hmget(keys: Keys, key: bytes, *fields: bytes) -> Any:
    return list(map(keys.get(key, "hash").get, fields))


@_read
def _hlen(keys: Keys, key: bytes) -> int:
    return len(keys.get(key, "hash"))


@_read
def _hgetall(keys: Keys, key: bytes) -> Any:
    return sorted(keys.get(key, "hash").items())


# Lists


@_write
def _lpush(keys: Keys, key: bytes, *new: bytes) -> int:
    keys.put(key, "list", elements := [*reversed(new), *keys.get(key, "list")])
    return len(elements)


@_write
def _rpush(keys: Keys, key: bytes, *new: bytes) -> int:
    keys.put(key, "list", elements := [*keys.get(key, "list"), *new])
    return len(elements)


@_write
def _lpop(keys: Keys, key: bytes, count: bytes) -> Any:
    elements = keys.get(key, "list")
    keys.put(key, "list", elements[int(count) :])
    return elements[: int(count)] or None


@_write
def _rpop(keys: Keys, key: bytes) -> Any:
    elements = keys.get(key, "list")
    keys.put(key, "list", elements[:-1])
    return elements[-1] if elements else None


@_write
def _rpoplpush(keys: Keys, key: bytes, destination: bytes) -> Any:
    if not keys.get(key, "list"):
        return None
    keys.get(destination, "list")
    _lpush(keys, destination, element := _rpop(keys, key))
    return element


@_write
def _lset(keys: Keys, key: bytes, rank: bytes, element: bytes) -> bytes:
    elements = keys.get(key, "list")
    if int(rank) >= len(elements):
        raise _Refused(b"ERR")
    elements[int(rank)] = element
    keys.put(key, "list", elements)
    return b"OK"


@_write
def _linsert(keys: Keys, key: bytes, _before: bytes, pivot: bytes, element: bytes) -> int:
    elements = keys.get(key, "list")
    if pivot not in elements:
        return -1 if elements else 0
    elements.insert(elements.index(pivot), element)
    keys.put(key, "list", elements)
    return len(elements)


@_write
def _lrem(keys: Keys, key: bytes, _all: bytes, element: bytes) -> Any:
    elements = keys.get(key, "list")
    keys.put(key, "list", [it for it in elements if it != element])
    return elements.count(element)


@_write
def _ltrim(keys: Keys, key: bytes, start: bytes, stop: bytes) -> bytes:
    keys.put(key, "list", _lrange(keys, key, start, stop))
    return b"OK"


@_read
def _llen(keys: Keys, key: bytes) -> int:
    return len(keys.get(key, "list"))


@_read
def _lrange(keys: Keys, key: bytes, start: bytes, stop: bytes) -> Any:
    elements = keys.get(key, "list")
    return elements[_ranks(start, stop, len(elements))]


# Sets


@_write
def _sadd(keys: Keys, key: bytes, *members: bytes) -> int:
    return _add(keys, key, "set", members)


@_write
def _srem(keys: Keys, key: bytes, *members: bytes) -> int:
    return _remove(keys, key, "set", members)


@_write
def _spop(keys: Keys, key: bytes) -> Any:
    taken = _smembers(keys, key)[keys.rank :][:1]
    _srem(keys, key, *taken)
    return taken[0] if taken else None


@_write
def _smove(keys: Keys, key: bytes, destination: bytes, member: bytes) -> int:
    if key not in keys.values:
        return 0
    keys.get(destination, "set")
    moved = _srem(keys, key, member)
    _sadd(keys, destination, *[member] * moved)
    return moved


@_write
def _sunionstore(keys: Keys, destination: bytes, key: bytes, other: bytes) -> int:
    return keys.store(destination, "set", keys.get(key, "set") | keys.get(other, "set"))


@_read
def _sinter(keys: Keys, key: bytes, other: bytes) -> Any:
    return sorted(keys.get(key, "set") & keys.get(other, "set"))


@_read
def _sismember(keys: Keys, key: bytes, member: bytes) -> int:
    return int(member in keys.get(key, "set"))


@_read
def _smembers(keys: Keys, key: bytes) -> Any:
    return sorted(keys.get(key, "set"))


# Sorted sets, with whole scores


def _by_score(keys: Keys, key: bytes) -> list[bytes]:
    scores = keys.get(key, "zset")
    return sorted(scores, key=lambda member: (scores[member], member))


@_write
def _zadd(keys: Keys, key: bytes, *words: bytes) -> int:
    return _add(keys, key, "zset", zip(words[1::2], map(int, words[::2]), strict=True))


@_write
def _zincrby(keys: Keys, key: bytes, increment: bytes, member: bytes) -> bytes:
    score = b"%d" % (keys.get(key, "zset").get(member, 0) + int(increment))
    _zadd(keys, key, score, member)
    return score


@_write
def _zrem(keys: Keys, key: bytes, *members: bytes) -> int:
    return _remove(keys, key, "zset", members)


@_write
def _zpopmin(keys: Keys, key: bytes, count: bytes) -> Any:
    popped = _zrange(keys, key, b"0", b"%d" % (int(count) - 1), b"WITHSCORES")
    _zrem(keys, key, *popped[::2])
    return popped


@_write
def _zremrangebyscore(keys: Keys, key: bytes, minimum: bytes, maximum: bytes) -> int:
    scores = keys.get(key, "zset")
    return _zrem(keys, key, *(it for it in scores if int(minimum) <= scores[it] <= int(maximum)))


@_write
def _zrangestore(keys: Keys, destination: bytes, key: bytes, start: bytes, stop: bytes) -> int:
    scores, members = keys.get(key, "zset"), _by_score(keys, key)
    found = {member: scores[member] for member in members[_ranks(start, stop, len(members))]}
    return keys.store(destination, "zset", found)


@_read
def _zrank(keys: Keys, key: bytes, member: bytes) -> int | None:
    members = _by_score(keys, key)
    return members.index(member) if member in members else None


@_read
def _zrange(keys: Keys, key: bytes, start: bytes, stop: bytes, _withscores: bytes) -> Any:
    scores, members = keys.get(key, "zset"), _by_score(keys, key)
    found = members[_ranks(start, stop, len(members))]
    return [word for member in found for word in (member, b"%d" % scores[member])]


def _cell(longitude: bytes, latitude: bytes) -> int:
    """Return the score of a place: the bits of both coordinates in turn."""
    east = int((int(longitude) + 180) / 360 * 2**26)
    north = int((int(latitude) + 85.05112878) / (2 * 85.05112878) * 2**26)
    return int("".join(map("".join, zip(f"{east:026b}", f"{north:026b}", strict=True))), 2)


@_write
def _geoadd(keys: Keys, key: bytes, *words: bytes) -> int:
    return _add(
        keys, key, "zset", zip(words[2::3], map(_cell, words[::3], words[1::3]), strict=True)
    )


@_read
def _geosearch(keys: Keys, key: bytes, _from: bytes, *words: bytes) -> Any:
    """Places are whole degrees apart, and ZINCRBY moves one by metres."""
    scores, middle = keys.get(key, "zset"), _cell(*words[:2])
    return sorted(member for member, score in scores.items() if 0 <= score - middle < 1000)


# Streams


def _shown(entries: Iterable[tuple[int, bytes]]) -> list[Any]:
    return [[b"1-%d" % number, [b"field", text]] for number, text in entries]


def _numbers(ids: Iterable[bytes]) -> set[int]:
    return {int(it.removeprefix(b"1-")) for it in ids}


def _with_group(keys: Keys, key: bytes) -> Any:
    stream = keys.get(key, "stream")
    if stream.delivered is None:
        raise _Refused(b"NOGROUP")
    return stream


def _keep_entries(keys: Keys, key: bytes, keeps: Callable[[int, int], bool]) -> int:
    """Keep entries by their rank from the end, and their id; return how many others there were."""
    stream = keys.get(key, "stream")
    count = len(stream.entries)
    kept = tuple(it for rank, it in enumerate(stream.entries) if keeps(count - rank, it[0]))
    if key in keys.values:
        keys.put(key, "stream", stream._replace(entries=kept))
    return count - len(kept)


@_write
def _xadd(keys: Keys, key: bytes, _id: bytes, _field: bytes, text: bytes) -> bytes:
    stream = keys.get(key, "stream")
    entries = (*stream.entries, (stream.added, text))
    keys.put(key, "stream", stream._replace(entries=entries, added=stream.added + 1))
    return b"1-%d" % stream.added


@_write
def _xdel(keys: Keys, key: bytes, *ids: bytes) -> int:
    return _keep_entries(keys, key, lambda _, number: number not in _numbers(ids))


@_write
def _xtrim(keys: Keys, key: bytes, _maxlen: bytes, length: bytes) -> int:
    return _keep_entries(keys, key, lambda rank, _: rank <= int(length))


@_write
def _xgroup(keys: Keys, _create: bytes, key: bytes, *_from_0_mkstream: bytes) -> bytes:
    stream = keys.get(key, "stream")
    if stream.delivered is not None:
        raise _Refused(b"BUSYGROUP")
    keys.put(key, "stream", stream._replace(delivered=0))
    return b"OK"


@_write
def _xreadgroup(keys: Keys, *words: bytes) -> Any:
    *_, count, _streams, key, _new = words
    stream = _with_group(keys, key)
    new = [entry for entry in stream.entries if entry[0] >= stream.delivered][: int(count)]
    if not new:
        return None
    pending = stream.pending | {number for number, _ in new}
    keys.put(key, "stream", stream._replace(delivered=new[-1][0] + 1, pending=pending))
    return [[key, _shown(new)]]


@_write
def _xack(keys: Keys, key: bytes, _group: bytes, *ids: bytes) -> int:
    stream = keys.get(key, "stream")
    found = stream.pending & _numbers(ids)
    if found:
        keys.put(key, "stream", stream._replace(pending=stream.pending - found))
    return len(found)


@_write
def _xackdel(keys: Keys, key: bytes, group: bytes, *words: bytes) -> list[int]:
    if not _xack(keys, key, group, words[-1]):
        return [-1]
    _xdel(keys, key, words[-1])
    return [1]


@_write
def _xdelex(keys: Keys, key: bytes, _delref: bytes, *words: bytes) -> list[int]:
    _xack(keys, key, b"", words[-1])
    return [_xdel(keys, key, words[-1]) or -1]


@_read
def _xpending(keys: Keys, key: bytes, _group: bytes) -> int:
    return len(_with_group(keys, key).pending)


@_read
def _xlen(keys: Keys, key: bytes) -> int:
    return len(keys.get(key, "stream").entries)


@_read
def _xrange(keys: Keys, key: bytes, *_all: bytes) -> Any:
    return _shown(keys.get(key, "stream").entries)
