"""The reader of the lengths and strings in an RDB file of any size.

It extends the reader of DUMP payloads, and keeps only a window of the file in memory. `records.py`
and `values.py` read through it.

The base class has the window as `_data`, and the position in it as `pos`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import BinaryIO, Final

from eraft import limits
from eraft.errors import ProtocolError
from eraft.shardkv.rdb import dump_format
from eraft.tools.importer.left_behind import PRODUCER_IDS, TOO_LARGE, Reason

_HEAD_BYTES: Final = 19
"""The longest head of a string: its encoding, and two lengths."""


class FileReader(dump_format.Reader):
    """A reader of the bytes `span` of a file. It skips strings above `value_bytes`."""

    def __init__(self, file: BinaryIO, span: range, value_bytes: int) -> None:
        super().__init__(b"", lambda _size_bytes: None)
        self.unsupported: Reason | None = None
        """Why eraft cannot hold the current value. It is still read, to find the next record."""
        self.notes: set[str] = set()
        """Remarks about data that is not imported, other than whole keys."""
        self.fields: dict[bytes, bytes] = {}
        """The fields that describe the file, as far as it is read."""
        self.on_progress: Callable[[int], None] = lambda _size_bytes: None
        self._file = file
        self._start = span.start
        self._end = span.stop
        """The offsets of the window's first byte, and of the end of the data."""
        self._value_bytes = value_bytes

    @property
    def offset(self) -> int:
        """The position in the file."""
        return self._start + self.pos

    @property
    def left_bytes(self) -> int:
        """The size of the unread data."""
        return self._end - self.offset

    def take(self, size_bytes: int) -> bytes:
        self._fill(size_bytes)
        return super().take(size_bytes)

    def on_producer_id(self) -> None:
        """Note that a stream has ids of XADD IDMP, which eraft drops."""
        self.notes.add(PRODUCER_IDS)

    def check_fields(self, count: int) -> None:
        """Read on: the destination knows the limits of streams."""

    def length(self) -> int:
        self._fill(_HEAD_BYTES)
        return super().length()

    def string(self, max_bytes: int = 0) -> bytes:
        """Return a string; one that is too large is returned as empty, and sets `unsupported`."""
        self._fill(_HEAD_BYTES)
        # The form tells where the stored string begins and ends, and its size once it is decoded.
        form = dump_format.form_at(self._data, self.pos)
        if self._start + form.end > self._end:
            raise ProtocolError("a string is truncated")
        if max(form.size_bytes, form.end - form.start) > (max_bytes or self._value_bytes):
            self.pos = form.end
            self.unsupported = TOO_LARGE
            return b""
        if form.end > len(self._data):
            self._fill(form.end - self.pos)
            form = dump_format.string_at(self._data, self.pos)
        self.pos = form.end
        return form.read(self._data)

    def block(self, read: Callable[[bytes], Iterator[bytes]]) -> Iterator[bytes]:
        """Yield the items that `read` finds in a packed string, such as a listpack."""
        block = self.string(limits.RDB_BLOCK_BYTES)
        if block or not self.unsupported:
            yield from read(block)

    def _fill(self, size_bytes: int) -> None:
        """Move the window so that it has so many bytes, or all that are left."""
        if self.pos + size_bytes > len(self._data):
            self.on_progress(self.pos)
            self._start = self.offset
            self.pos = 0
            self._file.seek(self._start)
            wanted_bytes = max(size_bytes, limits.RDB_WINDOW_BYTES)
            self._data = self._file.read(min(wanted_bytes, self.left_bytes))
