"""The elements of collections as clients know them, for backups, exports and dumps.

`FORMS` has a `Form` for each type. It reads a collection as a sequence of elements, and builds one
from such a sequence. An element is a tuple of arguments of ERAFT.FILL (see `pieces.py`). Backups
store these, so their meaning never changes:

    hash    field value [expiry]          Unix time in ms; with a `+`, ms from now on
    list    element
    set     member
    zset    score member
    string  offset piece                  the stored pieces of a paged one, in their order
    stream  GROUP name last-delivered-id entries-read         -1 if that is unknown
            CONSUMER group name seen-ms
            PENDING group id consumer delivered-ms deliveries
            ENTRY id number-of-fields field value...
            IDS last-id highest-deleted-id entries-added

The elements of a stream are each group with its consumers and pending entries, then the entries,
and at last IDS.
Numbers and ids are decimal. A score is a text that reads back as the same double.

A string has elements only if it is *paged*: so large that it is stored as a tree of pieces.
"""

import re
from collections.abc import Callable, Iterator
from typing import Any, Final, Generic, TypeAlias, TypeVar

from eraft import limits
from eraft.errors import ProtocolError
from eraft.shardkv.errors import INT64_MIN, parse_int
from eraft.shardkv.types import doubles
from eraft.shardkv.types.collection import Collection
from eraft.shardkv.types.hashes import ExpiringHash, Set
from eraft.shardkv.types.lists import List
from eraft.shardkv.types.sorted_sets import SortedSet
from eraft.shardkv.types.stream_groups import ConsumerGroup, Pending
from eraft.shardkv.types.streams import SEQUENCES, Stream, id_text
from eraft.shardkv.types.strings import PagedString
from eraft.shardkv.types.value_types import NOT_YET_MS, TreeType

C = TypeVar("C", bound=Collection)
Element: TypeAlias = tuple[bytes, ...]

GROUP = b"GROUP"
CONSUMER = b"CONSUMER"
PENDING = b"PENDING"
ENTRY = b"ENTRY"
IDS = b"IDS"
_WIDTHS: Final = {GROUP: 4, CONSUMER: 4, PENDING: 6, ENTRY: 3, IDS: 4}
"""The number of arguments of each kind of stream element, without an entry's fields and values."""
_SCORE_CHARS: Final = 1024
_ID: Final = re.compile(rb"(\d{1,20})-(\d{1,20})")
_SHOWN_BYTES: Final = 40
_OVERFLOWN: Final = INT64_MIN // 2
"""A counter that a client has set to the maximum wraps around to INT64_MIN. So a value below this
is taken for an overflow, and is accepted."""


class Form(Generic[C]):
    """The conversion between the collections of one type and their elements."""

    kind: type[C]
    _width = 1

    def read(self, collection: C) -> Iterator[Element]:
        """Yield all elements."""
        raise NotImplementedError

    def add(self, collection: C, element: Element) -> bool:
        """Add an element, or replace the one with the same name; return whether it is new.

        Raises:
            ProtocolError: it is malformed, or cannot follow the elements so far.
            CommandError: it is beyond a limit.
        """
        raise NotImplementedError

    def count(self, collection: C) -> int:
        """Return the number of the elements that were added."""
        return len(collection)

    def end_piece(self, collection: C, *, is_last: bool) -> None:
        """Called when the elements of a piece are added.

        A *piece* is one ERAFT.FILL command, with some of the elements of a collection.
        """

    def split(self, words: list[bytes]) -> Iterator[Element]:
        """Yield the elements in arguments; ProtocolError if one is not complete."""
        start = 0
        while start < len(words):
            end = start + self._width_at(words, start)
            if end > len(words):
                raise ProtocolError("the last element is not complete")
            yield tuple(words[start:end])
            start = end

    def _width_at(self, words: list[bytes], start: int) -> int:
        return self._width


class _Hashes(Form[ExpiringHash]):
    kind = ExpiringHash
    _width = 2

    def read(self, collection: ExpiringHash) -> Iterator[Element]:
        for field, value in collection.items():
            expiry_ms = collection.expiry_ms(field)
            yield (field, value, b"%d" % expiry_ms) if expiry_ms else (field, value)

    def add(self, collection: ExpiringHash, element: Element) -> bool:
        field, value, *time = element
        expiry_ms = 0
        if time:
            since_ms = collection.view.clock_ms if time[0].startswith(b"+") else 0
            # NOT_YET_MS is reserved: it marks a hash whose fields must not expire yet.
            expiry_ms = min(since_ms + _number(time[0].removeprefix(b"+"), 1), NOT_YET_MS - 1)
        return collection.set(field, value, expiry_ms)

    def count(self, collection: ExpiringHash) -> int:
        return collection.stored_count

    def end_piece(self, collection: ExpiringHash, *, is_last: bool) -> None:
        # No field may expire before the last piece, or the number of elements would not match the
        # offset of the next piece.
        collection.suspend_expiry(not is_last)


class _Strings(Form[PagedString]):
    kind = PagedString
    _width = 2

    def read(self, collection: PagedString) -> Iterator[Element]:
        return ((b"%d" % offset, piece) for offset, piece in collection.pieces())

    def add(self, collection: PagedString, element: Element) -> bool:
        offset = _number(element[0], collection.size_bytes)
        piece = element[1]
        width = limits.STRING_PIECE_BYTES
        if offset % width or not 0 < len(piece) <= min(width, limits.PAGED_STRING_BYTES - offset):
            raise ProtocolError("a piece of a string has the wrong offset or size")
        collection.write(offset, piece)
        return True


class _Lists(Form[List]):
    kind = List

    def read(self, collection: List) -> Iterator[Element]:
        return zip(collection.elements(0, len(collection)))

    def add(self, collection: List, element: Element) -> bool:
        collection.push(element[0], left=False)
        return True


class _Sets(Form[Set]):
    kind = Set

    def read(self, collection: Set) -> Iterator[Element]:
        return zip(collection)

    def add(self, collection: Set, element: Element) -> bool:
        return collection.add(element[0])


class _SortedSets(Form[SortedSet]):
    kind = SortedSet
    _width = 2

    def read(self, collection: SortedSet) -> Iterator[Element]:
        members = collection.members(0, len(collection))
        return ((score_text(score), member) for member, score in members)

    def add(self, collection: SortedSet, element: Element) -> bool:
        text, member = element
        old = collection.score(member)
        collection.set(member, read_score(text), old)
        return old is None


class _Streams(Form[Stream]):
    kind = Stream

    def read(self, collection: Stream) -> Iterator[Element]:
        for group in ConsumerGroup.all_of(collection):
            yield GROUP, group.name, id_text(group.last_id), b"%d" % group.entries_read
            for name, seen_ms, _ in group.consumers():
                yield CONSUMER, group.name, name, b"%d" % seen_ms
            for entry_id, name, *numbers in group.pending():
                yield PENDING, group.name, id_text(entry_id), name, *(b"%d" % it for it in numbers)
        for entry_id, words in collection.entries():
            yield ENTRY, id_text(entry_id), b"%d" % (len(words) // 2), *words
        last_id, deleted_id, added = collection.state
        yield IDS, id_text(last_id), id_text(deleted_id), b"%d" % added

    def add(self, collection: Stream, element: Element) -> bool:
        return _ADD_TO_STREAM[element[0]](collection, *element[1:])

    def count(self, collection: Stream) -> int:
        """IDS does not count, as nothing follows it."""
        # These sections of the tree hold the groups, consumers, pending entries and entries.
        return sum(len(collection.section(it)) for it in (b"g", b"c", b"p", b"x"))

    def _width_at(self, words: list[bytes], start: int) -> int:
        kind = words[start]
        if kind not in _WIDTHS:
            raise ProtocolError(f"no element of a stream begins with {kind[:_SHOWN_BYTES]!r}")
        has_fields = kind == ENTRY and start + _WIDTHS[ENTRY] <= len(words)
        return _WIDTHS[kind] + (2 * _number(words[start + 2], 1) if has_fields else 0)


def _add_group(stream: Stream, name: bytes, last_id: bytes, entries_read: bytes) -> bool:
    is_new = ConsumerGroup.find(stream, name) is None
    ConsumerGroup.create(stream, name, read_id(last_id), _number(entries_read))
    return is_new


def _add_consumer(stream: Stream, group_name: bytes, name: bytes, seen_ms: bytes) -> bool:
    group = _group(stream, group_name)
    is_new = not group.has_consumer(name)
    time_ms = _number(seen_ms, 0)
    group.put_consumer(name, time_ms, time_ms)
    return is_new


def _add_pending(
    stream: Stream, group_name: bytes, entry_id: bytes, name: bytes, time_ms: bytes, count: bytes
) -> bool:
    group = _group(stream, group_name)
    pending = Pending(read_id(entry_id), name, _number(time_ms, 0), _number(count))
    if not group.has_consumer(name):
        raise ProtocolError("a pending entry comes before its consumer")
    is_new = group.find_pending(pending.id) is None
    group.put_pending(pending)
    return is_new


def _add_entry(stream: Stream, entry_id: bytes, _count: bytes, *words: bytes) -> bool:
    if not words or read_id(entry_id) <= stream.state.last_id:
        raise ProtocolError("an entry has no fields, or its id is out of order")
    stream.add(read_id(entry_id), list(words))
    return True


def _set_ids(stream: Stream, last_id: bytes, deleted_id: bytes, added: bytes) -> bool:
    if read_id(last_id) < stream.state.last_id:
        raise ProtocolError("the last id of a stream is below that of an entry")
    if _OVERFLOWN <= _number(added) < len(stream):
        raise ProtocolError("a stream has more entries than were ever added")
    stream.set_state(read_id(last_id), read_id(deleted_id), _number(added))
    return True


def _group(stream: Stream, name: bytes) -> ConsumerGroup:
    group = ConsumerGroup.find(stream, name)
    if group is None:
        raise ProtocolError("a consumer or a pending entry comes before its group")
    return group


_ADD_TO_STREAM: Final[dict[bytes, Callable[..., bool]]] = {
    GROUP: _add_group,
    CONSUMER: _add_consumer,
    PENDING: _add_pending,
    ENTRY: _add_entry,
    IDS: _set_ids,
}
FORMS: Final[dict[TreeType, Form[Any]]] = {
    it.kind.type: it for it in (_Hashes(), _Lists(), _Sets(), _SortedSets(), _Streams(), _Strings())
}


def score_text(score: float) -> bytes:
    """Return the shortest text of a score."""
    return repr(score).encode()


def read_score(text: bytes) -> float:
    """Return the score in a text; ProtocolError for NaN, and for no number."""
    score = doubles.parse(text) if len(text) <= _SCORE_CHARS else None
    if score is None:
        raise ProtocolError(f"{text[:_SHOWN_BYTES]!r} is no score")
    return score.value


def read_id(text: bytes) -> int:
    """Return the id in a text of `id_text`; ProtocolError if there is none."""
    found = _ID.fullmatch(text)
    # A malformed text gets a number that is out of range, so that one check refuses both.
    ms, sequence = map(int, found.groups()) if found else (SEQUENCES, 0)
    if max(ms, sequence) >= SEQUENCES:
        raise ProtocolError(f"{text[:_SHOWN_BYTES]!r} is no id")
    return ms * SEQUENCES + sequence


def _number(text: bytes, low: int = INT64_MIN) -> int:
    number = parse_int(text)
    if number is None or number < low:
        raise ProtocolError(f"{text[:_SHOWN_BYTES]!r} is not a number in its range")
    return number
