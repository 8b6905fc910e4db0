"""One run of a method: its time, its buffered changes, and what it has read.

`ObjectMachine` makes a transaction for each call, and stores its changes only if the method
returns. Methods of other objects that the method calls share its transaction.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple, TypeVar

from eraft.errors import StorageError
from eraft.objects import encoding, layout
from eraft.objects.state import Item, State
from eraft.storage.hosted_rows import ReplicaRows
from eraft.storage.replica_rows import MergedScan

T = TypeVar("T")


class Wait(BaseException):
    """Ends a method that cannot go on yet. A method's `except Exception` must not catch it."""

    def __init__(self, until: float | None, timeout_s: float | None) -> None:
        self.until = until
        self.timeout_s = timeout_s
        self.guard_index: int | None = None


class Changes(NamedTuple):
    """The effect of a method that has returned."""

    rows: dict[bytes, bytes | None]
    objects: list[bytes]
    """The row prefix of each changed object. A waiting call that has scanned an object watches it.
    """
    cleared: list[bytes]
    """The row prefixes of the objects whose stored rows are all deleted before `rows` are stored.
    """


class Transaction:
    """The rows and the time, as one call sees them."""

    def __init__(self, rows: ReplicaRows, clock_ms: int) -> None:
        self._rows = rows
        self._clock_ms = clock_ms
        self._states: dict[bytes, State] = {}
        self._scans: list[MergedScan[bytes]] = []
        self._last_id = 0
        """The last id that `new_id` has returned in this call, 0 if there is none."""
        self._is_closed = False
        self._storage_error: StorageError | None = None
        self._originals: dict[Item, Any] | None = None
        """Within `read`: the values of the items that hold a copy for the read method."""
        self.is_read_only = True
        self.uses_time = False
        self.watched: set[bytes] = set()
        """The rows, and the prefixes of the objects, on which the call's outcome depends."""

    # For methods

    def state_of(self, object_id: bytes) -> State:
        """Return the state of an object."""
        state = self._states.get(object_id)
        if state is None:
            state = self._states[object_id] = State(self, object_id)
        return state

    @property
    def now(self) -> float:
        """The time of the call, in seconds since the epoch."""
        self.uses_time = True
        return self._clock_ms / 1000

    def new_id(self) -> int:
        """Return a number above all ids of this call, and of earlier calls that took effect."""
        self.check_writable()
        if not self._last_id and (stored := self.get(layout.LAST_ID)) is not None:
            self._last_id = encoding.decode(stored)
        self._last_id += 1
        return self._last_id

    def read(self, method: Callable[[], T]) -> T:
        """Run a read method that shares the buffer with another method, and must not change it."""
        # This is no `contextmanager`, because that assigns to the exception that passes through it.
        # A method's exception may be a frozen dataclass.
        outer = self.is_read_only, self._originals
        originals: dict[Item, Any] = {}
        self.is_read_only = True
        self._originals = originals
        try:
            return method()
        finally:
            for item, value in originals.items():
                item.value = value
            self.is_read_only, self._originals = outer

    # For states

    def protect(self, item: Item) -> None:
        if self._originals is not None and item not in self._originals:
            self._originals[item] = item.value
            item.value = encoding.copy(item.value)

    def get(self, row_key: bytes) -> bytes | None:
        try:
            return self._rows.get(row_key)
        except StorageError as error:
            self._storage_error = error
            raise

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        try:
            scan = self._rows.scan(start, end)
            self._scans.append(scan)
            yield from scan
        except StorageError as error:
            self._storage_error = error
            raise

    def watch(self, row_key: bytes) -> None:
        if self._is_closed:
            raise RuntimeError("`self.state` is valid only until its method returns")
        self.watched.add(row_key)

    def check_writable(self) -> None:
        if self.is_read_only:
            raise RuntimeError("only a method with @write may change the state")

    # For the machine

    def changes(self) -> Changes:
        """Return the changed rows. TypeError or ValueError if a value cannot be stored."""
        changes = Changes({}, [], [])
        for object_id, state in self._states.items():
            if rows := state._changes():
                changes.rows.update(rows)
                changes.objects.append(layout.ITEMS + object_id)
            if state._is_cleared:
                changes.cleared.append(layout.ITEMS + object_id)
        if self._last_id:
            changes.rows[layout.LAST_ID] = encoding.encode(self._last_id)
        return changes

    def __enter__(self) -> Transaction:
        return self

    def __exit__(self, *_: Any) -> None:
        """Release the scans. A failure of the disk is raised even if the method has caught it."""
        self._is_closed = True
        self._states.clear()
        for scan in self._scans:
            scan.close()
        if self._storage_error is not None:
            raise self._storage_error
