"""Streams in Redis's dumps. eraft reads the versions 1 to 5 of their format, and writes version 2.

    stream      nodes, length, last id, [first id, highest deleted id, entries added], groups
    node        string with an id of 16 bytes, listpack: head, entries
    head        entries, deleted entries, number of fields, fields, 0
    entry       flags, difference to the node's id, <values | number of fields, pairs>, items
    group       name, last id, [entries read], pending entries, consumers
    pending     id of 16 bytes, time of delivery, deliveries
    consumer    name, time when seen, [[time when active]], ids of 16 bytes

Single brackets mark the additions of version 2, and double brackets those of version 3. A list,
such as `groups`, begins with its count, except within a node. An id that is not "of 16 bytes" is
two numbers, encoded as lengths. Times have 8 bytes, little-endian.

Version 4 appends the state of XADD IDMP to the stream, which eraft drops.
Version 5 appends to each group the ids of the pending entries that XNACK took from their consumers.

Readers yield, and writers take, the *elements* of `types/elements.py`: tuples that begin with
ENTRY, GROUP, CONSUMER, PENDING or IDS. `wrapped` turns a number into a signed one of 64 bits.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import islice

from eraft.errors import ProtocolError
from eraft.shardkv.errors import parse_int
from eraft.shardkv.rdb.dump_blocks import listpack, read_listpack
from eraft.shardkv.rdb.dump_format import Reader, encode, encode_length
from eraft.shardkv.types.elements import (
    CONSUMER,
    ENTRY,
    GROUP,
    IDS,
    PENDING,
    Element,
    read_id,
)
from eraft.shardkv.types.stream_groups import UNKNOWN
from eraft.shardkv.types.streams import (
    SEQUENCES,
    decode_id,
    encode_id,
    id_text,
    wrapped,
)

# The flags of an entry
_DELETED = 1
_SAME_FIELDS = 2
_ID_BYTES = 16
_TIME_BYTES = 8
# As in Redis, a node ends when it has this many entries, or would exceed this size.
_NODE_ENTRIES = 100
_NODE_BYTES = 4096
_NOBODY = b""
"""The consumer that gets the pending entries which XNACK has left without one. Redis's XPENDING
shows them under this name."""


def read(version: int, reader: Reader) -> Iterator[Element]:
    """Yield the elements of a stream."""
    length = 0
    first_id = b""
    for _ in range(reader.length()):
        for entry in _read_node(reader):
            length = length + 1
            first_id = first_id or entry[1]
            yield entry
    if reader.length() != length:
        raise ProtocolError("a stream has the wrong length")
    last_id = _read_id(reader)
    deleted_id = b"0-0"
    added = length
    if version > 1:
        _ = _read_id(reader)  # the first id, which follows from the entries
        deleted_id = _read_id(reader)
        added = reader.length()
    for _ in range(reader.length()):
        group = reader.string()
        delivered_id = _read_id(reader)
        if version > 1:
            entries_read = wrapped(reader.length())
        elif not length or read_id(delivered_id) < read_id(first_id):
            entries_read = 0
        else:  # version 1 lacks the count; as in Redis, it is known only at the ends of the stream
            entries_read = {first_id: 1, last_id: length}.get(delivered_id, UNKNOWN)
        yield GROUP, group, delivered_id, b"%d" % entries_read
        yield from _read_consumers(version, reader, group)
    yield IDS, last_id, deleted_id, b"%d" % wrapped(added)
    if version > 3:
        _skip_producers(reader)


def _skip_producers(reader: Reader) -> None:
    _duration = reader.length()
    _max_count = reader.length()
    for _ in range(reader.length()):
        reader.string()
        for _ in range(reader.length()):
            reader.string()
            _read_id(reader)
            reader.on_producer_id()
    _added = reader.length()
    _duplicates = reader.length()


def _read_node(reader: Reader) -> Iterator[Element]:
    """Yield the entries of a node that are not deleted."""
    base = reader.string()
    if len(base) != _ID_BYTES:
        raise ProtocolError("a node has no id")
    base_ms, base_sequence = divmod(decode_id(base), SEQUENCES)
    items = reader.block(read_listpack)
    length = _number(items)
    deleted = _number(items)
    found = 0
    *fields, _ = _take(items, _count_fields(items, reader) + 1)
    fields_bytes = sum(map(len, fields))
    for _ in range(length + deleted):
        flags = _number(items)
        ms = _number(items)
        sequence = _number(items)
        if flags & _SAME_FIELDS:
            # The entry has only values, and shares the fields of the head. Count these again.
            reader.on_read(fields_bytes)
            pairs = zip(fields, _take(items, len(fields)), strict=True)
            words = [word for pair in pairs for word in pair]
        else:
            words = _take(items, 2 * _count_fields(items, reader))
        _number(items)  # the number of the entry's items, by which Redis walks backwards
        if not flags & _DELETED:
            found += 1
            entry_id = b"%d-%d" % (
                (base_ms + ms) % SEQUENCES,
                (base_sequence + sequence) % SEQUENCES,
            )
            yield ENTRY, entry_id, b"%d" % (len(words) // 2), *words
    if found != length or next(items, None) is not None:
        raise ProtocolError("a node has the wrong number of entries")


def _read_consumers(version: int, reader: Reader, group: bytes) -> Iterator[Element]:
    """Yield the consumers of a group, each with its pending entries."""
    pending: dict[bytes, tuple[bytes, bytes]] = {}
    for _ in range(count := reader.length()):
        reader.on_read(_ID_BYTES)
        stored_id = reader.take(_ID_BYTES)
        pending[stored_id] = _read_time(reader), b"%d" % wrapped(reader.length())
    for consumer, seen_ms, length in _consumer_heads(version, reader):
        yield CONSUMER, group, consumer, seen_ms
        for _ in range(length):
            stored_id = reader.take(_ID_BYTES)
            count = count - 1
            if stored_id not in pending:
                raise ProtocolError("a consumer has an entry that is not pending")
            yield PENDING, group, id_text(decode_id(stored_id)), consumer, *pending.pop(stored_id)
    if count:
        raise ProtocolError("a pending entry has no consumer")


def _consumer_heads(version: int, reader: Reader) -> Iterator[tuple[bytes, bytes, int]]:
    """Yield the name of each consumer, when it was seen, and the number of ids that follow."""
    for _ in range(reader.length()):
        name = reader.string()
        seen_ms = _read_time(reader)
        if version > 2:
            _read_time(reader)  # when it was active, which elements do not have
        yield name, seen_ms, reader.length()
    if version > 4 and (length := reader.length()):
        yield _NOBODY, b"0", length


def _take(items: Iterator[bytes], count: int) -> list[bytes]:
    taken = list(islice(items, count))
    if len(taken) != count:
        raise ProtocolError("a node is cut off")
    return taken


def _number(items: Iterator[bytes]) -> int:
    number = parse_int(next(items, b""))
    if number is None:
        raise ProtocolError("a node lacks a number")
    return number


def _count_fields(items: Iterator[bytes], reader: Reader) -> int:
    count = _number(items)
    if count < 0:
        raise ProtocolError("an entry has a negative number of fields")
    reader.check_fields(count)
    return count


def _read_id(reader: Reader) -> bytes:
    return b"%d-%d" % (reader.length(), reader.length())


def _read_time(reader: Reader) -> bytes:
    return b"%d" % reader.integer(_TIME_BYTES)


# Writing


def write(elements: Iterable[Element], as_redis_7: bool) -> list[bytes]:
    """Return the parts of a stream, from elements in the order of a backup.

    Redis 7 and 8 differ in how a listpack stores the sizes of certain items. `as_redis_7` chooses.
    """
    nodes: list[bytes] = []
    rest = write_nodes(elements, as_redis_7, nodes.append)
    return [*_counted(nodes), *rest]


def write_nodes(
    elements: Iterable[Element], as_redis_7: bool, on_node: Callable[[bytes], None]
) -> list[bytes]:
    """Call `on_node` with each encoded node, and return the parts that follow the nodes."""
    entries = _Entries(as_redis_7, on_node)
    ids = list[bytes]()
    groups: dict[bytes, _Group] = {}
    for kind, *words in elements:
        if kind == ENTRY:
            entries.add(read_id(words[0]), words[2:])
        elif kind == GROUP:
            groups[words[0]] = _Group(*words)
        elif kind == CONSUMER:
            groups[words[0]].add_consumer(*words[1:])
        elif kind == PENDING:
            groups[words[0]].add_pending(*words[1:])
        else:
            ids = words
    last_id, deleted_id, added = ids
    entries.end_node()
    return [
        encode_length(entries.length),
        *map(_id_as_lengths, (read_id(last_id), entries.first_id, read_id(deleted_id))),
        _encode_number(added),
        *_counted([group.encode() for group in groups.values()]),
    ]


@dataclass
class _Entries:
    as_redis_7: bool
    on_node: Callable[[bytes], None]
    length: int = 0
    first_id: int = 0
    _waiting: list[tuple[int, list[bytes]]] = field(default_factory=list)
    """The entries of the next node."""
    _size_bytes: int = 0

    def add(self, entry_id: int, words: list[bytes]) -> None:
        size_bytes = sum(map(len, words))
        if len(self._waiting) == _NODE_ENTRIES or self._size_bytes + size_bytes > _NODE_BYTES:
            self.end_node()
        self._waiting.append((entry_id, words))
        self._size_bytes += size_bytes
        self.first_id = self.first_id or entry_id
        self.length += 1

    def end_node(self) -> None:
        if self._waiting:
            self.on_node(_encode_node(self._waiting, self.as_redis_7))
            self._waiting = []
            self._size_bytes = 0


def _encode_node(entries: list[tuple[int, list[bytes]]], as_redis_7: bool) -> bytes:
    base_id, first_words = entries[0]
    fields = first_words[::2]
    items = [b"%d" % len(entries), b"0", b"%d" % len(fields), *fields, b"0"]
    for entry_id, words in entries:
        is_same = words[::2] == fields
        flags = _SAME_FIELDS if is_same else 0
        ms = entry_id // SEQUENCES - base_id // SEQUENCES
        sequence = entry_id - base_id  # `wrapped` drops the milliseconds from it
        entry = [b"%d" % wrapped(it) for it in (flags, ms, sequence)]
        entry += words[1::2] if is_same else [b"%d" % (len(words) // 2), *words]
        items += (*entry, b"%d" % len(entry))
    return encode(encode_id(base_id)) + encode(listpack(items, as_redis_7=as_redis_7))


class _Group:
    def __init__(self, name: bytes, last_id: bytes, entries_read: bytes) -> None:
        self._head = encode(name), _id_as_lengths(read_id(last_id)), _encode_number(entries_read)
        self._pending: list[bytes] = []
        self._consumers: dict[bytes, tuple[bytes, list[bytes]]] = {}
        """By name: when it was seen, and its ids."""

    def add_consumer(self, name: bytes, seen_ms: bytes) -> None:
        self._consumers[name] = _encode_time(seen_ms), []

    def add_pending(self, entry_id: bytes, consumer: bytes, time_ms: bytes, count: bytes) -> None:
        stored_id = encode_id(read_id(entry_id))
        self._pending.append(stored_id + _encode_time(time_ms) + _encode_number(count))
        _, ids = self._consumers[consumer]
        ids.append(stored_id)

    def encode(self) -> bytes:
        consumers = [
            b"".join((encode(name), seen, *_counted(ids)))
            for name, (seen, ids) in self._consumers.items()
        ]
        return b"".join((*self._head, *_counted(self._pending), *_counted(consumers)))


def _counted(parts: list[bytes]) -> list[bytes]:
    return [encode_length(len(parts)), *parts]


def _id_as_lengths(entry_id: int) -> bytes:
    return b"".join(map(encode_length, divmod(entry_id, SEQUENCES)))


def _encode_number(text: bytes) -> bytes:
    return encode_length(int(text) % 2**64)


def _encode_time(text: bytes) -> bytes:
    return int(text).to_bytes(_TIME_BYTES, "little", signed=True)
