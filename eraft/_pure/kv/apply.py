"""The payload of a log entry with commands, and the loop that applies its fast-path writes.

A payload is the leader's timestamp in Unix ms (u64, little-endian), then RESP arrays
of bulk strings in canonical form, with command names in upper case. FLUSHDB is logged
as FLUSHALL, and all other commands of clients as they were sent.

Names of internal commands begin with `_`. No client can send them, because admission
knows no such commands. Their arguments are described where they are executed:

    _EXPIRE, _TICK                        `eraft.shardkv.shard_state_machine`
    _DISCARD                              `eraft.shardkv.eviction`
    _EXEC, _EXEC_VALUE                    `eraft.shardkv.transactions`
    _ONCE, _TOKEN, _FORGET                `eraft.shardkv.idempotency`
    _SWEEP, _ROW                          `eraft.shardkv.types.pages`
    _MEASURE                              `eraft.shardkv.types.measuring`
    _PUBLISH, _SPUBLISH                   `eraft.shardkv.pubsub`
    _TICKETS, _EVICT, _TAKE, _TICKET_ROW  `eraft.shardkv.tickets`
    _CONFIG                               `eraft.shardkv.group_config`
    _OWN                                  `eraft.shardkv.ownership`
    _EXPORT, _FREEZE, _RELEASE, _RESUME   `eraft.shardkv.moves`: the source of a move
    _IMPORT, _CHUNK, _PUT, _DROP,         there: the target of a move
    _ACTIVATE, _CANCEL
    _RECOVER                              there: a group that goes on from one replica
"""

import re
import struct
from collections.abc import Callable, Container
from typing import Final, Protocol, TypeAlias

from eraft._pure.kv.key_index import KeyIndex
from eraft._pure.kv.row_codec import data_key, encode_row
from eraft._pure.wire.reply import OK, Reply
from eraft._pure.wire.reply_codec import weight
from eraft._shared.ticket_index import TicketIndex
from eraft.errors import InvariantViolation
from eraft.types import EntryKind

__all__ = [
    "COMMANDS_OFFSET",
    "apply_entries",
    "apply_fast_path",
    "read_command",
    "timestamp",
]


COMMANDS_OFFSET: Final = 8
"""Where the commands of a payload start."""

_TIMESTAMP = struct.Struct("<Q")
_HEADER = struct.Struct("<IBQ")
"""Size, kind and term of an entry, as `EntryLog.slice` returns it."""
_SET = re.compile(rb"\*3\r\n\$3\r\nSET\r\n\$(0|[1-9]\d{0,17})\r\n")
_NEXT = re.compile(rb"\r\n\$(0|[1-9]\d{0,17})\r\n")
_OWNED = 1
_COUNT = re.compile(rb"\*([1-9]\d{0,17})\r\n")
_BULK = re.compile(rb"\$(0|[1-9]\d{0,17})\r\n")


class Rows(Protocol):
    """The rows of a replica.

    This stands for `eraft.storage.replica_rows.ReplicaRows`, which this layer cannot import.
    """

    data_prefix: bytes
    digest: int
    key_index: KeyIndex
    has_pages: bool
    importing: bool
    changed: list[bytes | int] | None
    """The keys that have changed, None unless clients track keys."""

    @property
    def work_bytes(self) -> int:
        """The work done so far."""

    @property
    def notifier(self) -> object:
        """The receiver of keyspace notifications, None while they are off."""

    def put(self, key: bytes, row: bytes) -> None:
        """Set the row at the full key."""


Begun: TypeAlias = tuple[int, list[Reply] | None, "Begun | None"]
"""The progress of a transaction or batch: the offset of its next command, the replies so far, and
the progress of that command. For `_TICKETS` the first is the number of its tickets so far."""


class Entry(Protocol):
    """An entry that is being applied."""

    index: int
    payload: bytes
    served: bytearray
    """1 for each bucket whose commands are executed."""
    offset: int
    """Where the next command is in the payload."""
    left_bytes: int
    """Space left for values in replies."""
    room_bytes: int
    """The weight that further replies may have. At 0 or less, all commands take the slow path."""
    weighed: Container[bytes]
    """The names of the commands whose large replies reduce `room_bytes`."""
    weighs_all: bool
    """Whether every reply reduces `room_bytes`, whatever its command and its size."""
    tag: bytes
    """Within a relayed batch, the tag of its database. Replies name keys without the tag."""
    tickets: TicketIndex | None
    """The tickets that are served after each command; None within a transaction."""
    epoch_of: Callable[[int], int] | None
    """Returns the epoch of a bucket. Without it, watched keys take the slow path."""
    begun: Begun | None
    """Set if the next command is partly executed. No read may see the rows until it is done."""


def apply_fast_path(
    rows: Rows, entry: Entry, clock_ms: int, replies: list[Reply] | None, work_bytes: int
) -> int:
    """Apply the next commands of an entry that need no declared function.

    Compiled code has compiled handlers for all fast-path writes. Here there is only SET without
    options: through its declared function it would cost a node in pure Python 1.8 times as much.
    Compiled code serves tickets too. It stops where `rows.signalled` or `rows.noted` is not empty,
    also in a batch.

    Args:
        rows: What the commands change.
        entry: Its `offset` says where to begin, and is advanced past the executed commands.
        clock_ms: The time by the log's clock.
        replies: Takes the replies, unless it is None.
        work_bytes: The work after which to stop, as `limits.COMMAND_WORK_BYTES` counts it.

    Returns:
        The earliest time of a new expiry index entry, 0 if there is none.
    """
    # Keyspace notifications are left to the declared function.
    if rows.notifier is not None:
        return 0
    payload = entry.payload
    offset = entry.offset
    served = entry.served
    header = encode_row(entry.index, 0, b"")
    while work_bytes > 0 and entry.room_bytes > 0 and (match := _SET.match(payload, offset)):
        start = match.end()
        end = start + int(match[1])
        match = _NEXT.match(payload, end)
        if match is None:
            break
        row_key = data_key(rows.data_prefix, payload[start:end])
        start = match.end()
        end = start + int(match[1])
        bucket = int.from_bytes(row_key[len(rows.data_prefix) :][:2], "big")
        if payload[end : end + 2] != b"\r\n" or served[bucket] != _OWNED:
            break
        # The declared function has to free the pages of the old value.
        if rows.has_pages and rows.key_index.may_be_paged(row_key):
            break
        rows.put(row_key, header + payload[start:end])
        rows.key_index.put(row_key, 0)
        if rows.changed is not None and not rows.importing:
            rows.changed.append(row_key)
        if replies is not None:
            replies.append(OK)
        if entry.weighs_all:
            entry.room_bytes -= weight(OK)
        work_bytes -= end - start
        offset = end + 2
    entry.offset = offset
    return 0


def apply_entries(
    rows: Rows,
    entry: Entry,
    index: int,
    entries: bytes,
    clock_ms: int,
    replies: list[Reply] | None,
    work_bytes: int,
) -> tuple[int, int, int, int, int]:
    """Apply entries, up to the first that needs a declared function.

    The effect is that of `apply_fast_path` for one after the other.

    Args:
        rows: What the commands change.
        entry: Set to the entry that is done in part or has signalled a key, if there is one.
        index: The index of the first entry.
        entries: As `EntryLog.slice` returns them.
        clock_ms: The time by the log's clock.
        replies: Takes the replies of all entries, unless it is None.
        work_bytes: The work after which to stop; the size of a payload counts too.

    Returns:
        The index after the last entry that is done, the size of the done entries, the digest behind
        them, the time by the log's clock, and the earliest time of a new expiry index entry, 0 if
        there is none. `rows.digest` also covers an entry that is done in part.
    """
    pos = 0
    digest = rows.digest
    while pos < len(entries) and work_bytes > 0:
        size, kind, _ = _HEADER.unpack_from(entries, pos)
        payload = entries[pos + _HEADER.size :][:size]
        if kind != EntryKind.COMMANDS or size < COMMANDS_OFFSET:
            break
        clock_ms = max(clock_ms, timestamp(payload))
        entry.index = index
        entry.payload = payload
        entry.offset = COMMANDS_OFFSET
        before_bytes = rows.work_bytes
        apply_fast_path(rows, entry, clock_ms, replies, work_bytes)
        if entry.offset < size:
            break
        work_bytes -= rows.work_bytes - before_bytes + size
        pos += _HEADER.size + size
        index += 1
        digest = rows.digest
    return index, pos, digest, clock_ms, 0


def read_command(payload: bytes | bytearray | memoryview, offset: int) -> tuple[list[bytes], int]:
    """Return the command at `offset` of the payload and the offset after it.

    Raises:
        InvariantViolation: no command in canonical form is there, although eraft wrote the log.
    """
    if not isinstance(payload, bytes):
        payload = bytes(payload)
    match = _COUNT.match(payload, offset) if offset >= 0 else None
    if match is None:
        raise _malformed(offset)
    args = []
    pos = match.end()
    for _ in range(int(match[1])):
        match = _BULK.match(payload, pos)
        if match is None:
            raise _malformed(pos)
        start = match.end()
        end = start + int(match[1])
        if payload[end : end + 2] != b"\r\n":
            raise _malformed(start)
        args.append(payload[start:end])
        pos = end + 2
    return args, pos


def _malformed(offset: int) -> InvariantViolation:
    return InvariantViolation(
        f"an entry's commands are canonical RESP, but not at byte {offset} of its payload"
    )


def timestamp(payload: bytes | bytearray | memoryview) -> int:
    """Return the leader's timestamp in ms; InvariantViolation if the payload is too short."""
    if len(payload) < COMMANDS_OFFSET:
        raise InvariantViolation(
            f"a payload begins with a timestamp, but it has only {len(payload)} bytes"
        )
    stamp: int = _TIMESTAMP.unpack_from(payload)[0]
    return stamp
