"""The consumer groups of a stream, with their consumers and pending entries.

The commands in `commands/stream_*.py` work through `ConsumerGroup`. The docstring of `streams.py`
describes how all this is stored. A *section* is the items of the stream's tree that begin with one
prefix: `g` has the groups, `c` their consumers, `p` their pending entries, and `o` which consumer
owns each of those. An id is one integer, and `wrapped` lets a counter overflow as an i64 does.
"""

import struct
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple, Self

from eraft import features, limits
from eraft._impl import tree
from eraft.shardkv.errors import INT64_MAX, CommandError, limit_error
from eraft.shardkv.types.collection import count_steps
from eraft.shardkv.types.streams import MAX_ID, Section, Stream, decode_id, encode_id, wrapped

UNKNOWN: Final = -1
"""The value of `entries_read` if a group cannot tell how many entries it has read."""
NEVER: Final = -1
"""The value of `active_ms` for a consumer that has never got an entry."""

_GROUPS = b"g"
_GROUP = struct.Struct(">16sq")
_PENDING = struct.Struct(">Qq")
_SEEN = struct.Struct(">Q")
_ACTIVE = struct.Struct(">q")
_NAME_TOO_LONG = limit_error(
    b"name of a group or consumer exceeds maximum allowed size (%d)" % limits.CONSUMER_NAME_BYTES
)


class Consumer(NamedTuple):
    """A member of a group."""

    name: bytes
    seen_ms: int
    """When it last asked for entries."""
    active_ms: int
    """When an entry last became pending with it, or NEVER."""


class Pending(NamedTuple):
    """An entry that was delivered, and not yet acknowledged. The stream may have lost it since."""

    id: int
    consumer: bytes
    delivered_ms: int
    deliveries: int


class ConsumerGroup:
    """A position in a stream, its consumers, and the pending entries of each consumer.

    The stream must stay as it is while an iterator of this class is in use. Methods that store a
    name raise CommandError if it is longer than limits.CONSUMER_NAME_BYTES.
    """

    __slots__ = ("_consumers", "_pending", "entries_read", "last_id", "name", "stream")

    def __init__(self, stream: Stream, name: bytes, last_id: int, entries_read: int) -> None:
        self.stream = stream
        self.name = name
        self.last_id = last_id
        """The entries up to this id are not new to the group."""
        self.entries_read = entries_read
        """How many entries were ever added up to `last_id`, or UNKNOWN."""
        self._consumers = stream.section(b"c" + _sized(name))
        self._pending = stream.section(b"p" + _sized(name))

    @classmethod
    def find(cls, stream: Stream, name: bytes) -> Self | None:
        """Return a group, None if there is none."""
        value = stream.section(_GROUPS).get(name)
        return None if value is None else cls._decode(stream, name, value)

    @classmethod
    def all_of(cls, stream: Stream) -> Iterator[Self]:
        """Yield the groups in the order of their names."""
        groups = stream.section(_GROUPS)
        return (cls._decode(stream, name, value) for name, value in groups.items(groups.ranks()))

    @staticmethod
    def count_in(stream: Stream) -> int:
        """Return the number of groups."""
        return len(stream.section(_GROUPS))

    @classmethod
    def create(cls, stream: Stream, name: bytes, last_id: int, entries_read: int) -> Self:
        """Add a group whose name is new."""
        group = cls(stream, name, last_id, entries_read)
        group.move_to(last_id, entries_read)
        return group

    @classmethod
    def _decode(cls, stream: Stream, name: bytes, value: bytes) -> Self:
        last_id, entries_read = _GROUP.unpack(value)
        return cls(stream, name, decode_id(last_id), entries_read)

    @property
    def is_as_in_7_4(self) -> bool:
        """Whether the rules of Redis 7.4 apply. Older entries of the log have those of 7.0."""
        return self.stream.view.protocol >= features.STREAMS_7_4

    def destroy(self) -> None:
        """Remove the group with all that it has, in logarithmic time."""
        self._consumers.clear()
        self.stream.section(_GROUPS).remove(self.name)
        self.stream.section(b"o" + _sized(self.name)).clear()
        self._pending.clear()

    # The position

    def move_to(self, last_id: int, entries_read: int) -> None:
        """Set the position."""
        self.last_id = last_id
        self.entries_read = entries_read
        self.stream.section(_GROUPS).put(self.name, _GROUP.pack(encode_id(last_id), entries_read))

    def advance(self, ids: Iterable[int]) -> None:
        """Move behind the next entries of the stream, which have these ids."""
        last_id = self.last_id
        entries_read = self.entries_read
        first_id = self.stream.edge_id()
        for next_id in ids:
            if entries_read != UNKNOWN and not self._has_gap(first_id, last_id, next_id):
                entries_read = wrapped(entries_read + 1)
            elif self.stream.state.entries_added:
                entries_read = _added_up_to(self.stream, next_id)
            last_id = next_id
        self.move_to(last_id, entries_read)

    def lag(self) -> int | None:
        """Return how many entries the group has yet to read, None if deletions hide that."""
        entries_read = self.entries_read
        entries_added = self.stream.state.entries_added
        first_id = self.stream.edge_id()
        last_id = self.last_id
        # The first id is 0 if the stream is empty.
        if not first_id and self.is_as_in_7_4:
            return 0
        if (
            not entries_added
            or entries_read == UNKNOWN
            or self._has_gap(first_id, last_id, last_id)
        ):
            entries_read = _added_up_to(self.stream, last_id)
        return None if entries_read == UNKNOWN else wrapped(entries_added - entries_read)

    def _has_gap(self, first_id: int, last_id: int, next_id: int) -> bool:
        """Return whether entries may be missing between `last_id` and the entry `next_id`.

        Then adding 1 to `entries_read` would be wrong. `first_id` is that of the stream's first
        entry. The rule of Redis 7.0 overlooks entries that were trimmed, or deleted before
        `next_id`.
        """
        deleted_id = self.stream.state.max_deleted_id
        if self.is_as_in_7_4:
            return last_id < first_id or last_id <= deleted_id
        return next_id <= deleted_id and 0 < first_id <= deleted_id

    # Consumers

    def count_consumers(self) -> int:
        """Return the number of consumers."""
        return len(self._consumers)

    def has_consumer(self, name: bytes) -> bool:
        """Return whether a consumer exists."""
        return self._consumers.get(name) is not None

    def consumers(self) -> Iterator[Consumer]:
        """Yield the consumers in the order of their names."""
        for name, value in self._consumers.items(self._consumers.ranks()):
            yield _decode_consumer(name, value)

    def put_consumer(self, name: bytes, seen_ms: int, active_ms: int) -> bool:
        """Add a consumer, or replace its times; return whether it is new."""
        active = b"" if active_ms == seen_ms else _ACTIVE.pack(active_ms)
        return self._consumers.put(_checked(name), _SEEN.pack(seen_ms) + active)

    def on_consumer_seen(self, name: bytes, *, is_active: bool, is_last: bool = True) -> None:
        """Update the times of a consumer for which a command has acted; create it if it is new.

        `is_active` says whether the consumer has got an entry. `is_last` says that the command
        changes nothing after this call. If an idle consumer's time is the only change of the
        stream, the key keeps its version, so that no WATCH fails.
        """
        clock_ms = active_ms = self.stream.view.clock_ms
        if not is_active and self.is_as_in_7_4:
            value = self._consumers.get(name)
            old = None if value is None else _decode_consumer(name, value)
            # A consumer that polls in vain is not written each time.
            if old is not None and 0 <= clock_ms - old.seen_ms < limits.CONSUMER_SEEN_MS:
                return
            active_ms = NEVER if old is None else old.active_ms
            self.stream.root.keeps_version = is_last and not self.stream.root.tree.changed
        if self.put_consumer(name, clock_ms, active_ms):
            self.stream.notifying(b"xgroup-createconsumer")

    def remove_consumer(self, name: bytes) -> int:
        """Remove a consumer; return how many pending entries have gone with it."""
        if not self.has_consumer(name):
            return 0
        self._consumers.remove(name)
        owned = self._owned_by(name)
        ranks = owned.ranks()
        # The section `p` lies behind `o`, so these removals do not shift the ranks.
        for entry_id in owned.ids(ranks):
            self._pending.remove(encode_id(entry_id))
        owned.remove_ranks(ranks)
        return len(ranks)

    def _owned_by(self, consumer: bytes) -> Section:
        return self.stream.section(b"o" + _sized(self.name) + _sized(consumer))

    # Pending entries

    def count_pending(self, consumer: bytes | None = None) -> int:
        """Return the number of pending entries, or of those of a consumer that exists."""
        return len(self._pending if consumer is None else self._owned_by(consumer))

    def edge_pending_id(self, *, last: bool = False) -> int:
        """Return the lowest pending id, or the highest one; 0 if there are none."""
        ranks = self._pending.ranks()
        return next(self._pending.ids(ranks[-1:] if last else ranks[:1]), 0)

    def find_pending(self, entry_id: int) -> Pending | None:
        """Return a pending entry, None if there is none."""
        value = self._pending.get(encode_id(entry_id))
        return None if value is None else _decode_pending(entry_id, value)

    def pending(
        self,
        first_id: int = 0,
        last_id: int = MAX_ID,
        count: int = INT64_MAX,
        consumer: bytes | None = None,
    ) -> Iterator[Pending]:
        """Yield up to `count` pending entries with these ids, perhaps only those of a consumer."""
        if consumer is None:
            ranks = self._pending.between(first_id, last_id)[:count]
            for name, value in self._pending.items(ranks):
                yield _decode_pending(decode_id(name), value)
        elif self.has_consumer(consumer):
            owned = self._owned_by(consumer)
            ids = owned.ids(owned.between(first_id, last_id)[:count])
            yield from filter(None, map(self.find_pending, ids))

    def idle(self, min_idle_ms: int) -> Iterator[Pending]:
        """Yield the pending entries that are still in the stream, and idle for `min_idle_ms`."""
        view = self.stream.view
        for pending in self.pending():
            count_steps(view, 1)
            is_idle = max(view.clock_ms - pending.delivered_ms, 0) >= min_idle_ms
            if is_idle and self.stream.count_between(pending.id, pending.id):
                yield pending

    def put_pending(self, pending: Pending) -> None:
        """Add or replace a pending entry. The caller also puts its consumer."""
        name = encode_id(pending.id)
        old = self.find_pending(pending.id)
        if old is None or old.consumer != pending.consumer:
            if old is not None:
                self._owned_by(old.consumer).remove(name)
            self._owned_by(pending.consumer).put(name, b"")
        numbers = _PENDING.pack(pending.delivered_ms, wrapped(pending.deliveries))
        self._pending.put(name, numbers + pending.consumer)

    def acknowledge(self, entry_id: int) -> bool:
        """Remove a pending entry; return whether it was there."""
        name = encode_id(entry_id)
        old = self.find_pending(entry_id)
        if old is None:
            return False
        self._owned_by(old.consumer).remove(name)
        return self._pending.remove(name)


def last_id_of(items: tree.Tree, group: bytes) -> int | None:
    """Return `ConsumerGroup.last_id` from the tree of a stream, None if there is no such group."""
    value = items.get(_GROUPS + group)
    return None if value is None else decode_id(_GROUP.unpack(value)[0])


def _checked(name: bytes) -> bytes:
    if len(name) > limits.CONSUMER_NAME_BYTES:
        raise CommandError(_NAME_TOO_LONG)
    return name


def _sized(name: bytes) -> bytes:
    """Return a name with its size in front, as it is stored in the prefix of a section."""
    return bytes((len(_checked(name)),)) + name


def _decode_consumer(name: bytes, value: bytes) -> Consumer:
    (seen_ms,) = _SEEN.unpack_from(value)
    active = value[_SEEN.size :]
    return Consumer(name, seen_ms, _ACTIVE.unpack(active)[0] if active else seen_ms)


def _decode_pending(entry_id: int, value: bytes) -> Pending:
    return Pending(entry_id, value[_PENDING.size :], *_PENDING.unpack_from(value))


def _added_up_to(stream: Stream, entry_id: int) -> int:
    """Return how many entries were ever added up to an id; UNKNOWN unless the id is at an end."""
    last_id, max_deleted_id, entries_added = stream.state
    first_id = stream.edge_id()
    if not entries_added or entry_id == last_id or (not first_id and entry_id < last_id):
        return entries_added
    # Nothing was deleted from the first entry on, so all missing entries came before it.
    if entry_id <= first_id and max_deleted_id < first_id:
        added = entries_added - len(stream)
        if entry_id == first_id:
            added += 1
        return wrapped(added)
    return UNKNOWN
