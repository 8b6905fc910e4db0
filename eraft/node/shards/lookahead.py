"""Prefetching of the rows that committed entries will read when they are applied.

On a slow disk, applying would stall the event loop at each row that is not in memory. So `Applying`
first calls `Lookahead.advance`, which finds the keys of the next entries and has threads read their
rows. An entry is applied once its rows have arrived.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator

from eraft import databases, limits
from eraft._impl import apply
from eraft._impl import row_codec as codec
from eraft.metaserver import database_sizes
from eraft.node.auth.authenticator import Authenticator
from eraft.node.disk.prefetching import Prefetching
from eraft.node.prefetches import Prefetch, cold_keys
from eraft.node.replica.replica import Replica
from eraft.raft.kinds import COMMANDS
from eraft.shardkv.keys_read import keys_read

# A replica scans this many commands and keys in one turn, which takes 2 ms.
LOOKAHEAD_COMMANDS = 1024


class Lookahead:
    """Scans the entries ahead of the applied index, for one generation of a replica's rows.

    The scan decides only when an entry is applied, not what it does. If the scan overlooks a row,
    the event loop reads that row from the disk.
    """

    def __init__(self, replica: Replica, prefetching: Prefetching, settings: Authenticator) -> None:
        self._settings = settings
        self._replica = replica
        self._rows = replica.rows
        self._prefetching = prefetching
        self._scanned = 0
        """The index of the last entry that is scanned to its end."""
        self._commands: Iterator[list[bytes]] | None = None
        """The keys of the remaining commands of the next entry, if its scan has begun."""
        self._waiting: deque[tuple[int, Prefetch]] = deque()
        """The prefetches under way, each behind the index of its entry, in the order of the
        entries."""

    def advance(self, applied: int, committed: int) -> int:
        """Scan for a turn; return the last index up to which no entry waits for its rows."""
        waiting = self._waiting
        while waiting:
            index, prefetch = waiting[0]
            if index > applied and prefetch.left:
                break
            waiting.popleft()
        if self._scanned < applied:
            self._scanned = applied
            self._commands = None
        self._scan(committed)
        if not waiting:
            return self._scanned
        index, _ = waiting[0]
        return min(index - 1, self._scanned)

    def _scan(self, committed: int) -> None:
        """Prefetch the rows of the next commands, unless enough are under way."""
        replica = self._replica
        rows = self._rows
        left = LOOKAHEAD_COMMANDS
        left_bytes = limits.APPLY_SLICE_BYTES
        ahead = sum(prefetch.left for _, prefetch in self._waiting)
        while self._scanned < committed and ahead < limits.LOOKAHEAD_ROWS:
            if left <= 0 or left_bytes <= 0:
                replica.turn.touch(replica)
                return
            index = self._scanned + 1
            keys = []
            if self._commands is None:
                _, kind, payload = replica.applying.entry(index)
                left_bytes -= len(payload)
                self._commands = _keys_by_command(kind, payload, replica.led, self._sized_tags())
            for found in self._commands:
                keys += found
                left -= 1 + len(found)
                if left <= 0:
                    break
            else:
                self._scanned = index
                self._commands = None
                left -= 1
            cold = cold_keys(rows, [codec.data_key(rows.data_prefix, key) for key in keys])
            if cold:
                ahead += len(cold)
                self._prefetch(index, cold)

    def _sized_tags(self) -> tuple[bytes, ...]:
        """Return the tags of the databases with a size limit. Their writes need the old rows."""
        settings = self._settings.copy
        declared = database_sizes.declared(settings.database_sizes, settings.cache_databases)
        return tuple(databases.TAGS[it] for it in declared)

    def _prefetch(self, index: int, keys: list[bytes]) -> None:
        replica = self._replica
        prefetch = Prefetch(
            self._rows,
            keys,
            lambda: not replica.retired and replica.applied < index,
            lambda: replica.turn.apply_later(replica),
        )
        self._waiting.append((index, prefetch))
        self._prefetching.for_entry(prefetch)


def _keys_by_command(
    kind: int, payload: bytes, answers: bool, measured: tuple[bytes, ...]
) -> Iterator[list[bytes]]:
    """Yield the keys that each command of an entry reads.

    `answers` says whether this replica makes the replies, for which it reads more. `measured` has
    the tags of the databases with a size limit.
    """
    offset = apply.COMMANDS_OFFSET
    try:
        while kind == COMMANDS and offset < len(payload):
            args, offset = apply.read_command(payload, offset)
            yield keys_read(args, answers, measured=measured)
    except Exception:  # a malformed entry is dealt with when it is applied
        return
