"""The parser of the commands in an append-only file, or in Redis's replication stream.

The data may end anywhere, and may grow later. So `CommandStream` yields only whole commands and
whole transactions, and remembers where to go on.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from eraft import limits
from eraft._impl import apply
from eraft.errors import InvariantViolation, ProtocolError

_WINDOW_BYTES: Final = 1 * limits.MIB
_LINE_BYTES: Final = 1 * limits.KIB
"""The greatest length of a header, or of an annotation such as `#TS:1700000000`."""
_NUMBER: Final = re.compile(rb"(0|[1-9][0-9]{0,18})\r\n")
_BEGUN_NUMBER: Final = re.compile(rb"(0|[1-9][0-9]{0,18})?\r?")
_KEPT_BYTES: Final = limits.LARGEST_VALUE_BYTES + 1
"""A longer argument is cut off at this length, which still shows that it is too large."""

ReadAt = Callable[[int, int], bytes]
"""Returns so many bytes from an offset on, or all that there are."""


class Write(NamedTuple):
    """A command of the stream."""

    args: list[bytes]
    end: int
    """The offset at which the command ends."""


class _Incomplete(Exception):
    """The stream ends within a command."""


class CommandStream:
    """Reads up to the last whole command or transaction, and later on from there."""

    def __init__(self, read_at: ReadAt, offset: int) -> None:
        self.offset = offset
        """The end of what was yielded. No transaction is open there."""
        self._read_at = read_at
        self._buffer = b""
        self._buffered_at = 0

    def read(self, end: int) -> Iterator[Write]:
        """Yield the commands before an offset; ProtocolError at a byte that is wrong."""
        kept: list[Write] | None = None  # of an open transaction
        before = self.offset
        for write in self._commands(self.offset, end):
            name = write.args[0].upper() if write.args else b""
            if name == b"EXEC":
                # `before` is the offset of this EXEC, which itself is not yielded.
                is_kept = before - self.offset <= _WINDOW_BYTES
                transaction = (kept or []) if is_kept else self._commands(self.offset, before)
                yield from (it for it in transaction if it.args)
                kept = None
                self.offset = write.end
            elif kept is not None or name == b"MULTI":
                kept = kept or []
                if write.end - self.offset <= _WINDOW_BYTES:  # a larger one is read twice
                    kept.append(write)
            else:
                if name:
                    yield write
                self.offset = write.end
            before = write.end

    def _commands(self, start: int, end: int) -> Iterator[Write]:
        """Yield all commands. An annotation is one without arguments."""
        while start < end:
            window = self._read_at(start, min(_WINDOW_BYTES, end - start))
            at = 0
            while at < len(window):
                try:
                    args, at = apply.read_command(window, at)
                except InvariantViolation:
                    # The window has no whole command here. An annotation is skipped. Anything else
                    # is tried again at the start of the next window.
                    if window[at] != ord("#") or not (line_end := window.find(b"\n", at) + 1):
                        break
                    args = []
                    at = line_end
                yield Write(args, start + at)
            start += at
            if not at:
                try:
                    write = self._read_large(start, end)
                except _Incomplete:
                    return
                yield write
                start = write.end

    def _read_large(self, at: int, end: int) -> Write:
        """Read a command that no window has whole, or find out what is wrong with it."""
        if self._read_at(at, 1) == b"#" and end - at < _LINE_BYTES:
            raise _Incomplete
        count, first = self._number(b"*", at, end)
        if not count:
            raise ProtocolError(f"byte {at}: a command has no name")
        args = []
        at = first
        for _ in range(count):
            size_bytes, start = self._number(b"$", at, end)
            at = start + size_bytes + 2
            if at > end:
                raise _Incomplete
            if self._read_small(at - 2, 2, end) != b"\r\n":
                raise ProtocolError(f"byte {at - 2}: an argument does not end where it should")
            args.append(self._read_small(start, min(size_bytes, _KEPT_BYTES), end))
        return Write(args, at)

    def _read_small(self, at: int, size_bytes: int, end: int) -> bytes:
        """Read through a buffer, as a command may have many thousand arguments."""
        if size_bytes > _WINDOW_BYTES:
            return self._read_at(at, size_bytes)
        if not self._buffered_at <= at <= self._buffered_at + len(self._buffer) - size_bytes:
            self._buffer = self._read_at(at, min(_WINDOW_BYTES, end - at))
            self._buffered_at = at
        return self._buffer[at - self._buffered_at : at - self._buffered_at + size_bytes]

    def _number(self, kind: bytes, at: int, end: int) -> tuple[int, int]:
        """Return the number in a header, and where that ends."""
        line = self._read_small(at, min(_LINE_BYTES, end - at), end)
        if line[:1] == kind and (found := _NUMBER.match(line, 1)):
            return int(found[1]), at + found.end()
        if line[:1] in (b"", kind) and _BEGUN_NUMBER.fullmatch(line[1:]):
            raise _Incomplete
        raise ProtocolError(f"byte {at}: expected a command, but found {line[:20]!r}")
