"""The check that a running source has not changed while it was copied.

The import reads the source a second time, and compares the two *readings* key by key. No counter of
INFO could take the place of that:

- A save resets `rdb_changes_since_last_save`.
- `master_repl_offset` stands still on a server that has never had a replica.
- `commandstats` counts writes that change nothing, and CONFIG RESETSTAT resets it.
- All of them cover the databases that are not imported too, and hosted servers may hide them.

A key that has only expired is no change. A hash field that expires is noted like a key of its own.
The notes are in a temporary SQLite database, so the importer's memory does not grow with the keys.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Final

from eraft import limits
from eraft.tools.failures import CommandFailed, restated

_SAME_TIME_MS: Final = 5 * limits.CLOCKS_AGREE_MS
"""Expiry times count as equal within this. Each reading compares the clocks anew, and Redis 6 tells
only the time that is left."""
_CHANGED: Final = """
    SELECT db, name FROM notes GROUP BY db, name, field
    HAVING min(digest) != max(digest)
        OR max(expiry_ms) - min(expiry_ms) > :same_ms
        OR min(is_second)
        OR NOT (max(is_second) OR max(expiry_ms) BETWEEN 1 AND :now_ms + :same_ms)
    LIMIT 1
"""
"""Finds a key that has another value, has another expiry time, is new, or has gone too early."""


class Readings:
    """The digests of a source's keys, from its first and its second reading."""

    def __init__(self, store: sqlite3.Connection) -> None:
        self.is_second = False
        self._store = store
        store.execute("CREATE TABLE notes (is_second, db, name, field, digest, expiry_ms)")

    def note(
        self, database: int, key: bytes, digest: int, expiry_ms: int, field: bytes | None = None
    ) -> None:
        """Take a key, or one of its fields. The expiry time is 0 for none."""
        row = (self.is_second, database, key, field, digest, expiry_ms)
        self._store.execute("INSERT INTO notes VALUES (?, ?, ?, ?, ?, ?)", row)

    def changed_key(self, now_ms: int) -> tuple[int, bytes] | None:
        """Return the database and the name of a key in which the readings differ, if any."""
        times = {"now_ms": now_ms, "same_ms": _SAME_TIME_MS}
        found: tuple[int, bytes] | None = self._store.execute(_CHANGED, times).fetchone()
        return found


@contextmanager
def temporary() -> Iterator[Readings]:
    """Yield empty readings."""
    failing = restated(sqlite3.Error, CommandFailed, "cannot note the source's keys in TMPDIR")
    with failing, closing(sqlite3.connect("")) as store:
        yield Readings(store)
