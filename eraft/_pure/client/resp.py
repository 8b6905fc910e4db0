"""The client protocol: the parser of commands, with the fast path.

`request_reader` reads the commands, and `fast_commands` tells which take the fast path. Replies are
encoded by `reply`, and fast-path writes batched by `write_batch`.

A *riding read* is a command of the log entry, like the writes around it, so a pipeline that mixes
both costs one sync. A read rides if the last write of its connection is unanswered and went to the
same group, or if such a write follows. Its reply is made when the entry is applied. The order of a
connection stays as it is without riding:

- Nothing rides while other reads are unanswered, as no write is admitted then.
- The log orders riding reads only within their group. So writes to other groups, and all
  slow-path commands, wait until these reads are answered.
- No read of a bucket rides while that moves. The group might reject the read, and execute a later
  write on another bucket. Reads from before the move are logged before its freeze.

In standalone mode all fast-path commands are *relayed*: they get the tag of the connection's
database, and go into its batch of writes or of reads. Reads ride as above. The unanswered commands
of a connection are all in one of the two, so a command for the other one waits for their replies.
A *direct read* skips the relay, and takes the way of cluster mode: it is of the kinds that ride,
the last of its input, follows no unanswered command, and this node leads its database.
"""

import re
import struct
from collections.abc import Iterable
from itertools import islice
from typing import Final, TypeAlias
from zlib import crc32

from eraft import limits
from eraft._pure.client import multi
from eraft._pure.client.fast_commands import (
    MISSING_KEY_REPLIES,
    Call,
    CommandTable,
    inspect,
    may_be_large,
)
from eraft._pure.client.oversized import Limit
from eraft._pure.client.request_reader import (
    ANSWERED,
    BATCH_FULL,
    BROKEN,
    COMMAND,
    ERROR,
    MIXED,
    MOVED,
    NEED_DATA,
    OVERSIZED,
    READS,
    READS_FIRST,
    WRITES,
    Item,
    RequestReader,
)
from eraft._pure.client.write_batch import WriteBatch
from eraft._pure.kv.apply import read_command
from eraft._pure.wire.doubles import double_text
from eraft._pure.wire.hashing import bucket_of
from eraft._pure.wire.reply import (
    NO_ARRAY,
    OK,
    NamedPairs,
    Pairs,
    Reply,
    ReplyError,
    Set,
    Simple,
    Verbatim,
    encode,
    encode_command,
    encode_one,
)
from eraft._shared.pending_replies import Calls, Queue
from eraft.fast_syntax import CALL_OFFSET, CALLS, FAST_ARGS, ReplyShape
from eraft.types import BUCKETS

__all__ = [
    "ANSWERED",
    "BATCH_FULL",
    "BROKEN",
    "COMMAND",
    "DIRECT_READ",
    "ERROR",
    "MIXED",
    "MOVED",
    "NEED_DATA",
    "NO_ARRAY",
    "OK",
    "OVERSIZED",
    "READS",
    "READS_FIRST",
    "RELAYED_READS",
    "RELAYED_WRITES",
    "WRITES",
    "CommandTable",
    "Limit",
    "NamedPairs",
    "Pairs",
    "Parser",
    "Reply",
    "ReplyError",
    "Set",
    "Simple",
    "Verbatim",
    "WriteBatch",
    "double_text",
    "encode",
    "encode_command",
    "encode_one",
]


QUEUE: Final = -1
"""In place of the number of a write batch: the transaction of this connection."""
RELAYED_WRITES: Final = 256
RELAYED_READS: Final = 257
"""In place of the number of a write batch: the two batches of `Parser.relayed`."""
DIRECT_READ: Final = 512
"""`Queue.writing` during a direct read, for which all relayed commands wait."""

_Following: TypeAlias = Iterable[tuple[list[bytes], int]]
"""The complete commands behind the current one, each with its end."""

_ROW_KEY = struct.Struct(">HI")
_INSPECTED = limits.RELAY_BATCH_BYTES // limits.RELAY_INSPECTIONS // limits.RELAY_COMMAND_BYTES
"""For each value in its reply, an inspected command fills a relayed batch like this many others. So
no batch needs more inspections than the leader allows."""
_OWNED = 1
"""The state of a bucket that is served, and does not move."""

_HEAD = re.compile(rb"(\*[1-9]\r\n\$\d\d?\r\n[A-Za-z0-9_.]+\r\n)\$(0|[1-9]\d{0,9})\r\n")
"""A command up to the length of its first argument. Group 1 is a key of `CommandTable.heads`."""
_NEXT = re.compile(rb"\r\n\$(0|[1-9]\d{0,9})\r\n")


class Parser(RequestReader):
    """The parser of one connection's commands, with the fast path.

    A fast-path command whose bucket has a write batch in `admit` is not returned as a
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
        super().__init__(value_limit_bytes, command_limit_bytes, args_limit, inline_limit_bytes)
        self.fast = True
        """Whether fast-path commands are admitted; if not, all take the slow path."""
        self.table = table
        """The fast-path commands that are admitted; may be replaced between calls."""
        self.redirects: dict[int, bytes] = {}
        """By bucket: the encoded reply to fast-path commands that another node serves."""
        self.calls: dict[bytes, Calls] = {}
        """How often each fast-path command was met, by name; several parsers may share it."""
        self.admits_multi = False
        """Whether transactions and commands with a token are admitted, as far as the table allows:
        the cluster has them, and the client watches no other keys than `watched`."""
        self.watched = b""
        """With a `tag`: the encoded keys that the next transaction watches, and then clears."""
        self.admits_tokens = True
        """False to limit `admits_multi` to transactions."""
        self.queue: WriteBatch | None = None
        """The connection's transaction, which takes fast-path commands instead of `batches`."""
        self.tag = b""
        """The tag of the connection's database if commands are relayed, otherwise empty."""
        self.relayed: tuple[WriteBatch, ...] = ()
        """With a `tag`: the relay's batches for writes and for reads, which replace `batches`."""
        self.queue_bucket = -1
        """The bucket of the commands in `queue`, or -1. With a `tag`, that of the database."""
        self.replies: Queue | None = None
        """The pending replies of the connection; without them no read rides."""
        self.reserved_bytes = 0
        """How large the replies to the commands in write batches can become. From
        limits.RESERVED_REPLY_BYTES on, writes that return a value take the slow path, and no read
        rides. The caller resets this when all commands are answered."""
        self.inspections = 0
        """How many commands the last call has given to an inspector."""
        self.log_message: multi.LogMessage | None = None
        """Set if a relayed transaction may have a PUBLISH."""
        self._repeated: list[bytes] | None = None
        self._admit = admit
        self._batches = batches
        self._pending = bytearray()
        self._is_last = False
        """Whether the input ends with the present command, which is not inline."""
        self._reads_first = False
        """Whether earlier reads wait for a read index, so that no write may be admitted yet."""
        self._writing = self._riding = 0
        """`replies.writing` and `replies.riding`, updated for the commands of this call."""

    @property
    def buffered_bytes(self) -> int:
        """Bytes of commands that are incomplete or not yet parsed."""
        return self._taken_bytes + len(self._pending)

    def remember(self, args: list[bytes] | None) -> None:
        """Remember a slow-path command that the client repeats, such as a worker's pop.

        Whenever the same command arrives, its item has this very list, so the caller can recognize
        it with `is`. None forgets the command.
        """
        self._repeated = args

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
            (MIXED, k, (names, rides)): the same with riding reads: see `PendingReply.rides`.
            (WRITES, QUEUE, names): fast-path commands were appended to `queue`.
            (READS, k | shape << 8, row_keys): fast-path reads of these rows, in the group of
                `batches[k]`, with that `ReplyShape`. VALUES and COUNT have one reply for all.
            (ANSWERED, replies, watches): the encoded replies to MULTI and the commands behind it. A
                write with the name EXEC follows. `watches` is 1 if that has taken `watched`.
            (MOVED, replies, 0): the encoded replies to fast-path commands that other nodes serve.
            (COMMAND, args, 0): any other command, as sent; always the last item.
            (OVERSIZED, name, limit): a command beyond a `Limit` was discarded; the last item too.
            (ERROR, ReplyError, told): malformed input; always the last item. The
                connection has to end. Unless `told` is 0, it is what to send instead of the error.

        Args:
            reads_pending: whether reads of this connection wait for a read index, so that
                fast-path writes have to wait (READS_FIRST).
        """
        self.inspections = 0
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
        self.inspections = 0
        if self.replies is not None:
            self._writing = self.replies.writing
            self._riding = self.replies.riding
        self.stopped = NEED_DATA
        pos = 0
        while True:
            if not self._args and not self._missing and self._oversized is None:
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
                if self._missing and self._oversized is None:
                    break
            if self._oversized is not None:
                pos = self._discard(self._oversized, data, pos)
                break
            if self._args:
                end = self._read_multi(data, pos) if self.admits_multi else None
                if end is not None:
                    pos = end
                    continue
                self._is_last = pos == len(data) and not self._is_inline
                if self.stopped or not self._emit(multi.commands_from(data, pos, self._limits)):
                    break
        if self.stopped == BROKEN:
            self._reset()
        return pos

    def _fast_run(self, data: bytes | bytearray, pos: int) -> int:
        """Admit fast-path commands while they are complete and canonical; return where they end.

        Stop at any other command, or one beyond the limits. `_parse` then reads that command
        argument by argument, and it may still take the fast path.
        """
        heads = self.table.heads
        limit_bytes = min(self._limits.value_bytes, self._limits.command_bytes)
        match_head = _HEAD.match
        match_next = _NEXT.match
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
            following = multi.commands_from(data, stop, self._limits)
            self._is_last = stop == len(data)
            # The slice begins at the `$` of the key. `head` has the name in upper case.
            if not self._admit_call(call, head + data[start - len(size) - 3 : stop], following):
                break
            pos = stop
        return pos

    def _bucket_of(self, call: Call) -> int:
        """Return the bucket of all keys; -1 if they have several, or if one is not covered."""
        keys = call.keys
        bucket = bucket_of(keys[0])
        if any(bucket_of(key) != bucket for key in keys[1:]):
            return -1
        return bucket if self.table.allows(call) else -1

    def _admit_call(self, call: Call, encoded: bytes, following: _Following) -> bool:
        """Admit a canonical fast-path command; False if it has to wait or take the slow path."""
        if self.tag:
            return self._relay(call, encoded, following)
        bucket = self._bucket_of(call)
        if bucket < 0:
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
        if self._may_ride(k, batch, bucket, call) and self._joins_write(k, following):
            if not self._ride(k, batch, encoded, call):
                return False
        elif call.shape:
            self._read(k, call, row_keys, encoded)
        elif not self._write(k, batch, encoded, [call], call.command.name):
            return False
        elif len(encoded) > limits.CACHED_ROW_BYTES and batch.large_rows is not None:
            batch.large_rows.update(row_keys)
        self._count(call)
        return True

    def _count(self, call: Call) -> None:
        self.last_fast_command = call.command.name
        calls = self.calls.setdefault(self.last_fast_command, Calls())
        calls.admitted += 1
        calls.extended += call.extended

    def _relay(self, call: Call, encoded: bytes, following: _Following) -> bool:
        """Admit a command in standalone mode; False if it has to wait or take the slow path."""
        # In a command of at most this size, no key can become too long by its tag.
        if len(encoded) > limits.KEY_SIZE_BYTES or not self.table.allows(call):
            return False
        if self.queue is not None:
            k = QUEUE
            batch = self.queue
            if batch.full or batch.count >= limits.TRANSACTION_COMMANDS:
                return False
        else:
            is_logged = not call.shape or self._rides_relayed(call, following)
            if not is_logged and self._read_directly(call, encoded):
                return True
            k = RELAYED_WRITES if is_logged else RELAYED_READS
            batch = self.relayed[k - RELAYED_WRITES]
            if not self._enter_relay(
                k, _INSPECTED * max(call.values, 1) if call.is_inspected else 1
            ):
                return False
            self._count(call)
        batch.add(call.tagged(self.tag, read_command(encoded, 0)[0]))
        self._names(k).append(call.command.name)
        return True

    def _read_directly(self, call: Call, encoded: bytes) -> bool:
        """Admit a read as in cluster mode, if it is a direct one."""
        bucket = self.queue_bucket
        k = self._admit[bucket] if bucket >= 0 else 0
        batch = self._batches[k] if 0 < k < len(self._batches) else None
        is_alone = self._is_last and not (self._writing or self._reads_first)
        if batch is None or not is_alone or call.shape not in MISSING_KEY_REPLIES:
            return False
        args = call.tagged(self.tag, read_command(encoded, 0)[0])
        row_keys = self._row_keys(batch, bucket, call._replace(keys=args[1:2]))
        self._read(k, call, row_keys, encode_command(args))
        self._count(call)
        return True

    def _enter_relay(self, k: int, count: int) -> bool:
        """Charge a batch of the relay for so many commands, unless they have to wait."""
        batch = self.relayed[k - RELAYED_WRITES]
        if self._writing not in (0, k) or batch.full:
            self.stopped = BATCH_FULL if self._writing in (0, k) else READS_FIRST
            return False
        batch.charge(count * limits.RELAY_COMMAND_BYTES)
        self._writing = k
        return True

    def _rides_relayed(self, call: Call, following: _Following) -> bool:
        """Return whether a read goes with a write: an unanswered one, or one that follows."""
        if call.shape not in MISSING_KEY_REPLIES:
            return False
        if self._writing or self._is_inline:
            return self._writing == RELAYED_WRITES
        for args, _ in islice(following, limits.READS_BEFORE_WRITE):
            later = self.table.find(args)
            if later is None or later.shape not in MISSING_KEY_REPLIES:
                return later is not None and not later.shape
        return False

    def _read_multi(self, data: bytes | bytearray, pos: int) -> int | None:
        """Admit the request that a MULTI or ERAFT.ONCE in `_args` begins; return where it ends.

        Return None if it has to wait or take the slow path.
        """
        found = None
        is_allowed = self.admits_tokens or len(self._args) == 1
        if is_allowed and self.fast and self.queue is None and not self._is_inline:
            args = self._args
            log_message = self.log_message if self.tag else None
            found = multi.read(self.table, self.tag, args, data, pos, self._limits, log_message)
        if found is None:
            return None
        if found.replies:
            self._items.append((ANSWERED, found.replies, int(bool(self.watched))))
        if not (self._relay_multi(found) if self.tag else self._write_multi(found)):
            if found.replies:
                self._items.pop()
            return None
        for name in found.names:
            self.calls.setdefault(name, Calls()).admitted += 1
        self.last_fast_command = found.names[-1]
        self._reset()
        return found.end

    def _write_multi(self, found: multi.Multi) -> bool:
        k = self._admit[found.bucket]
        encoded = encode_command(found.args)
        batch = self._batches[k] if k < len(self._batches) else None
        if batch is None:
            return False
        return self._write(k, batch, encoded, found.calls, found.names[-1])

    def _relay_multi(self, found: multi.Multi) -> bool:
        if not self._enter_relay(RELAYED_WRITES, len(found.names)):
            return False
        name, key, _, commands = found.args
        self.relayed[0].add([name, key, self.watched, commands])
        self.watched = b""
        self._names(RELAYED_WRITES).append(found.names[-1])
        return True

    @staticmethod
    def _row_keys(batch: WriteBatch, bucket: int, call: Call) -> list[bytes]:
        prefix = batch.prefix
        return [b"".join((prefix, _ROW_KEY.pack(bucket, crc32(it)), it)) for it in call.keys]

    def _enqueue(self, queue: WriteBatch, bucket: int, encoded: bytes, call: Call) -> bool:
        """Append a fast-path command to the transaction; False for the slow path."""
        if (
            call.copies
            or self.queue_bucket not in (-1, bucket)
            or queue.count >= limits.TRANSACTION_COMMANDS
            or queue.full
            or not self._write(QUEUE, queue, encoded, [call], call.command.name)
        ):
            return False
        self.queue_bucket = bucket
        return True

    def _write(
        self, k: int, batch: WriteBatch, encoded: bytes, calls: list[Call], name: bytes
    ) -> bool:
        """Append the write that executes `calls`, unless it is much work or has to wait."""
        if len(encoded) > limits.CHEAP_WRITE_BYTES:
            return False
        values = 0
        if k != QUEUE:  # EXEC admits the transaction as a whole
            if any(may_be_large(batch, call) for call in calls):
                return False
            values = sum(call.values for call in calls)
        if values and self.reserved_bytes >= limits.RESERVED_REPLY_BYTES:
            return False
        if self._reads_first or self._riding not in (0, k):
            self.stopped = READS_FIRST
            return False
        if batch.full:
            self.stopped = BATCH_FULL
            return False
        batch.append(encoded)
        self._reserve(batch, values)
        if any(call.appends for call in calls):
            # The write may grow a value, and each later reply may return that value.
            replies = limits.RESERVED_REPLY_BYTES // limits.CACHED_ROW_BYTES
            self.reserved_bytes += len(encoded) * replies
        self._names(k).append(name)
        self._writing = k
        return True

    def _reserve(self, batch: WriteBatch, values: int) -> None:
        """Reserve room for so many small values in replies."""
        self.reserved_bytes += values * limits.CACHED_ROW_BYTES
        batch.charge(values * (limits.CACHED_ROW_BYTES // limits.COPIES_PER_BYTE))

    def _names(self, k: int) -> list[bytes]:
        """Return the names of the last item, after adding one if that is not for batch k."""
        items = self._items
        if not items or items[-1][:2] not in ((WRITES, k), (MIXED, k)):
            items.append((WRITES, k, []))
        kind, _, detail = items[-1]
        names: list[bytes] = detail[0] if kind == MIXED else detail
        return names

    def _may_ride(self, k: int, batch: WriteBatch, bucket: int, call: Call) -> bool:
        """Return whether this is a read whose order and reply allow it to ride."""
        return (
            call.shape in MISSING_KEY_REPLIES
            and self.replies is not None
            and not self._reads_first
            and self._riding in (0, k)
            and self.reserved_bytes < limits.RESERVED_REPLY_BYTES
            and batch.bucket_states is not None
            and batch.bucket_states[bucket] == _OWNED
            and not may_be_large(batch, call)
        )

    def _joins_write(self, k: int, following: _Following) -> bool:
        """Return whether a read has a write of batch k to ride with, before or behind it."""
        if self._writing == k:
            return True
        for args, _ in islice(() if self._is_inline else following, limits.READS_BEFORE_WRITE):
            call = self.table.find(args)
            if call is None or (bucket := self._bucket_of(call)) < 0 or self._admit[bucket] != k:
                break
            if not call.shape:
                self._writing = k
                return True
            if call.shape not in MISSING_KEY_REPLIES:
                break
        return False

    def _ride(self, k: int, batch: WriteBatch, encoded: bytes, call: Call) -> bool:
        """Append a read to its write batch, unless that is full."""
        if batch.full:
            self.stopped = BATCH_FULL
            return False
        batch.append(encoded)
        self._reserve(batch, call.values)
        names = self._names(k)
        if self._items[-1][0] == WRITES:
            self._items[-1] = (MIXED, k, (names, {}))
        self._items[-1][2][1][len(names)] = MISSING_KEY_REPLIES[call.shape]
        names.append(call.command.name)
        self._riding = k
        return True

    def _read(self, k: int, call: Call, row_keys: list[bytes], encoded: bytes) -> None:
        """Add the row keys of a fast-path read to the items."""
        subject = k | call.shape << 8
        if call.shape in CALLS:
            subject = k | ReplyShape.CALL << 8
            row_keys = [row_keys[0][:CALL_OFFSET] + encoded]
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

    def _emit(self, following: _Following) -> bool:
        """Admit the command in `_args` or make it an item; return whether to continue."""
        args = self._args
        call = None
        if args == self._repeated:
            args = self._repeated
        elif self.fast:
            call = self.table.find(args) or self._inspect(args)
        admitted = False
        if call is not None:
            bulks = [b"$%d\r\n%b\r\n" % (len(arg), arg) for arg in (call.command.name, *args[1:])]
            encoded = b"*%d\r\n%b" % (len(args), b"".join(bulks))
            admitted = self._admit_call(call, encoded, following)
        if not admitted and not self.stopped and self._riding:
            self.stopped = READS_FIRST
        if self.stopped:
            return False
        if not admitted:
            self._items.append((COMMAND, args, 0))
            self.last_fast_command = b""
            self.stopped = COMMAND
        self._reset()
        return admitted

    def _inspect(self, args: list[bytes]) -> Call | None:
        """Ask an inspector to describe a command, if that is small and outside a transaction."""
        if self.queue is not None or self.inspections >= limits.PARSED_INSPECTIONS:
            return None
        if (
            len(args) > FAST_ARGS
            or (inspector := self.table.inspectors.get(args[0].upper())) is None
        ):
            return None
        if len(encode_command(args)) > limits.CACHED_ROW_BYTES:
            return None
        self.inspections += 1
        return inspect(inspector, args)
