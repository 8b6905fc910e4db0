"""The expiry index of a replica, by which its leader finds the keys that are due.

The index consists of EXPIRY rows, called *entries* here, which are ordered by time. `Data` updates
it with each write. The leader asks `due` for commands that delete the expired keys, and logs them.

Each key with an expiry time has an entry at that time, rounded up, or before. An entry is only a
reminder to look at its key: the key may be gone by then, or have another expiry time. If the key is
still alive, the entry is replaced by one at the key's present expiry time.

A hash whose fields expire has a further entry, by the same rules, for the earliest of their times.

The time of an entry is rounded up, so that a key which is set again and again can keep its entry.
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
"""Each `_EXPIRE_FIELDS` may remove at least this many fields, however many hashes are due."""
_TIME_BYTES = 8
_LAST_KEY = b"\xff" * _TIME_BYTES


class ExpiryIndex:
    """Writes the entries of the index, and finds the due ones."""

    __slots__ = ("_held", "_rows", "next_key")

    def __init__(self, rows: ReplicaRows) -> None:
        self._rows = rows
        self.next_key = b""
        """The key, without its prefix, at which `due` goes on. No earlier entry is due."""
        self._held: set[int] = set()
        """The buckets whose due entries were skipped, because an import or a restore holds them."""

    @property
    def next_ms(self) -> int:
        """No entry is due before this time; `due` moves it forward."""
        return int.from_bytes(self.next_key[:_TIME_BYTES], "big")

    def move(self, row_key: bytes, old_ms: int, expiry_ms: int) -> None:
        """Move the expiry index entry of a row to its new expiry time, 0 for none.

        Earlier releases had an entry at the exact expiry time, and the digest has to match theirs.
        So it is updated as if that entry moved, whatever happens to the actual entry.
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
        old_indexed_ms = layout.expiry_index_ms(old_ms)
        expiry_index_ms = layout.expiry_index_ms(expiry_ms)
        # With `late_expiries`, the old entry also stays if the TTL is extended. When it comes due,
        # it is replaced by a later one.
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
        rows = self._rows
        expiry_index_ms = layout.expiry_index_ms(expiry_ms)
        key = layout.expiry_key(rows.generation, expiry_index_ms, row_key)
        rows.rows[key] = b""
        rows.size_hint += len(key)
        self.expect(expiry_index_ms)

    def move_fields(self, row_key: bytes, old_ms: int, expiry_ms: int) -> None:
        """Move the entry for the fields of a hash; 0 is no time. The digest does not cover it."""
        rows = self._rows
        at = layout.PREFIX_BYTES
        # The top bit of the bucket tells this entry from that for the key itself.
        marked = b"%b%c%b" % (row_key[:at], row_key[at] | layout.OF_FIELDS, row_key[at + 1 :])
        # NOT_YET_MS stands for a hash that is being restored. Its fields do not expire yet.
        if 0 < old_ms < NOT_YET_MS:
            rows.discard(layout.expiry_key(rows.generation, _of_fields_ms(old_ms), marked))
        if 0 < expiry_ms < NOT_YET_MS:
            key = layout.expiry_key(rows.generation, _of_fields_ms(expiry_ms), marked)
            rows.rows[key] = b""
            rows.size_hint += len(key)
            self.expect(_of_fields_ms(expiry_ms))

    def expect(self, expiry_ms: int) -> None:
        """Let `due` look again from this time on, because the index has a new entry there."""
        self.next_key = min(self.next_key, expiry_ms.to_bytes(_TIME_BYTES, "big"))

    def due(
        self, now_ms: int, limit: int, served: bytearray, is_held: Callable[[int], bool]
    ) -> list[list[bytes]]:
        """Return up to `limit` commands for due entries of the served buckets that are not held.

        `is_held` tells whether an import or a restore keeps the keys of a bucket from expiring.
        """
        # A bucket is not held any longer. Begin anew, to find the entries that were skipped.
        if self._held and not all(map(is_held, self._held)):
            self._held.clear()
            self.next_key = b""
        if now_ms < self.next_ms:
            return []
        rows = self._rows
        commands: list[list[bytes]] = []
        hashes: list[list[bytes]] = []
        start, end = layout.kind_range(rows.generation, layout.EXPIRY)
        first = b""
        next_key = _LAST_KEY
        is_held = cache(is_held)
        scan = rows.sliced_scan(start + self.next_key, end)
        for looked, (key, row) in enumerate(scan):
            expiry_key = key[layout.PREFIX_BYTES :]
            expiry_ms = int.from_bytes(expiry_key[:_TIME_BYTES], "big")
            # A row of None is a point at which the scan offers to pause.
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
                # Without the bit OF_FIELDS, the entry is for the key itself.
                if high == row_tail[0]:
                    commands.append([b"_EXPIRE", b"%d" % bucket, row_tail, b"%d" % expiry_ms])
                else:
                    hashes.append([EXPIRE_FIELDS, b"%c" % high + row_tail[1:], b"%d" % expiry_ms])
                    commands.append(hashes[-1])
        scan.close()
        # Begin at the first of these commands again next time, as their proposal may get lost.
        self.next_key = first or next_key
        # The last argument is how many fields the command may remove. The hashes share a limit.
        for command in hashes:
            command.append(b"%d" % max(limits.EXPIRED_FIELDS // len(hashes), _LEAST_FIELDS))
        return commands


def _of_fields_ms(expiry_ms: int) -> int:
    """Round the expiry time of a field up to the time of its index entry."""
    return expiry_ms + -expiry_ms % limits.FIELD_EXPIRY_INDEX_MS
