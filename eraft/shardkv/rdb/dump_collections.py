"""Collections in Redis's dumps: readers for all encodings, and writers for the oldest.

The first byte of a payload is its RDB type, which names a kind of collection and its encoding. The
readers yield the elements of `types/elements.py`. RESTORE, DUMP, the importer and exports use this.

The oldest types are a count and then strings. eraft writes these, which every Redis reads. Newer
types contain the blocks of `dump_blocks.py`. From type 22 on, Redis and Valkey give the same
numbers to different types. Neither reads the other's hashes with expiring fields, and eraft writes
those in the form of Redis.

An element is a tuple of strings, such as `(field, value)` or `(score, member)`. A field that
expires has its time as a third string.
"""

import struct
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from eraft.errors import ProtocolError
from eraft.shardkv.rdb import dump_streams
from eraft.shardkv.rdb.dump_blocks import read_intset, read_listpack, read_ziplist
from eraft.shardkv.rdb.dump_format import (
    FOOTER_BYTES,
    VALKEY_VERSION,
    VERSION_7_4,
    Reader,
    encode,
    encode_length,
    sealed,
    version_of,
)
from eraft.shardkv.types.elements import Element, read_score, score_text
from eraft.shardkv.types.value_types import HASH, LIST, SET, SORTED_SET, STREAM, TreeType

_DOUBLE: Final = struct.Struct("<d")
_SPECIAL_SCORES: Final = {253: b"nan", 254: b"inf", 255: b"-inf"}
"""The scores that have no text, by the byte that stands in place of the text's length."""
# The kinds of nodes in a quicklist of version 2
_ONE_ELEMENT = 1
_LISTPACK = 2
_TIME_BYTES: Final = 8
_EXPIRING_HASH: Final = 24
WRITTEN: Final = {LIST: 1, SET: 2, HASH: 4, SORTED_SET: 5, STREAM: 19}
"""The RDB type that eraft writes for each type of collection."""


def _strings(width: int, reader: Reader) -> Iterator[Element]:
    for _ in range(reader.length()):
        yield tuple(reader.string() for _ in range(width))


def _scored(read: Callable[[Reader], bytes], reader: Reader) -> Iterator[Element]:
    for _ in range(reader.length()):
        member = reader.string()
        yield read(reader), member


def _score_as_text(reader: Reader) -> bytes:
    (size,) = reader.take(1)
    return _SPECIAL_SCORES.get(size) or reader.take(size)


def _score_as_double(reader: Reader) -> bytes:
    return score_text(_DOUBLE.unpack(reader.take(_DOUBLE.size))[0])


def _packed(read: Callable[[bytes], Iterator[bytes]], reader: Reader) -> Iterator[Element]:
    return zip(reader.block(read))


def _pairs(read: Callable[[bytes], Iterator[bytes]], reader: Reader) -> Iterator[Element]:
    items = reader.block(read)
    for first in items:
        second = next(items, None)
        if second is None:
            raise ProtocolError("a block has half of a pair")
        yield first, second


def _scored_pairs(read: Callable[[bytes], Iterator[bytes]], reader: Reader) -> Iterator[Element]:
    return ((score, member) for member, score in _pairs(read, reader))


def _quicklist_1(reader: Reader) -> Iterator[Element]:
    for _ in range(reader.length()):
        yield from _packed(read_ziplist, reader)


def _quicklist_2(reader: Reader) -> Iterator[Element]:
    for _ in range(reader.length()):
        kind = reader.length()
        if kind not in (_ONE_ELEMENT, _LISTPACK):
            raise ProtocolError("a list has an unknown kind of node")
        yield from _packed(read_listpack, reader) if kind == _LISTPACK else [(reader.string(),)]


def _field(field: bytes, value: bytes, expiry_ms: int) -> Element:
    return (field, value, b"%d" % expiry_ms) if expiry_ms else (field, value)


def _redis_hash(reader: Reader) -> Iterator[Element]:
    """Read a hash with expiring fields.

    The earliest time comes first. Each field has its own time as 1 + the distance from that, or 0
    for none. Redis keeps this type even when no field expires any more.
    """
    before_ms = reader.integer(_TIME_BYTES) - 1
    for _ in range(reader.length()):
        later_ms = reader.length()
        yield _field(reader.string(), reader.string(), later_ms and before_ms + later_ms)


def _redis_packed_hash(reader: Reader) -> Iterator[Element]:
    reader.take(_TIME_BYTES)  # the earliest time
    items = reader.block(read_listpack)
    while triple := tuple(islice(items, 3)):
        if len(triple) < 3:
            raise ProtocolError("a field lacks its value or its expiry time")
        yield triple[:2] if triple[2] == b"0" else triple


def _valkey_hash(reader: Reader) -> Iterator[Element]:
    for _ in range(reader.length()):
        field = reader.string()
        value = reader.string()
        expiry_ms = reader.integer(_TIME_BYTES)
        # Valkey has a negative time for no expiry. Here 0 means that, so a time of 0 becomes 1.
        yield _field(field, value, 0 if expiry_ms < 0 else expiry_ms or 1)


class Encoding(NamedTuple):
    """One RDB type: the kind of collection, and how to read it."""

    type: TreeType
    read: Callable[[Reader], Iterator[Element]]
    """Yields the elements that follow the first byte, and raises as `Reader` does. It does not
    check that they form a valid collection: that shows when they are added to one."""


ENCODINGS: Final = {
    1: Encoding(LIST, partial(_strings, 1)),
    2: Encoding(SET, partial(_strings, 1)),
    3: Encoding(SORTED_SET, partial(_scored, _score_as_text)),
    4: Encoding(HASH, partial(_strings, 2)),
    5: Encoding(SORTED_SET, partial(_scored, _score_as_double)),
    10: Encoding(LIST, partial(_packed, read_ziplist)),
    11: Encoding(SET, partial(_packed, read_intset)),
    12: Encoding(SORTED_SET, partial(_scored_pairs, read_ziplist)),
    13: Encoding(HASH, partial(_pairs, read_ziplist)),
    14: Encoding(LIST, _quicklist_1),
    15: Encoding(STREAM, partial(dump_streams.read, 1)),
    16: Encoding(HASH, partial(_pairs, read_listpack)),
    17: Encoding(SORTED_SET, partial(_scored_pairs, read_listpack)),
    18: Encoding(LIST, _quicklist_2),
    19: Encoding(STREAM, partial(dump_streams.read, 2)),
    20: Encoding(SET, partial(_packed, read_listpack)),
    21: Encoding(STREAM, partial(dump_streams.read, 3)),
}
"""The RDB types that Redis and Valkey share. Logs depend on this table, so a further type needs a
new protocol version."""
OF_REDIS: Final = {
    _EXPIRING_HASH: Encoding(HASH, _redis_hash),
    25: Encoding(HASH, _redis_packed_hash),
    26: Encoding(STREAM, partial(dump_streams.read, 4)),
    27: Encoding(STREAM, partial(dump_streams.read, 5)),
}
OF_VALKEY: Final = {22: Encoding(HASH, _valkey_hash)}
"""OF_REDIS and OF_VALKEY need protocol 4. The version in a payload tells which of them applies."""


def newer_encoding(payload: bytes) -> Encoding | None:
    """Return the encoding of a payload if its type exists only in Redis, or only in Valkey."""
    version = version_of(payload) if len(payload) > FOOTER_BYTES else 0
    if version < VERSION_7_4:
        return None
    return (OF_REDIS if version < VALKEY_VERSION else OF_VALKEY).get(payload[0])


def encoding_of(payload: bytes) -> Encoding | None:
    """Return the encoding of a payload, None if that has no collection which eraft knows."""
    is_long_enough = len(payload) > FOOTER_BYTES
    return ENCODINGS.get(payload[0]) or newer_encoding(payload) if is_long_enough else None


def load(payload: bytes, on_read: Callable[[int], None]) -> Iterator[Element]:
    """Yield the elements of a payload for which `encoding_of` is not None. See `Reader`."""
    data = payload[1:-FOOTER_BYTES]
    encoding = encoding_of(payload)
    assert encoding is not None, "the caller has seen it"
    reader = Reader(data, on_read)
    yield from encoding.read(reader)
    if reader.pos != len(data):
        raise ProtocolError("something follows the value")


def dump(value_type: TreeType, elements: Iterable[Element], *, as_redis_7: bool = False) -> bytes:
    """Return the payload of a collection in which no field expires.

    `as_redis_7` matters only for a stream. Redis 7 and 8 differ in how a listpack stores the sizes
    of certain items: see `dump_blocks.listpack`.
    """
    if value_type is STREAM:
        parts = dump_streams.write(elements, as_redis_7)
    else:
        parts = list(map(encoder_of(value_type), elements))
        parts.insert(0, encode_length(len(parts)))
    return sealed(b"".join((bytes((WRITTEN[value_type],)), *parts)))


def dump_expiring(elements: Iterable[Element], earliest_ms: int) -> bytes:
    """Return the payload of a hash with expiring fields, of which none expires before a time."""
    parts = [
        encode_length(int(it[2]) - earliest_ms + 1 if it[2:] else 0) + _encode_all(it[:2])
        for it in elements
    ]
    head = b"%c%b" % (_EXPIRING_HASH, earliest_ms.to_bytes(_TIME_BYTES, "little"))
    return sealed(b"".join((head, encode_length(len(parts)), *parts)), VERSION_7_4)


def encoder_of(value_type: TreeType) -> Callable[[Element], bytes]:
    """Return the function that encodes an element of a type other than the stream."""
    return _encode_scored if value_type is SORTED_SET else _encode_all


def _encode_all(element: Element) -> bytes:
    return b"".join(map(encode, element))


def _encode_scored(element: Element) -> bytes:
    score, member = element
    return encode(member) + _DOUBLE.pack(read_score(score))
