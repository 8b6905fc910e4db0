"""The expiry index of a replica, by which its leader finds the keys that are due.

For each row with an expiry time there is an expiry index entry at that time or before, a row in
the order of the expiry times. An entry may outlive its row or the row's expiry time; it proves
nothing. One that finds its row alive makes way for an entry at the row's present expiry time.

A hash whose fields expire has a further entry, by the same rules, for the earliest of their times.
"""

from collections.abc import Callable
from functools import cache

from eraft import limits
from eraft._impl import row_codec as codec
from eraft.shardkv.types.value_types import NOT_YET_MS
from eraft.storage import rows as layout
from eraft.storage.replica_rows import ReplicaRows

EXPIRE_FIELDS = b"_EXPIRE_FIELDS"
"""See `eraft.shardkv.commands.hash_expiry`."""
_LEAST_FIELDS = 4
"""That each of these commands removes, however many share an entry."""
_TIME_BYTES = 8
_LAST_KEY = b"\xff" * _TIME_BYTES


class ExpiryIndex:
    """Writes the entries of the index, and finds the due ones."""

    __slots__ = ("_held", "_rows", "next_key")

    def __init__(self, rows: ReplicaRows) -> None:
        self._rows = rows
        self.next_key = b""
        """No entry before this row key, which has no prefix, is due."""
        self._held: set[int] = set()
        """The buckets whose due entries were passed over."""

    @property
    def next_ms(self) -> int:
        """No entry is due before this time; `due` moves it forward."""
        return int.from_bytes(self.next_key[:_TIME_BYTES], "big")

    def move(self, row_key: bytes, old_ms: int, expiry_ms: int) -> None:
        """Move the expiry index entry of a row to its new expiry time, 0 for none.

        The digest has to be that of earlier releases, which had an expiry index entry for each
        expiry time.
        """
        rows = self._rows
        if expiry_ms == old_ms:
            return
        if old_ms:
            old_key = layout.expiry_key(rows.generation, old_ms, row_key)
            rows.digest = codec.digest_change(rows.digest, old_key, None)
        if expiry_ms:
            key = layout.expiry_key(rows.generation, expiry_ms, row_key)
            rows.digest = codec.digest_change(rows.digest, key, b"")
        old_indexed_ms, expiry_index_ms = (
            layout.expiry_index_ms(old_ms),
            layout.expiry_index_ms(expiry_ms),
        )
        stays = expiry_index_ms == old_indexed_ms or (
            rows.late_expiries and 0 < old_indexed_ms < expiry_index_ms
        )
        if not stays:
            if old_ms:
                rows.discard(layout.expiry_key(rows.generation, old_indexed_ms, row_key))
            if expiry_ms:
                self.add(row_key, expiry_ms)

    def add(self, row_key: bytes, expiry_ms: int) -> None:
        """Store the expiry index entry of a row with this expiry time."""
        rows, expiry_index_ms = self._rows, layout.expiry_index_ms(expiry_ms)
        key = layout.expiry_key(rows.generation, expiry_index_ms, row_key)
        rows.rows[key] = b""
        rows.size_hint += len(key)
        self.expect(expiry_index_ms)

    def move_fields(self, row_key: bytes, old_ms: int, expiry_ms: int) -> None:
        """Move the entry for the fields of a hash; 0 is no time. The digest does not cover it."""
        rows, at = self._rows, layout.PREFIX_BYTES
        marked = b"%b%c%b" % (row_key[:at], row_key[at] | layout.OF_FIELDS, row_key[at + 1 :])
        if 0 < old_ms < NOT_YET_MS:
            rows.discard(layout.expiry_key(rows.generation, _of_fields_ms(old_ms), marked))
        if 0 < expiry_ms < NOT_YET_MS:
            key = layout.expiry_key(rows.generation, _of_fields_ms(expiry_ms), marked)
            rows.rows[key] = b""
            rows.size_hint += len(key)
            self.expect(_of_fields_ms(expiry_ms))

    def expect(self, expiry_ms: int) -> None:
        """Record that the expiry index has a new entry at this time."""
        self.next_key = min(self.next_key, expiry_ms.to_bytes(_TIME_BYTES, "big"))

    def due(
        self, now_ms: int, limit: int, served: bytearray, is_held: Callable[[int], bool]
    ) -> list[list[bytes]]:
        """Return up to `limit` commands for due entries of the served buckets that are not held."""
        if self._held and not all(map(is_held, self._held)):
            self._held.clear()
            self.next_key = b""
        if now_ms < self.next_ms:
            return []
        rows = self._rows
        commands: list[list[bytes]] = []
        hashes: list[list[bytes]] = []
        start, end = layout.kind_range(rows.generation, layout.EXPIRY)
        first, next_key, is_held = b"", _LAST_KEY, cache(is_held)
        scan = rows.sliced_scan(start + self.next_key, end)
        for looked, (key, row) in enumerate(scan):
            expiry_key = key[layout.PREFIX_BYTES :]
            expiry_ms = int.from_bytes(expiry_key[:_TIME_BYTES], "big")
            is_enough = row is None or len(commands) == limit or looked == limits.EXPIRE_CHECKS
            if expiry_ms > now_ms or is_enough:
                next_key = expiry_key
                break
            row_tail = expiry_key[_TIME_BYTES:]
            high = row_tail[0] & ~layout.OF_FIELDS
            bucket = high << 8 | row_tail[1]
            if is_held(bucket):
                self._held.add(bucket)
            elif served[bucket]:
                first = first or expiry_key
                if high == row_tail[0]:
                    commands.append([b"_EXPIRE", b"%d" % bucket, row_tail, b"%d" % expiry_ms])
                else:
                    hashes.append([EXPIRE_FIELDS, b"%c" % high + row_tail[1:], b"%d" % expiry_ms])
                    commands.append(hashes[-1])
        scan.close()
        self.next_key = first or next_key  # the commands may get lost
        for command in hashes:
            command.append(b"%d" % max(limits.EXPIRED_FIELDS // len(hashes), _LEAST_FIELDS))
        return commands


def _of_fields_ms(expiry_ms: int) -> int:
    return expiry_ms + -expiry_ms % limits.FIELD_EXPIRY_INDEX_MS
