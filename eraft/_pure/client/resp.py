"""The client protocol: the parser of commands, with the fast path.

Commands are read as Redis 7.0 reads them (RESP arrays and inline commands), with
the same error texts for malformed ones. In Redis, whether a line is too long may
depend on how its bytes arrive; here, the limit applies to the line itself.
`fast_commands` tells which commands take the fast path, replies are encoded by `reply`, and
fast-path writes batched by `write_batch`.
"""

import re
import struct
from typing import Any, Final, TypeAlias
from zlib import crc32

from eraft import limits
from eraft._pure.client import inline_commands, multi
from eraft._pure.client.fast_commands import Call, CommandTable
from eraft._pure.client.pending_replies import Calls
from eraft._pure.client.write_batch import WriteBatch
from eraft._pure.wire.hashing import bucket_of
from eraft._pure.wire.reply import NO_ARRAY, OK, Reply, ReplyError, Simple, Verbatim, encode
from eraft.fast_syntax import FastSyntax, ReplyShape
from eraft.types import BUCKETS

__all__ = [
    "ANSWERED",
    "BATCH_FULL",
    "BROKEN",
    "COMMAND",
    "ERROR",
    "MOVED",
    "NEED_DATA",
    "NO_ARRAY",
    "OK",
    "READS",
    "READS_FIRST",
    "WRITES",
    "CommandTable",
    "Parser",
    "Reply",
    "ReplyError",
    "Simple",
    "Verbatim",
    "WriteBatch",
    "encode",
]


# Why parsing stopped.
NEED_DATA: Final = 0
COMMAND: Final = 1
READS_FIRST: Final = 2
BATCH_FULL: Final = 3
BROKEN: Final = 4

QUEUE: Final = -1
"""In place of the number of a write batch: the transaction of this connection."""

# Kinds of items; COMMAND is also one.
WRITES: Final = 5
READS: Final = 6
ERROR: Final = 7
MOVED: Final = 8
ANSWERED: Final = 9

Item: TypeAlias = tuple[int, Any, Any]

_ROW_KEY = struct.Struct(">HI")
_LINE_LIMIT_MIN_BYTES = 64

_HEAD = re.compile(rb"(\*[1-9]\r\n\$\d\d?\r\n[A-Za-z0-9_.]+\r\n)\$(0|[1-9]\d{0,9})\r\n")
_NEXT = re.compile(rb"\r\n\$(0|[1-9]\d{0,9})\r\n")
_LENGTH = re.compile(rb"\$(0|[1-9]\d{0,9})\r\n")
_COUNT = re.compile(rb"\*(0|-?[1-9]\d{0,18})")
_BULK = re.compile(rb"\$(0|[1-9]\d{0,18})")
_INT64_MIN = -(2**63)
_ASTERISK = ord("*")
_TLS = 0x16
"""The first byte of a TLS connection, and of no command that anybody types."""
_DOLLAR = ord("$")


class Parser:
    """The parser of one connection's commands, with the fast path.

    A fast-path command whose bucket has a write batch in `admit` is not handed out as a
    command: a write is appended to the write batch, and a read becomes just its row key.

    Args:
        admit: one byte for each bucket: 0, or k for `batches[k]`. The caller may
            change `admit` and `batches` between calls.
        value_limit_bytes: the largest argument.
        command_limit_bytes: the largest command, as it is sent.
        args_limit: the most arguments, with the name.
        inline_limit_bytes: the longest line, at least 64.
    """

    def __init__(
        self,
        table: CommandTable,
        admit: bytearray,
        batches: list[WriteBatch | None],
        value_limit_bytes: int,
        command_limit_bytes: int,
        args_limit: int,
        inline_limit_bytes: int,
    ) -> None:
        if len(admit) != BUCKETS:
            raise ValueError(f"admit has {len(admit)} bytes, not one for each of {BUCKETS} buckets")
        if inline_limit_bytes < _LINE_LIMIT_MIN_BYTES:
            raise ValueError(f"a line of {inline_limit_bytes} bytes holds no command")
        self.fast = True
        """Whether fast-path commands are admitted; if not, every command is handed out."""
        self.stopped = NEED_DATA
        """Why the last call ended: NEED_DATA, COMMAND (the last item; continue with `parse`),
        READS_FIRST (a fast-path write is next, but reads are unanswered), BATCH_FULL (a fast-path
        write is next, but its write batch is full), BROKEN (the last item is an error; no more
        items follow)."""
        self.table = table
        """The fast-path commands that are admitted; may be replaced between calls."""
        self.redirects: dict[int, bytes] = {}
        """By bucket: the encoded reply to fast-path commands that another node serves."""
        self.calls: dict[bytes, Calls] = {}
        """How often each fast-path command was met, by name; several parsers may share it."""
        self.admits_multi = False
        """Whether transactions and commands with a token are admitted, as far as the table allows:
        the cluster has them, and the client watches no keys."""
        self.queue: WriteBatch | None = None
        """The connection's transaction, which takes fast-path commands instead of `batches`."""
        self.queue_bucket = -1
        """The bucket of the commands that it has taken."""
        self.reserved_bytes = 0
        """How large the replies to the admitted writes can become. From
        limits.RESERVED_REPLY_BYTES on, writes that return a value are handed out. The caller
        resets it when all are answered."""
        self.last_fast_command = b""
        """The name of the last command if it took the fast path, otherwise empty."""
        self._admit = admit
        self._batches = batches
        self.limit(value_limit_bytes, command_limit_bytes, args_limit)
        self._inline_limit_bytes = inline_limit_bytes
        self._pending = bytearray()
        self._reads_first = False
        self._items: list[Item] = []
        self._reset()

    def _reset(self) -> None:
        """Forget the current command: the next one follows."""
        self._args: list[bytes] = []
        self._is_inline = False
        self._missing = 0
        self._bulk = -1
        self._taken_bytes = 0

    def limit(self, value_limit_bytes: int, command_limit_bytes: int, args_limit: int) -> None:
        """Set other limits, from the next command on."""
        self._limits = multi.Limits(value_limit_bytes, command_limit_bytes, args_limit)

    @property
    def buffered_bytes(self) -> int:
        """Bytes of commands that are incomplete or not yet parsed."""
        return self._taken_bytes + len(self._pending)

    def feed(self, data: bytes | bytearray | memoryview) -> None:
        """Take bytes for a later `parse`."""
        if self.stopped != BROKEN:
            self._pending += data

    def feed_and_parse(
        self, data: bytes | bytearray | memoryview, reads_pending: bool
    ) -> list[Item]:
        """Take bytes and parse; complete commands are not copied first. See `parse`."""
        if self._pending or self.stopped == BROKEN:
            self.feed(data)
            return self.parse(reads_pending)
        if not isinstance(data, bytes):
            data = bytes(data)
        pos = self._parse(data, reads_pending)
        if pos < len(data) and self.stopped != BROKEN:
            self._pending += memoryview(data)[pos:]
        return self._take_items()

    def parse(self, reads_pending: bool) -> list[Item]:
        """Parse until the data ends or the caller has to act first (see `stopped`).

        Items, in the order of the commands:
            (WRITES, k, names): fast-path writes with these names were appended to `batches[k]`.
            (WRITES, QUEUE, names): fast-path commands were appended to `queue`.
            (READS, k | shape << 8, row_keys): fast-path reads of these rows, in the group of
                `batches[k]`, with that `ReplyShape`. VALUES and COUNT have one reply for all.
            (ANSWERED, replies, 0): the encoded replies to MULTI and the commands behind it. A write
                with the name EXEC follows.
            (MOVED, replies, 0): the encoded replies to fast-path commands that other nodes serve.
            (COMMAND, args, 0): any other command, as sent; always the last item.
            (ERROR, ReplyError, told): malformed input; always the last item. The
                connection has to end. Unless `told` is 0, it is what to send instead of the error.

        Args:
            reads_pending: whether reads of this connection are unanswered, so that
                fast-path writes have to wait (READS_FIRST).
        """
        if self.stopped == BROKEN:
            return []
        pos = self._parse(self._pending, reads_pending)
        if pos == len(self._pending) or self.stopped == BROKEN:
            self._pending = bytearray()
        else:
            del self._pending[:pos]
        return self._take_items()

    def _take_items(self) -> list[Item]:
        items, self._items = self._items, []
        return items

    def _parse(self, data: bytes | bytearray, reads_pending: bool) -> int:
        """Fill `_items`; return how many bytes of `data` are consumed."""
        self._reads_first = reads_pending
        self.stopped = NEED_DATA
        pos = 0
        while True:
            if not self._args and not self._missing:
                if self.fast:
                    pos = self._fast_run(data, pos)
                if self.stopped or pos == len(data):
                    break
                begun = self._begin(data, pos)
                if begun < 0:
                    break
                pos = begun
            if self._missing:
                pos = self._arguments(data, pos)
                if self._missing:
                    break
            if self._args:
                end = self._read_multi(data, pos) if self.admits_multi else None
                if end is not None:
                    pos = end
                elif self.stopped or not self._emit():
                    break
        if self.stopped == BROKEN:
            self._reset()
        return pos

    def _fast_run(self, data: bytes | bytearray, pos: int) -> int:
        """Admit fast-path commands while they are complete and canonical; return where they end.

        Stop at any other command, or one beyond the limits: the general path handles it.
        """
        heads = self.table.heads
        limit_bytes = min(self._limits.value_bytes, self._limits.command_bytes)
        match_head, match_next = _HEAD.match, _NEXT.match
        while match := match_head(data, pos):
            head, size = match.groups()
            command = heads.get(head) or heads.get(head := head.upper())
            if command is None or int(size) > limits.KEY_SIZE_BYTES:
                break
            if len(command.kinds) >= self._limits.args:
                break
            start = match.end()
            end = start + int(size)
            key = bytes(data[start:end])
            for _ in command.kinds[1:]:
                match = match_next(data, end)
                if match is None:
                    return pos
                end = match.end() + int(match[1])
            stop = end + 2
            if data[end:stop] != b"\r\n" or stop - pos > limit_bytes:
                break
            call = Call(command, [key], command.form, command.copies, False)
            if not self._admit_call(call, head + data[start - len(size) - 3 : stop]):
                break
            pos = stop
        return pos

    def _admit_call(self, call: Call, encoded: bytes) -> bool:
        """Admit a canonical fast-path command; False if it has to wait or be handed out."""
        keys = call.keys
        bucket = bucket_of(keys[0])
        if any(bucket_of(key) != bucket for key in keys[1:]):
            return False
        if not self.table.allows(call):
            return False
        k = self._admit[bucket]
        if self.queue is not None:
            return k > 0 and self._enqueue(self.queue, bucket, encoded, call)
        if k == 0:
            return self._redirect(call.command.name, bucket)
        batch = self._batches[k] if k < len(self._batches) else None
        if batch is None:
            return False
        row_keys = self._row_keys(batch, bucket, call)
        if call.shape:
            self._read(k | call.shape << 8, row_keys)
        elif not self._write(k, batch, encoded, row_keys, call):
            return False
        elif len(encoded) > limits.CACHED_ROW_BYTES and batch.large_rows is not None:
            batch.large_rows.update(row_keys)
        self.last_fast_command = call.command.name
        calls = self.calls.setdefault(self.last_fast_command, Calls())
        calls.admitted += 1
        calls.extended += call.extended
        return True

    def _read_multi(self, data: bytes | bytearray, pos: int) -> int | None:
        """Admit what begins with the command in `_args`, and return where it ends.

        Return None if it has to wait or be handed out.
        """
        found = None
        if self.fast and self.queue is None and not self._is_inline:
            found = multi.read(self.table, self._args, data, pos, self._limits)
        k = self._admit[found.bucket] if found else 0
        batch = self._batches[k] if k < len(self._batches) else None
        if found is None or batch is None:
            return None
        encoded = encode([found.args], 0, 1, 2)
        call = Call(FastSyntax(found.names[-1], b"k"), found.copied, 0, bool(found.copied), False)
        if found.replies:
            self._items.append((ANSWERED, found.replies, 0))
        if not self._write(k, batch, encoded, self._row_keys(batch, found.bucket, call), call):
            if found.replies:
                self._items.pop()
            return None
        for name in found.names:
            self.calls.setdefault(name, Calls()).admitted += 1
        self.last_fast_command = found.names[-1]
        self._reset()
        return found.end

    @staticmethod
    def _row_keys(batch: WriteBatch, bucket: int, call: Call) -> list[bytes]:
        prefix = batch.prefix
        return [b"".join((prefix, _ROW_KEY.pack(bucket, crc32(it)), it)) for it in call.keys]

    def _enqueue(self, queue: WriteBatch, bucket: int, encoded: bytes, call: Call) -> bool:
        """Append a fast-path command to the transaction; False if it has to be handed out."""
        if (
            call.copies
            or self.queue_bucket not in (-1, bucket)
            or queue.count >= limits.TRANSACTION_COMMANDS
            or queue.full
            or not self._write(QUEUE, queue, encoded, [], call)
        ):
            return False
        self.queue_bucket = bucket
        return True

    def _write(
        self, k: int, batch: WriteBatch, encoded: bytes, row_keys: list[bytes], call: Call
    ) -> bool:
        """Append a fast-path write to its write batch, unless it is much work or has to wait."""
        if len(encoded) > limits.CHEAP_WRITE_BYTES:
            return False
        large_rows = batch.large_rows
        if call.copies and (large_rows is None or not large_rows.isdisjoint(row_keys)):
            return False
        returns = call.copies and call.command.returns
        if returns and self.reserved_bytes >= limits.RESERVED_REPLY_BYTES:
            return False
        if self._reads_first:
            self.stopped = READS_FIRST
            return False
        if batch.full:
            self.stopped = BATCH_FULL
            return False
        batch.append(encoded)
        if returns:
            self.reserved_bytes += limits.CACHED_ROW_BYTES
            batch.charge(limits.CACHED_ROW_BYTES // limits.COPIES_PER_BYTE)
        elif call.copies:  # it may append to a value, which each of the later replies may have
            replies = limits.RESERVED_REPLY_BYTES // limits.CACHED_ROW_BYTES
            self.reserved_bytes += len(encoded) * replies
        items = self._items
        if not items or items[-1][:2] != (WRITES, k):
            items.append((WRITES, k, []))
        items[-1][2].append(call.command.name)
        return True

    def _read(self, subject: int, row_keys: list[bytes]) -> None:
        """Add the row keys of a fast-path read to the items."""
        self._reads_first = True
        items = self._items
        several = subject >> 8 in (ReplyShape.VALUES, ReplyShape.COUNT)
        if items and items[-1][:2] == (READS, subject) and not several:
            items[-1][2].extend(row_keys)
        else:
            items.append((READS, subject, row_keys))

    def _redirect(self, name: bytes, bucket: int) -> bool:
        """Answer a fast-path command that another node serves, if it is known which one."""
        reply = self.redirects.get(bucket)
        if reply is None:
            return False
        items = self._items
        if not items or items[-1][0] != MOVED:
            items.append((MOVED, [], 0))
        items[-1][1].append(reply)
        self.calls.setdefault(name, Calls()).redirected += 1
        self.last_fast_command = name
        return True

    def _emit(self) -> bool:
        """Admit the command in `_args` or make it an item; return whether to continue."""
        args = self._args
        call = self.table.find(args) if self.fast else None
        admitted = False
        if call is not None:
            bulks = [b"$%d\r\n%b\r\n" % (len(arg), arg) for arg in (call.command.name, *args[1:])]
            admitted = self._admit_call(call, b"*%d\r\n%b" % (len(args), b"".join(bulks)))
            if self.stopped:
                return False
        if not admitted:
            self._items.append((COMMAND, args, 0))
            self.last_fast_command = b""
            self.stopped = COMMAND
        self._reset()
        return admitted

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
        count = int(match[1]) if match else _INT64_MIN - 1
        if not _INT64_MIN <= count <= self._limits.args:
            return self._fail(b"invalid multibulk length")
        if count > 0:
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
            self._args, self._is_inline = args, True
            self._taken_bytes = end + 1 - pos
        return end + 1

    def _arguments(self, data: bytes | bytearray, pos: int) -> int:
        """Take arguments while they are complete; return where to continue."""
        start = pos
        args, size = self._args, self._bulk
        while self._missing:
            if size < 0:
                match = _LENGTH.match(data, pos)
                if match:
                    size, end = int(match[1]), match.end()
                else:
                    size, end = self._odd_length(data, pos)
                if size < 0:
                    break
                if size > self._limits.value_bytes:
                    self._fail(b"invalid bulk length")
                    break
                if self._taken_bytes + end - start + size + 2 > self._limits.command_bytes:
                    self._fail(b"command too large (limit %d bytes)" % self._limits.command_bytes)
                    break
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
        self._items.append((ERROR, ReplyError(b"ERR Protocol error: " + what), told))
        self.stopped = BROKEN
        return -1
