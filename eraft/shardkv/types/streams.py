"""Streams, as trees with a state and five sections of items. All integers are big-endian:

    state                               last id, highest deleted id, i64 entries ever added
    c, size, group, consumer            -> u64 when last seen, [i64 when active, if that differs]
    g, group                            -> last delivered id, i64 entries read or -1
    o, size, group, size, consumer, id  -> nothing: the consumer owns this pending entry
    p, size, group, id                  -> u64 time of delivery, i64 deliveries, consumer
    x, id                               -> fields and values, as one array of RESP

An id is `u64 milliseconds, u64 sequence number`, and in Python one integer of 128 bits. Times are
milliseconds of the log's clock. The name of a group or consumer has its u8 size in front, unless it
ends the item's name. So groups and consumers are in the order of their bytes. The entries are the
last section, so that XADD appends to the tree and leaves full pages. An empty stream keeps its key,
because it still has its state. `stream_groups.py` handles all sections but `x`.
"""

import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

from eraft import limits
from eraft._impl import apply, resp, tree
from eraft.shardkv.errors import INT64_MAX, INT64_MIN, CommandError, limit_error
from eraft.shardkv.types.collection import Collection
from eraft.shardkv.types.keyspace import View
from eraft.shardkv.types.roots import Root
from eraft.shardkv.types.value_types import STREAM

SEQUENCES: Final = 1 << 64
"""An id is its milliseconds times this, plus its sequence number."""
MAX_ID: Final = SEQUENCES**2 - 1

_ID_BYTES = 16
_ENTRIES = b"x"
_STATE = struct.Struct(">16s16sq")
_BEHIND_ALL = b"\xff" * (limits.CONSUMER_NAME_BYTES + 1)
"""A name that sorts after every name within a section."""
_ENTRY_TOO_LARGE = limit_error(
    b"stream entry exceeds maximum allowed size (%d)" % limits.STREAM_ENTRY_BYTES
)
_TOO_MANY_FIELDS = limit_error(b"a stream entry has at most %d fields" % limits.STREAM_ENTRY_FIELDS)


def check_field_count(count: int) -> None:
    """Raise CommandError if that is too many for one entry."""
    if count > limits.STREAM_ENTRY_FIELDS:
        raise CommandError(_TOO_MANY_FIELDS)


def id_text(entry_id: int) -> bytes:
    """Return an id as clients know it."""
    return b"%d-%d" % divmod(entry_id, SEQUENCES)


def encode_id(entry_id: int) -> bytes:
    """Return an id as it is stored."""
    return entry_id.to_bytes(_ID_BYTES, "big")


def decode_id(stored: bytes) -> int:
    """Return the id that `encode_id` has made."""
    return int.from_bytes(stored, "big")


def has_entry_behind(items: tree.Tree, entry_id: int) -> bool:
    """Return whether the tree of a stream has an entry with a higher id."""
    stored = encode_id(entry_id)
    # The state begins with the last id, which often spares the search. The entries are the last
    # section, so any item behind this name is an entry.
    is_behind = stored < items.state[:_ID_BYTES]
    return is_behind and items.rank_of(_ENTRIES + stored + b"\0") < len(items)


def wrapped(count: int) -> int:
    """Return a count as an i64. Clients can set counters to the maximum, and these overflow."""
    return (count - INT64_MIN) % 2**64 + INT64_MIN


class State(NamedTuple):
    """The numbers that a stream keeps beside its items."""

    last_id: int
    max_deleted_id: int
    entries_added: int


class Entry(NamedTuple):
    """An element of a stream."""

    id: int
    fields: list[bytes]
    """Each field is followed by its value."""


class Section:
    """The items of a tree that begin with a prefix, by the rest of their names."""

    __slots__ = ("_prefix", "_tree")

    def __init__(self, items: tree.Tree, prefix: bytes) -> None:
        self._tree = items
        self._prefix = prefix

    def __len__(self) -> int:
        return len(self.ranks())

    def get(self, name: bytes) -> bytes | None:
        """Return the value of a name, None if there is none."""
        return self._tree.get(self._prefix + name)

    def put(self, name: bytes, value: bytes) -> bool:
        """Set the value of a name; return whether the name is new."""
        return self._tree.put(self._prefix + name, value)

    def remove(self, name: bytes) -> bool:
        """Remove a name; return whether it was there."""
        return self._tree.remove(self._prefix + name)

    def ranks(self) -> range:
        """Return the ranks of all items in the tree."""
        return self._ranks(b"", _BEHIND_ALL)

    def between(self, first_id: int, last_id: int) -> range:
        """Return the ranks of the items that are named by these ids, both included."""
        if first_id > last_id:
            return range(0)
        return self._ranks(encode_id(first_id), encode_id(last_id) + b"\0")

    def _ranks(self, start: bytes, end: bytes) -> range:
        rank_of = self._tree.rank_of
        return range(rank_of(self._prefix + start), rank_of(self._prefix + end))

    def items(self, ranks: range, *, values: bool = True) -> Iterator[tuple[bytes, bytes]]:
        """Yield the names and values at adjacent ranks, which must not shift meanwhile.

        The range may run backwards. Without `values`, the values may be empty.
        """
        while ranks:
            items = self._tree.items(ranks.start, len(ranks), ranks.step < 0, values)
            for name, value in items:
                yield name[len(self._prefix) :], value
            ranks = ranks[len(items) :]

    def ids(self, ranks: range) -> Iterator[int]:
        """Yield the ids at these ranks, in a section whose names are ids."""
        return (decode_id(name) for name, _ in self.items(ranks, values=False))

    def remove_ranks(self, ranks: range) -> None:
        """Remove adjacent items, in logarithmic time."""
        self._tree.remove_ranks(ranks.start, len(ranks))

    def clear(self) -> None:
        """Remove all items, in logarithmic time."""
        self.remove_ranks(self.ranks())


class Stream(Collection):
    """Entries in the order of their ids. `exists` tells an empty stream from a missing one."""

    __slots__ = ("_entries",)

    type = STREAM

    def __init__(self, view: View, root: Root) -> None:
        super().__init__(view, root)
        self._tree.state = self._tree.state or bytes(_STATE.size)
        self._entries = self.section(_ENTRIES)

    def __len__(self) -> int:
        return len(self._entries)

    def section(self, prefix: bytes) -> Section:
        """Return a part of the tree."""
        return Section(self._tree, prefix)

    @property
    def state(self) -> State:
        """The ids and the counter of the stream, which are all 0 for a new one."""
        last_id, max_deleted_id, entries_added = _STATE.unpack(self._tree.state)
        return State(decode_id(last_id), decode_id(max_deleted_id), entries_added)

    def set_state(self, last_id: int, max_deleted_id: int, entries_added: int) -> None:
        """Replace the state. The caller keeps `last_id` at or above the ids of all entries."""
        self._tree.state = _STATE.pack(
            encode_id(last_id), encode_id(max_deleted_id), wrapped(entries_added)
        )
        self._tree.changed = True

    def edge_id(self, *, last: bool = False) -> int:
        """Return the id of the first entry, or of the last one; 0 if there are none."""
        ranks = self._entries.ranks()
        return next(self._entries.ids(ranks[-1:] if last else ranks[:1]), 0)

    def id_behind(self, entry_id: int) -> int:
        """Return the id of the next entry, 0 if there is none."""
        return next(self._entries.ids(self._entries.between(entry_id + 1, MAX_ID)[:1]), 0)

    def last_entry_bytes(self) -> int:
        """Return the stored size of the last entry, which exists."""
        return len(self._tree.items(len(self._tree) - 1, 1)[0][1])

    def count_between(self, first_id: int, last_id: int = MAX_ID) -> int:
        """Return the number of entries with these ids, both included."""
        return len(self._entries.between(first_id, last_id))

    def entries(
        self,
        first_id: int = 0,
        last_id: int = MAX_ID,
        count: int = INT64_MAX,
        *,
        backwards: bool = False,
    ) -> Iterator[Entry]:
        """Yield up to `count` entries with these ids; the stream must stay as it is."""
        ranks = self._entries.between(first_id, last_id)
        for name, value in self._entries.items((ranks[::-1] if backwards else ranks)[:count]):
            yield Entry(decode_id(name), apply.read_command(value, 0)[0])

    def get(self, entry_id: int) -> Entry | None:
        """Return an entry, None if there is none."""
        value = self._entries.get(encode_id(entry_id))
        return None if value is None else Entry(entry_id, apply.read_command(value, 0)[0])

    def put(self, entry_id: int, fields: list[bytes]) -> None:
        """Store an entry with at least one field, and leave the state as it is.

        Raises:
            CommandError: it is too large to be moved and returned in one piece.
        """
        check_field_count(len(fields) // 2)
        value = resp.encode_command(fields)
        if len(value) > limits.STREAM_ENTRY_BYTES:
            raise CommandError(_ENTRY_TOO_LARGE)
        self._entries.put(encode_id(entry_id), value)

    def add(self, entry_id: int, fields: list[bytes]) -> None:
        """Append an entry whose id is above the last one; raises as `put`."""
        _, max_deleted_id, entries_added = self.state
        self.put(entry_id, fields)
        self.set_state(entry_id, max_deleted_id, entries_added + 1)

    def remove(self, entry_id: int) -> bool:
        """Remove an entry, but leave `max_deleted_id` as it is; return whether it was there."""
        return self._entries.remove(encode_id(entry_id))

    def delete(self, entry_id: int) -> bool:
        """Remove an entry as XDEL does, which raises `max_deleted_id`; False if it is missing."""
        if not self.remove(entry_id):
            return False
        last_id, max_deleted_id, entries_added = self.state
        self.set_state(last_id, max(max_deleted_id, entry_id), entries_added)
        return True

    def trim(self, count: int) -> None:
        """Remove the first entries, in logarithmic time. `max_deleted_id` stays as it is."""
        self._entries.remove_ranks(self._entries.ranks()[:count])
