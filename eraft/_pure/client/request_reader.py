"""Reading the arguments of one command from a connection's bytes, within its limits.

Commands are read as Redis 7.0 reads them (RESP arrays and inline commands), with the same error
texts for malformed ones. In Redis, whether a line is too long may depend on how its bytes arrive;
here, the limit applies to the line itself.
"""

import re
from typing import Any, Final, TypeAlias

from eraft import limits
from eraft._pure.client import inline_commands, multi
from eraft._pure.client.oversized import Limit, Oversized
from eraft._pure.wire.reply import ReplyError

# Why parsing stopped.
NEED_DATA: Final = 0
COMMAND: Final = 1
READS_FIRST: Final = 2
BATCH_FULL: Final = 3
BROKEN: Final = 4

# Kinds of items; COMMAND is also one.
WRITES: Final = 5
READS: Final = 6
ERROR: Final = 7
MOVED: Final = 8
ANSWERED: Final = 9
MIXED: Final = 10
OVERSIZED: Final = 11

Item: TypeAlias = tuple[int, Any, Any]

_LINE_LIMIT_MIN_BYTES = 64
_LENGTH = re.compile(rb"\$(0|[1-9]\d{0,9})\r\n")
_COUNT = re.compile(rb"\*(0|-?[1-9]\d{0,18})")
_BULK = re.compile(rb"\$(0|[1-9]\d{0,18})")
_INT64_MIN = -(2**63)
_ASTERISK = ord("*")
_TLS = 0x16
"""The first byte of a TLS connection, and of no command that anybody types."""
_DOLLAR = ord("$")


class RequestReader:
    """The base of `resp.Parser`: it splits the input into commands, and interprets none."""

    def __init__(
        self,
        value_limit_bytes: int,
        command_limit_bytes: int,
        args_limit: int,
        inline_limit_bytes: int,
    ) -> None:
        if inline_limit_bytes < _LINE_LIMIT_MIN_BYTES:
            raise ValueError(f"a line of {inline_limit_bytes} bytes holds no command")
        self.stopped = NEED_DATA
        """Why the last call ended: NEED_DATA, COMMAND (the last item; continue with `parse`),
        READS_FIRST (the next command has to wait until reads are answered), BATCH_FULL (the next
        command is for a write batch that is full), BROKEN (the last item is an error; no more
        items follow)."""
        self.discards = False
        """Whether a command beyond the limits is discarded. Otherwise it counts as malformed."""
        self.last_fast_command = b""
        """The name of the last command if it took the fast path, otherwise empty."""
        self.limit(value_limit_bytes, command_limit_bytes, args_limit)
        self._inline_limit_bytes = inline_limit_bytes
        self._items: list[Item] = []
        self._reset()

    def _reset(self) -> None:
        """Forget the current command: the next one follows."""
        self._args: list[bytes] = []
        self._is_inline = False
        # The number of arguments that are still to come.
        self._missing = 0
        # The announced size of the next argument, or -1 until its line has been read.
        self._bulk = -1
        self._taken_bytes = 0
        self._oversized: Oversized | None = None

    def limit(self, value_limit_bytes: int, command_limit_bytes: int, args_limit: int) -> None:
        """Set other limits, from the next command on."""
        self._limits = multi.Limits(value_limit_bytes, command_limit_bytes, args_limit)

    def _begin(self, data: bytes | bytearray, pos: int) -> int:
        """Read the first line of a command; return its end, -1 if incomplete or malformed."""
        if data[pos] != _ASTERISK:
            if data[pos] == _TLS:
                return self._fail(b"this port speaks no TLS")
            return self._inline(data, pos)
        end = self._line_end(data, pos, b"\r", b"too big mbulk count string")
        if end < 0 or end + 1 == len(data):
            return -1
        match = _COUNT.fullmatch(data, pos, end)
        # A malformed count becomes a number out of range, which fails below.
        count = int(match[1]) if match else _INT64_MIN - 1
        if self.discards and self._limits.args < count <= limits.DISCARDED_ARGS:
            self._oversized = Oversized(Limit.ARGS, count, None)
        elif not _INT64_MIN <= count <= self._limits.args:
            return self._fail(b"invalid multibulk length")
        elif count > 0:
            self._missing = count
            self._taken_bytes = end + 2 - pos
        return end + 2

    def _inline(self, data: bytes | bytearray, pos: int) -> int:
        end = self._line_end(data, pos, b"\n", b"too big inline request")
        if end < 0:
            return -1
        line = bytes(data[pos:end])
        args = inline_commands.split(line.removesuffix(b"\r"))
        if args is None:
            return self._fail(b"unbalanced quotes in request")
        if inline_commands.is_http(args):
            return self._fail(b"this port speaks no HTTP", inline_commands.HTTP_REFUSAL)
        if args:
            self._args = args
            self._is_inline = True
            self._taken_bytes = end + 1 - pos
        return end + 1

    def _arguments(self, data: bytes | bytearray, pos: int) -> int:
        """Take arguments while they are complete; return where to continue."""
        start = pos
        args = self._args
        size = self._bulk
        while self._missing:
            if size < 0:
                match = _LENGTH.match(data, pos)
                if match:
                    size = int(match[1])
                    end = match.end()
                else:
                    size, end = self._odd_length(data, pos)
                if size < 0:
                    break
                if size > self._limits.value_bytes:
                    self._exceed(Limit.VALUE, size, b"invalid bulk length")
                    return pos
                if self._taken_bytes + end - start + size + 2 > self._limits.command_bytes:
                    text = b"command too large (limit %d bytes)" % self._limits.command_bytes
                    self._exceed(Limit.COMMAND, size, text)
                    return pos
                pos = end
            end = pos + size
            if end + 2 > len(data):
                break
            args.append(bytes(data[pos:end]))
            size = -1
            self._missing -= 1
            pos = end + 2
        self._bulk = size
        self._taken_bytes += pos - start
        return pos

    def _exceed(self, limit: Limit, size: int, what: bytes) -> None:
        """Handle an argument that exceeds a limit: discard its command, or else fail."""
        if not self.discards or size > limits.DISCARDED_VALUE_BYTES:
            self._fail(what)
            return
        oversized = Oversized(limit, self._missing, self._args[0] if self._args else None)
        self._reset()
        self._oversized = oversized

    def _discard(self, oversized: Oversized, data: bytes | bytearray, pos: int) -> int:
        """Skip the bytes of an oversized command. At its end, add an OVERSIZED item."""
        pos = oversized.discard(data, pos)
        if oversized.is_malformed:
            self._fail(b"invalid bulk length")
        elif oversized.is_complete:
            self._items.append((OVERSIZED, oversized.name, oversized.limit))
            self.last_fast_command = b""
            self.stopped = COMMAND
            self._oversized = None
        return pos

    def _odd_length(self, data: bytes | bytearray, pos: int) -> tuple[int, int]:
        """Read an argument's length line that is incomplete, malformed or unusual.

        Return the length and where the line ends; -1 for both if incomplete or malformed.
        """
        end = self._line_end(data, pos, b"\r", b"too big bulk count string")
        if end >= 0 and end + 1 < len(data):
            if data[pos] != _DOLLAR:
                self._fail(b"expected '$', got '%c'" % data[pos])
            elif match := _BULK.fullmatch(data, pos, end):
                return int(match[1]), end + 2
            else:
                self._fail(b"invalid bulk length")
        return -1, -1

    def _line_end(self, data: bytes | bytearray, pos: int, mark: bytes, too_big: bytes) -> int:
        """Return where the line's end mark is, -1 if it is not there (yet)."""
        limit = pos + self._inline_limit_bytes + 1
        end = data.find(mark, pos, limit)
        if end >= 0 and data.find(b"\0", pos, end) < 0:
            return end
        # Redis searches a C string for the mark, so it never finds one after a NUL.
        if len(data) >= limit:
            self._fail(too_big)
        return -1

    def _fail(self, what: bytes, told: bytes | int = 0) -> int:
        """Report a protocol error, and return -1. Unless `told` is 0, the client gets that."""
        self._items.append((ERROR, ReplyError(b"ERR Protocol error: " + what), told))
        self.stopped = BROKEN
        return -1
