"""The frames of tickets. Integers are big-endian.

    TICKETS    a `_TICKETS` command, as in an entry: see `eraft.shardkv.tickets.messages`
    TICKETED   u8 notice, the head of a message, data

The head has the bucket's count of evictions in an ANSWER and in OUTCOMES.
"""

import struct
from enum import IntEnum
from typing import Final

from eraft.errors import ProtocolError
from eraft.shardkv.tickets.messages import HEAD_BYTES, Head

_OUTCOME: Final = struct.Struct(">QBI")
_pack_outcome, _unpack_outcome, _OUTCOME_BYTES = _OUTCOME.pack, _OUTCOME.unpack_from, _OUTCOME.size


class Notice(IntEnum):
    """What a leader tells a front. All but the last one answer a message."""

    ANSWER = 0
    """It is executed. With u64 `Answer.evictions_before`, and a u64 for each of `Answer.kept`."""
    REDIRECT = 1
    """Send it again. With the node that may serve the bucket, in decimal, or 0."""
    REFUSED = 2
    """With the error: the disks are too full for any entry."""
    BUSY = 3
    """Another answer follows a long command: no client is to time out."""
    OUTCOMES = 4
    """For each of some tickets: u64 serial number, u8 `Outcome`, u32 size, data."""


class Outcome(IntEnum):
    """What has become of a ticket."""

    FILLED = 0
    """With the reply, in `reply_codec`."""
    AGAIN = 1
    """With the call to ask for in its place."""
    ENDED = 2
    """With an error: it still waits, but its consumer group is gone."""


_NOTICES: Final = tuple(Notice)
_OUTCOMES: Final = tuple(Outcome)


def encode(notice: Notice, head: Head, data: bytes = b"") -> bytes:
    """Return the body of a TICKETED frame."""
    return b"%c%b%b" % (notice, head.encode(), data)


def decode(body: bytes) -> tuple[Notice, Head, bytes]:
    """Return the arguments of `encode`; ProtocolError if there are none."""
    if len(body) <= HEAD_BYTES or body[0] >= len(_NOTICES):
        raise ProtocolError(f"tickets: no frame begins with {body[: 1 + HEAD_BYTES].hex()!r}")
    return _NOTICES[body[0]], Head.decode(body[1 : 1 + HEAD_BYTES]), body[1 + HEAD_BYTES :]


def encode_outcome(serial: int, outcome: Outcome, data: bytes) -> bytes:
    """Return a part of the data of `Notice.OUTCOMES`."""
    return _pack_outcome(serial, outcome, len(data)) + data


def decode_outcomes(data: bytes) -> list[tuple[int, Outcome, bytes]]:
    """Return the arguments of each `encode_outcome`; ProtocolError if a part is malformed."""
    outcomes, end = [], 0
    while end < len(data):
        if (start := end + _OUTCOME_BYTES) > len(data):
            raise ProtocolError(f"tickets: an outcome at byte {end} of {len(data)}")
        serial, outcome, size = _unpack_outcome(data, end)
        if (end := start + size) > len(data) or outcome >= len(_OUTCOMES):
            raise ProtocolError(f"tickets: outcome {outcome} of {size} bytes, in {len(data)}")
        outcomes.append((serial, _OUTCOMES[outcome], data[start:end]))
    return outcomes
