"""The spool: the archiver's queue of objects that wait for their upload to the store.

The first few objects wait in memory, and the others in temporary files. These files have no names,
so they vanish with the process. The next archiver fetches the lost entries from the nodes again.

An object is either a log object with the newest entries, or a piece of a snapshot (a *base*).
"""

from __future__ import annotations

import os
import pickle
import tempfile
import threading
from collections import deque
from typing import IO, Final, NamedTuple

from eraft import limits
from eraft.tools.archive.recording.recorder import Written

_FILE_BYTES: Final = 64 * limits.MIB
"""A temporary file takes no further object once it has this size."""
_MEMORY_BYTES: Final = 2 * limits.ARCHIVE_PIECE_BYTES
"""Once the waiting objects have this size, new ones go to the disk."""


class _Item(NamedTuple):
    written: Written
    """If the object is in a file, this has only its name: a header can be larger than the data."""
    size_bytes: int
    file: IO[bytes] | None = None
    start: int = 0
    end: int = 0
    """The range of `file` that has the pickled object. `file` is None for one in memory."""


class Spool:
    """A queue for one reader. `put` never fails and never waits: writers look at `is_full`."""

    def __init__(self, directory: str) -> None:
        # This raises OSError at once if the directory cannot be used.
        tempfile.TemporaryFile(dir=directory).close()
        self.size_bytes = 0
        self.disk_error = ""
        """Why a waiting object could not be written to the disk, and stays in memory; or ""."""
        self._directory = directory
        self._items: deque[_Item] = deque()
        self._file: IO[bytes] | None = None
        self._changed = threading.Condition()

    @property
    def is_full(self) -> bool:
        """Whether no more should be put in."""
        return bool(self.disk_error) or self.size_bytes >= limits.ARCHIVE_SPOOL_BYTES

    @property
    def is_behind(self) -> bool:
        """Whether so much waits that the pieces of a base would delay the log objects."""
        return self.size_bytes >= _MEMORY_BYTES or len(self._items) > limits.ARCHIVE_READS_AHEAD

    def put(self, written: Written) -> None:
        """Add an object."""
        with self._changed:
            item = _Item(written, len(written.data))
            if self.size_bytes >= _MEMORY_BYTES:
                try:
                    item = self._on_disk(written)
                except OSError as error:
                    self.disk_error = f"{self._directory}: {error.strerror}"
            self._items.append(item)
            self.size_bytes += item.size_bytes
            self._changed.notify_all()

    def _on_disk(self, written: Written) -> _Item:
        file = self._file
        if file is None or file.closed or file.tell() >= _FILE_BYTES:
            file = self._file = tempfile.TemporaryFile(dir=self._directory, buffering=0)  # noqa: SIM115
        start = file.tell()
        rest = memoryview(pickle.dumps(written))
        while rest:
            rest = rest[file.write(rest) :]
        return _Item(Written(written.name, b""), len(written.data), file, start, file.tell())

    def first(self) -> Written:
        """Wait for the oldest object, and return it."""
        with self._changed:
            self._changed.wait_for(lambda: self._items)
            written, _, file, start, end = self._items[0]
        if file is not None:
            written = pickle.loads(os.pread(file.fileno(), end - start, start))
        return written

    def pop(self) -> None:
        """Remove the oldest object, and close its file if no other one is in that."""
        with self._changed:
            _, size_bytes, file, *_ = self._items.popleft()
            self.size_bytes -= size_bytes
            if file and file is not next((it.file for it in self._items if it.file), None):
                file.close()
            if not self._items:
                self.disk_error = ""
            self._changed.notify_all()

    def wait_until_empty(self, timeout_s: float) -> bool:
        """Return whether all objects have left in time."""
        with self._changed:
            return self._changed.wait_for(lambda: not self._items, timeout_s)
