"""Keyspace notifications as events of applied entries, and the flags that choose them.

A command reports each notification by its name in Redis, and the replica's `Notifier` records those
that are turned on. A notification changes no row, so replicas may differ in which they record.
A write set has no notifier: its writes notify later, when their entry is applied.
"""

import struct
from collections.abc import Iterator
from typing import Final

from eraft import limits
from eraft._impl import row_codec as codec
from eraft.metaserver.cluster_settings import ALL_CLASSES, CHANNELS
from eraft.shardkv import internal_errors
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows

# A KEYS event takes further notifications until it has this size. Then the next event begins.
KEYS_EVENT_BYTES = 1 * limits.KIB
KEYS: Final = b"keys"
"""The kind of the event `channels records`. `channels` has those of the flags K and E that are set.
Each record is a notification: `u8 size of the name, u32 size of the key, name, key`."""
KEYS_LOST: Final = b"keys lost"
"""The event in place of an entry's notifications beyond limits.ENTRY_NOTIFICATION_BYTES."""

CLASSES: Final = {
    "g": b"copy_to del expire persist rename_from rename_to restore",
    "$": b"append incrby incrbyfloat pfadd set setbit setrange",
    "l": b"linsert lpop lpush lrem lset ltrim rpop rpush sortstore",
    "s": b"sadd sdiffstore sinterstore spop srem sunionstore",
    "h": b"hdel hexpire hexpired hincrby hincrbyfloat hpersist hset",
    "z": b"zadd zdiffstore zincr zinterstore zpopmax zpopmin zrangestore zrem zremrangebylex"
    b" zremrangebyrank zremrangebyscore zunionstore georadiusstore geosearchstore",
    "x": b"expired",
    "e": b"evicted",
    "t": b"xadd xdel xgroup-create xgroup-createconsumer xgroup-delconsumer xgroup-destroy"
    b" xgroup-setid xsetid xtrim",
    "d": b"",
    "n": b"new",
}
"""All notifications, by their flag in Redis's order. There are no modules (d)."""
DECLARED: Final = frozenset(b" ".join(CLASSES.values()).split())

_SIZES: Final = struct.Struct(">BI")


def names_of(flags: str) -> frozenset[bytes]:
    """Return the notifications that a value of `notify-keyspace-events` turns on."""
    # CHANNELS are the flags K and E. Without either, Redis publishes nothing.
    if set(flags).isdisjoint(CHANNELS):
        return frozenset()
    classes = flags.replace("A", ALL_CLASSES)
    return frozenset(name for it in classes for name in CLASSES.get(it, b"").split())


def report_undeclared(name: bytes) -> None:
    """Report an internal error, but do not raise it: the command may have changed rows already."""
    internal_errors.report(b"a notification", LookupError(f"notifications.CLASSES lacks {name!r}"))


class Notifier:
    """Records notifications among the events of a replica: its `KeyObserver`."""

    __slots__ = ("_index", "_left_bytes", "_rows", "channels", "names")

    def __init__(self, rows: ReplicaRows, flags: str) -> None:
        self.names = names_of(flags)
        self.channels = "".join(it for it in CHANNELS if it in flags).encode()
        self._rows = rows
        self._index = 0
        self._left_bytes = 0
        """The room for further notifications of the entry at `_index`."""

    def notify(self, index: int, name: bytes, row_key: bytes) -> None:
        rows = self._rows
        # Rows that a move copies from another group are no changes for clients.
        if name not in self.names or rows.importing:
            return
        if index != self._index:
            self._index = index
            self._left_bytes = limits.ENTRY_NOTIFICATION_BYTES
        elif self._left_bytes < 0:
            return
        key = row_key[layout.NAME_OFFSET :]
        events = rows.events[index]
        record = _SIZES.pack(len(name), len(key)) + name + key
        self._left_bytes -= len(record)
        if self._left_bytes < 0:
            events.append([KEYS_LOST])
        elif events and events[-1][0] is KEYS and len(events[-1][2]) < KEYS_EVENT_BYTES:
            events[-1][2] += record
        else:
            events.append([KEYS, self.channels, record])

    def before_put(self, index: int, row_key: bytes, clock_ms: int) -> None:
        """Record `expired` and `new`, as far as they apply to a key that gets a new value."""
        rows = self._rows
        is_missing = False
        # The key index in memory gives -1 if it does not know the key yet. It gives 0 both for a
        # missing key and for one without a TTL, so `new` needs a look at the row.
        expiry_ms = rows.key_index.expiry_ms(row_key)
        if expiry_ms < 0 or b"new" in self.names:  # otherwise the index spares a read of the store
            head = rows.head(row_key)
            is_missing = head is None
            expiry_ms = codec.decode_header(head[0])[2] if head else 0
        has_expired = 0 < expiry_ms <= clock_ms
        if has_expired:
            self.notify(index, b"expired", row_key)
        if has_expired or is_missing:
            self.notify(index, b"new", row_key)


def read_records(records: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the name and the stored key of each notification; ValueError if one is cut off."""
    end = 0
    while end + _SIZES.size <= len(records):
        name_bytes, key_bytes = _SIZES.unpack_from(records, end)
        key_at = end + _SIZES.size + name_bytes
        end = key_at + key_bytes
        if end <= len(records):
            yield records[key_at - name_bytes : key_at], records[key_at:end]
    if end != len(records):
        raise ValueError("a keyspace notification is cut off")
