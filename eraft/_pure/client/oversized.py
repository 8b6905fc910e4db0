"""Commands beyond a limit of the parser, which both twins discard as they arrive.

A parser makes an `Oversized` once a command announces too many arguments, or too large ones. It
then passes the following input to `discard`, which keeps only the command's name. So the client
gets an error and keeps its connection, and the node needs no memory for the command.
"""

import re
from enum import IntEnum
from typing import Final

from eraft import limits

_LENGTH: Final = re.compile(rb"\$(0|[1-9]\d{0,8})\r\n")
_LENGTH_BYTES: Final = 12
_NAME_BYTES: Final = 32


class Limit(IntEnum):
    """The limit that a command exceeds first."""

    VALUE = 1
    COMMAND = 2
    ARGS = 3


class Oversized:
    """A command of which `missing` arguments are still to come; `name` is None before the first."""

    def __init__(self, limit: Limit, missing: int, name: bytes | None) -> None:
        self.limit = limit
        self.name = name if name is None or len(name) <= _NAME_BYTES else b""
        self.is_malformed = False
        self._missing = missing
        self._left_bytes = 0
        """The rest of the present argument, with the end of its line."""

    @property
    def is_complete(self) -> bool:
        """Whether all of it has arrived."""
        return not (self._missing or self._left_bytes)

    def discard(self, data: bytes | bytearray, pos: int) -> int:
        """Pass over its bytes from `pos` on; return where to continue."""
        while pos < len(data) and not self.is_complete:
            if self._left_bytes:
                size_bytes = min(self._left_bytes, len(data) - pos)
                self._left_bytes -= size_bytes
                pos += size_bytes
                continue
            found = _LENGTH.match(data, pos)
            if found is None or int(found[1]) > limits.DISCARDED_VALUE_BYTES:
                # The line with the length may be merely incomplete, unless it has ended or is too
                # long.
                line = data[pos : pos + _LENGTH_BYTES]
                self.is_malformed = b"\n" in line or len(line) == _LENGTH_BYTES
                break
            start = found.end()
            size_bytes = int(found[1])
            if self.name is None:
                # The first argument is kept for the error reply. A long one becomes an empty name.
                name_end = start + size_bytes if size_bytes <= _NAME_BYTES else start
                if name_end > len(data):
                    break
                self.name = bytes(data[start:name_end])
            pos = start
            self._left_bytes = size_bytes + 2
            self._missing -= 1
        return pos
