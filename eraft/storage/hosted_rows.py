"""The rows of a program's own state machine: one ordered map of keys, the same on every replica.

A program that uses `eraft.host` gets this `ReplicaRows` in its `apply`. The program never sees the
keys of the store, which begin with the replica's generation. This module translates the program's
keys into keys of that generation, so that snapshots include them and none collides with a row of
eraft:

    `data_prefix` and a name    the DATA row of that name
    any other key               the PLAIN row of the whole key

The digest covers the program's keys, as it did in releases that stored them unchanged: replicas of
those releases take part in the same comparisons during an upgrade.

DATA and PLAIN are two kinds of rows in `eraft.storage.rows`.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain
from typing import Any, Final, Protocol, TypeVar

from eraft._impl import row_codec as codec
from eraft.storage import replica_rows
from eraft.storage import rows as layout
from eraft.storage.cache import Head
from eraft.storage.replica_rows import MergedScan, StateStore, digest_deleted_range

DATA_PREFIX: Final = b"\x00\xe7\xaf\x7a" + bytes((layout.DATA,))
"""The `data_prefix` that programs see. Its first four bytes are arbitrary. They take the place of
the generation, which the digest leaves out."""
_DATA_END: Final = layout.prefix_end(DATA_PREFIX)
_Row = TypeVar("_Row", bound=bytes | None)
_Row_co = TypeVar("_Row_co", covariant=True)


class _Scan(Protocol[_Row_co]):
    def __iter__(self) -> Iterator[tuple[bytes, _Row_co]]: ...
    def close(self) -> None: ...


class ReplicaRows(replica_rows.ReplicaRows):
    """The state of one replica: an ordered map from `bytes` to `bytes`, which accepts any key.

    `digest` covers everything that was ever written here, in order; replicas compare it.
    `data_prefix` is a constant, with which programs for earlier releases begin their keys.
    """

    def __init__(self, store: StateStore, generation: int) -> None:
        super().__init__(store, generation)
        self.data_prefix = DATA_PREFIX
        self._named = layout.prefix(generation, layout.DATA)
        self._plain = layout.prefix(generation, layout.PLAIN)
        self._is_read_only = False

    def _check_writable(self) -> None:
        if self._is_read_only:
            raise RuntimeError("only `apply` may change the rows: propose the change")

    def _stored(self, key: bytes) -> bytes:
        _check_bytes("key", key)
        return stored_key(self._named, self._plain, key)

    def get(self, key: bytes) -> bytes | None:
        """Return the row at a key, None if there is none."""
        return super().get(self._stored(key))

    def head(self, key: bytes) -> Head | None:
        """Return the head of the row at a key, None if there is none."""
        return super().head(self._stored(key))

    def get_many(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the row at each key. With large rows the list ends early, after at least one."""
        return super().get_many([*map(self._stored, keys)])

    def put(self, key: bytes, row: bytes) -> None:
        """Set the row at a key."""
        self._set(self._stored(key), key, row)

    def delete(self, key: bytes) -> None:
        """Remove the row at a key, if there is one."""
        self._set(self._stored(key), key, None)

    def discard(self, key: bytes) -> None:
        """Remove an obsolete row on this replica alone; the digest does not cover the removal."""
        super().discard(self._stored(key))

    def _set(self, stored: bytes, key: bytes, row: bytes | None) -> None:
        self._check_writable()
        _check_bytes("row", row)
        # The base class would add the stored key to the digest. So compute the digest of the
        # program's key first, and put it in place afterwards.
        digest = codec.digest_change(self.digest, _digested(key), row)
        if row is None:
            super().delete(stored)
        else:
            super().put(stored, row)
        self.digest = digest

    def delete_range(self, start: bytes, end: bytes) -> None:
        """Remove every row with start <= key < end."""
        self._check_writable()
        digest = self.digest
        for first, after, _ in self._pieces(start, end):
            super().delete_range(first, after)
        if start < end:
            self.digest = digest_deleted_range(digest, _digested(start), end)

    def meta(self, name: bytes) -> bytes | None:
        """Return the value of that name, None if there is none. Scans do not show such values."""
        return super().get(self._stored_name(name))

    def set_meta(self, name: bytes, value: bytes) -> None:
        """Set the value of that name."""
        self._set(self._stored_name(name), self._meta_prefix + name, value)

    def delete_meta(self, name: bytes) -> None:
        """Remove the value of that name, if there is one."""
        self._set(self._stored_name(name), self._meta_prefix + name, None)

    def _stored_name(self, name: bytes) -> bytes:
        """Return the store's key for a name of `meta`.

        eraft has META rows of its own. If the program uses one of their names, its value goes into
        a SHADOWED row instead.
        """
        _check_bytes("name", name)
        kind = layout.SHADOWED if name in layout.RESERVED_NAMES else layout.META
        return layout.prefix(self.generation, kind) + name

    def scan(self, start: bytes, end: bytes, *, verify: bool = True) -> MergedScan[bytes]:
        """Return (key, row) for start <= key < end in key order, as of the call."""
        return self._scan(super().scan, start, end, verify)

    def sliced_scan(
        self, start: bytes, end: bytes, *, verify: bool = True
    ) -> MergedScan[bytes | None]:
        """Return the rows of `scan`, and between them keys with None, where the caller may
        pause."""
        return self._scan(super().sliced_scan, start, end, verify)

    def _scan(
        self, begin: Callable[..., _Scan[_Row]], start: bytes, end: bytes, verify: bool
    ) -> MergedScan[_Row]:
        scans = [
            (begin(first, after, verify=verify), prefix)
            for first, after, prefix in self._pieces(start, end)
        ]

        def close() -> None:
            for scan, _ in scans:
                scan.close()

        # The scans include the overlay already. `MergedScan` only adds `close` to their chain.
        return MergedScan(chain(*(_with_prefix(*it) for it in scans)), close, [], [], ())

    def _pieces(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes, bytes]]:
        """Translate a range of the program's keys into up to three ranges of the store, in order.

        Each comes with the prefix that turns its stored names back into the program's keys.
        """
        _check_bytes("key", start)
        _check_bytes("key", end)
        if start < (after := min(end, DATA_PREFIX)):
            yield self._plain + start, self._plain + after, b""
        if (first := max(start, DATA_PREFIX)) < min(end, _DATA_END):
            after = self._stored(end) if end < _DATA_END else layout.prefix_end(self._named)
            yield self._stored(first), after, DATA_PREFIX
        if (first := max(start, _DATA_END)) < end:
            yield self._plain + first, self._plain + end, b""


@contextmanager
def read_only(rows: ReplicaRows) -> Iterator[None]:
    """Refuse writes within this block. Outside of `apply`, a write would change only one
    replica."""
    rows._is_read_only = True
    try:
        yield
    finally:
        rows._is_read_only = False


def _check_bytes(what: str, value: object) -> None:
    if isinstance(value, str):
        raise TypeError(f"a {what} must be bytes, not str: {value[:40]!r}")


def stored_key(named: bytes, plain: bytes, key: bytes) -> bytes:
    """Return the store's key for a program's, given the prefixes of DATA and of PLAIN rows."""
    return named + key[layout.PREFIX_BYTES :] if key.startswith(DATA_PREFIX) else plain + key


def _digested(key: bytes) -> bytes:
    """Return a key as the digest takes it: padded if it is shorter than a generation.

    The padding changes no existing digest, because earlier releases refused such short keys.
    """
    return key if len(key) >= layout.GENERATION_BYTES else bytes(layout.GENERATION_BYTES) + key


def _with_prefix(scan: Iterable[tuple[bytes, _Row]], prefix: bytes) -> Iterator[tuple[bytes, _Row]]:
    return ((prefix + key[layout.PREFIX_BYTES :], row) for key, row in scan)


class StateMachine(Protocol):
    """A program's own replicated state machine; see docs/library/state-machines.md.

    eraft hands every replica the same committed entries in the same order, and the state machine
    turns them into the same rows. That requires the following:

    - All state is in the rows. They become durable together with the applied index, so each entry
      is applied to them exactly once, whenever the node crashes.
    - Anything else is a cache. The host makes a state machine from its rows when the node starts,
      and a new one whenever a snapshot has replaced the rows.
    - Nothing depends on a clock, on randomness, on the process or on the order of a set: times and
      random numbers are part of the payload.
    - The effect of a payload on the rows never changes once it is in a log: it is applied again
      after restarts, and by nodes with older or newer code.
    - `apply` does not fail, whatever a payload holds: an error is a reply.
    """

    def apply(
        self, rows: ReplicaRows, index: int, term: int, payload: bytes, replies: list[Any] | None
    ) -> None:
        """Apply one committed entry.

        Args:
            rows: The replica's rows; the only place to write to.
            index: Log index of the entry, greater than that of every earlier entry.
            term: Term of the entry.
            payload: The proposed command, byte for byte.
            replies: The list to which the state machine appends its one reply, or None on a
                replica where nobody waits for it.
        """
