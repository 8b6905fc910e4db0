"""Prefetching of the rows that committed entries will read when they are applied."""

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

LOOKAHEAD_COMMANDS = 1024  # and keys, that a replica scans in a turn: takes 2 ms


class Lookahead:
    """Scans the entries ahead of the applied index, for one generation of a replica's rows.

    It only decides when an entry is applied. If it overlooks a row, the event loop reads that from
    the disk.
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
        """Prefetches in the order of their entries, each with the index."""

    def advance(self, applied: int, committed: int) -> int:
        """Scan for a turn; return the last index up to which no entry waits for its rows."""
        waiting = self._waiting
        while waiting and (waiting[0][0] <= applied or not waiting[0][1].left):
            waiting.popleft()
        if self._scanned < applied:
            self._scanned, self._commands = applied, None
        self._scan(committed)
        return min(waiting[0][0] - 1, self._scanned) if waiting else self._scanned

    def _scan(self, committed: int) -> None:
        """Prefetch the rows of the next commands, unless enough are under way."""
        replica, rows = self._replica, self._rows
        left, left_bytes = LOOKAHEAD_COMMANDS, limits.APPLY_SLICE_BYTES
        ahead = sum(prefetch.left for _, prefetch in self._waiting)
        while self._scanned < committed and ahead < limits.LOOKAHEAD_ROWS:
            if left <= 0 or left_bytes <= 0:
                replica.turn.touch(replica)
                return
            index, keys = self._scanned + 1, []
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
                self._scanned, self._commands = index, None
                left -= 1
            cold = cold_keys(rows, [codec.data_key(rows.data_prefix, key) for key in keys])
            if cold:
                ahead += len(cold)
                self._prefetch(index, cold)

    def _sized_tags(self) -> tuple[bytes, ...]:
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
    offset = apply.COMMANDS_OFFSET
    try:
        while kind == COMMANDS and offset < len(payload):
            args, offset = apply.read_command(payload, offset)
            yield keys_read(args, answers, measured=measured)
    except Exception:  # a malformed entry is dealt with when it is applied
        return
