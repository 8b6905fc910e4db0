"""Replies to fast-path reads, from the rows that they found.

A fast-path read such as GET needs only the row of its key and the shape of its reply. So no command
function runs for it: the replica looks up the rows of many reads, and calls `encode` once.
"""

from collections.abc import Sequence

from eraft._pure.kv.row_codec import decode_row
from eraft._pure.wire.reply import Reply, Simple, encode_null
from eraft._pure.wire.reply import encode as encode_replies
from eraft._shared.pending_replies import Counts
from eraft.fast_syntax import ReplyShape, range_of

__all__ = ["count_replies", "encode"]


# The lowest byte of a shape is its `ReplyShape`. The higher ones have the ends of a range.
_KIND = 0xFF
_OF_STRINGS = (
    ReplyShape.VALUE,
    ReplyShape.VALUES,
    ReplyShape.RANGE,
    ReplyShape.LENGTH,
    ReplyShape.TYPE,
)
"""The reply shapes that depend on the type of the key."""
# The first byte of a row has its flags. They are 0 for a string in one row, and above this value if
# the header has further fields, such as the earliest expiry time of a hash's fields.
_LAST_TYPE = b"\x0f"
_STRING = Simple(b"string")
_NONE = Simple(b"none")


def count_replies(shape: int, keys: int) -> int:
    """Return how many replies fast-path reads of so many keys get."""
    return 1 if shape in (ReplyShape.VALUES, ReplyShape.COUNT) else keys


def encode(
    rows: Sequence[bytes | None],
    start: int,
    stop: int,
    shape: int,
    clock_ms: int,
    now_ms: int,
    protocol: int,
    counts: Counts,
) -> bytes | None:
    """Encode the replies to fast-path reads that found `rows[start:stop]`, and count the hits.

    `shape` says what the replies show of the rows: a `ReplyShape`, for a range with its ends. A row
    whose expiry time is at or before `clock_ms`, the state machine's clock, does not exist. TTLs
    count from the later of the two times.

    Returns:
        The replies; None if an expiry time is after `clock_ms` and at or before `now_ms`: the state
        machine's clock has to pass that expiry time first. b"" if a row has further fields, or
        the shape needs a string and finds none: then the functions of the commands have to answer.

    Raises:
        InvariantViolation: as `decode_row`.
    """
    if not 0 <= start <= stop <= len(rows):
        raise ValueError(f"rows {start} to {stop} of {len(rows)}")
    # This raises for an unknown protocol, before anything is counted.
    encode_null(protocol)
    now_ms = max(clock_ms, now_ms)
    replies: list[Reply] = []
    misses = 0
    for row in rows[start:stop]:
        value = None
        expiry_ms = 0
        if row is not None:
            if row[:1] > (b"\0" if shape & _KIND in _OF_STRINGS else _LAST_TYPE):
                return b""
            _, expiry_ms, value = decode_row(row)
            if expiry_ms and expiry_ms <= now_ms:
                if expiry_ms > clock_ms:
                    return None
                value = None
        if value is None:
            misses += 1
        replies.append(_reply(shape, value, expiry_ms, now_ms))
    counts.hits += stop - start - misses
    counts.misses += misses
    if shape == ReplyShape.VALUES:
        replies = [replies]
    elif shape == ReplyShape.COUNT:
        replies = [sum(replies)]
    return encode_replies(replies, 0, len(replies), protocol)


def _reply(shape: int, value: bytes | None, expiry_ms: int, now_ms: int) -> Reply:
    """Return the reply to a key; its value is None if it does not exist."""
    match shape & _KIND:
        case ReplyShape.VALUE | ReplyShape.VALUES:
            return value
        case ReplyShape.EXISTS | ReplyShape.COUNT:
            return int(value is not None)
        case ReplyShape.LENGTH:
            return len(value or b"")
        case ReplyShape.TYPE:
            return _NONE if value is None else _STRING
        case ReplyShape.RANGE:
            return _part(value or b"", *range_of(shape))
    if value is None:
        return -2
    if not expiry_ms:
        return -1
    match shape:
        case ReplyShape.TTL:
            return (expiry_ms - now_ms + 500) // 1000
        case ReplyShape.PTTL:
            return expiry_ms - now_ms
        case ReplyShape.EXPIRETIME:
            return (expiry_ms + 500) // 1000
        case ReplyShape.PEXPIRETIME:
            return expiry_ms
    raise ValueError(f"no shape {shape}")


def _part(value: bytes, start: int, end: int) -> bytes:
    """Return the value from start to end, both inclusive; negative ones count from its end."""
    if start < 0 and end < 0 and start > end:
        return b""
    size = len(value)
    start = max(start + size, 0) if start < 0 else start
    end = max(end + size, 0) if end < 0 else end
    return value[start : end + 1]
