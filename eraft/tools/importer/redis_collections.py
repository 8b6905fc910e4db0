"""The collections of a running Redis, read a few elements at a time.

`SOURCES` has the commands that read each type, for `redis_import.py` and the survey of `eraft
check-redis`. The elements have the form of `eraft.shardkv.types.elements`. A large string counts as
a collection of its pieces.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any, Final, NamedTuple, TypeAlias

from eraft import limits
from eraft.shardkv.types import string_pieces
from eraft.shardkv.types.elements import CONSUMER, ENTRY, GROUP, IDS, PENDING, Element, read_id
from eraft.shardkv.types.stream_groups import UNKNOWN
from eraft.shardkv.types.streams import MAX_ID, id_text
from eraft.shardkv.types.value_types import (
    HASH,
    LIST,
    PAGED_STRING,
    SET,
    SORTED_SET,
    STREAM,
    TreeType,
)
from eraft.tools.cluster_client import admin
from eraft.tools.importer.left_behind import TOO_LARGE, Unsupported
from eraft.tools.times import now_ms

Ask: TypeAlias = Callable[..., Any]
"""Returns the source's reply to a command."""
_COUNT: Final = 256
"""The elements that one command asks for."""
_STRING_PIECES: Final = 2048
"""How many pieces of a large string one GETRANGE reads."""
_NO_EXPIRY: Final = -1


class Source(NamedTuple):
    """How the elements of a type are read."""

    first: Callable[[bytes], tuple[str | bytes | int, ...]]
    """Returns the first command for a key. Most keys need no other, so many share a pipeline."""
    elements: Callable[[Ask, bytes, Any], Iterator[Element]]
    """Yields the elements of a key, starting with the reply to `first`."""


def _scanned(command: str, elements: Callable[[list[bytes]], Iterator[Element]]) -> Source:
    def scan(ask: Ask, key: bytes, reply: Any) -> Iterator[Element]:
        cursor, words = reply
        yield from elements(words)
        while cursor != b"0":
            cursor, words = ask(command, key, cursor, "COUNT", _COUNT)
            yield from elements(words)

    return Source(lambda key: (command, key, 0, "COUNT", _COUNT), scan)


def with_field_ttls(
    ask: Ask, key: bytes, pairs: Iterator[Element], shift_ms: int
) -> Iterator[Element]:
    """Yield the fields of a hash with their expiry times. Fields that have gone are left out."""
    while page := list(islice(pairs, _COUNT)):
        times_ms = ask("HPEXPIRETIME", key, "FIELDS", len(page), *(it[0] for it in page))
        for pair, time_ms in zip(page, times_ms, strict=False):
            # HPEXPIRETIME answers -2 for a field that no longer exists.
            if time_ms >= _NO_EXPIRY:
                yield pair if time_ms == _NO_EXPIRY else (*pair, b"%d" % max(time_ms + shift_ms, 1))


def _string(ask: Ask, key: bytes, size_bytes: int) -> Iterator[Element]:
    if size_bytes > limits.PAGED_STRING_BYTES:
        raise Unsupported(TOO_LARGE)
    step = _STRING_PIECES * limits.STRING_PIECE_BYTES
    for start in range(0, size_bytes, step):
        part = ask("GETRANGE", key, start, min(start + step, size_bytes) - 1)
        pieces = string_pieces.cut(part, start, is_last=start + step >= size_bytes)
        yield from ((b"%d" % offset, piece) for offset, piece in pieces)


def has_producer_ids(ask: Ask, key: bytes) -> bool:
    """Return whether a stream remembers ids of XADD IDMP."""
    return bool(as_dict(ask("XINFO", "STREAM", key)).get(b"iids-tracked"))


def _list(ask: Ask, key: bytes, reply: Any) -> Iterator[Element]:
    yield from zip(reply)
    rank = 0
    while len(reply) == _COUNT:
        rank += _COUNT
        reply = ask("LRANGE", key, rank, rank + _COUNT - 1)
        yield from zip(reply)


def _stream(ask: Ask, key: bytes, groups: Any) -> Iterator[Element]:
    for group in map(as_dict, groups):
        name = group[b"name"]
        entries_read = group.get(b"entries-read")
        entries_read = UNKNOWN if entries_read is None else entries_read
        yield GROUP, name, group[b"last-delivered-id"], b"%d" % entries_read
        yield from _consumers(ask, key, name)
    length = 0
    for entry_id, words in _by_id(lambda start: ask("XRANGE", key, start, "+", "COUNT", _COUNT)):
        length += 1
        yield ENTRY, entry_id, b"%d" % (len(words) // 2), *words
    info = as_dict(ask("XINFO", "STREAM", key))  # last, as the stream may have grown
    deleted_id = info.get(b"max-deleted-entry-id", b"0-0")  # Redis 6 has neither of the two
    yield IDS, info[b"last-generated-id"], deleted_id, b"%d" % info.get(b"entries-added", length)


def _consumers(ask: Ask, key: bytes, group: bytes) -> Iterator[Element]:
    """Yield the consumers and the pending entries of a group."""
    known = set()
    for consumer in map(as_dict, ask("XINFO", "CONSUMERS", key, group)):
        known.add(consumer[b"name"])
        yield CONSUMER, group, consumer[b"name"], _before(consumer[b"idle"])
    pending = _by_id(lambda start: ask("XPENDING", key, group, start, "+", _COUNT))
    for entry_id, name, idle_ms, deliveries in pending:
        # This consumer has appeared since XINFO CONSUMERS, and must come before its entries.
        if name not in known:
            known.add(name)
            yield CONSUMER, group, name, _before(idle_ms)
        yield PENDING, group, entry_id, name, _before(idle_ms), b"%d" % deliveries


def _by_id(page: Callable[[bytes], Any]) -> Iterator[Any]:
    """Yield all rows of a paged reply. `page` takes the first id, and a row begins with its id."""
    start = 0
    while start <= MAX_ID:
        rows = page(id_text(start))
        yield from rows
        if len(rows) < _COUNT:
            return
        start = read_id(rows[-1][0]) + 1


def _before(idle_ms: int) -> bytes:
    """Return the Unix time at which an idle time began."""
    if idle_ms < 0:  # XNACK has released the entry, so that anybody may claim it at once
        return b"0"
    return b"%d" % max(now_ms() - idle_ms, 0)


def as_dict(reply: list[admin.Reply]) -> dict[Any, Any]:
    """Return a map, which RESP2 has as an array."""
    return dict(zip(reply[::2], reply[1::2], strict=True))


SOURCES: Final[dict[TreeType, Source]] = {
    HASH: _scanned("HSCAN", lambda words: zip(words[::2], words[1::2], strict=True)),
    SET: _scanned("SSCAN", zip),
    SORTED_SET: _scanned("ZSCAN", lambda words: zip(words[1::2], words[::2], strict=True)),
    LIST: Source(lambda key: ("LRANGE", key, 0, _COUNT - 1), _list),
    PAGED_STRING: Source(lambda key: ("STRLEN", key), _string),
    STREAM: Source(lambda key: ("XINFO", "GROUPS", key), _stream),
}
