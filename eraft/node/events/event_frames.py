"""The bodies of FOLLOW, EVENTS and CHANNELS frames, little-endian.

    FOLLOW     u32 gid, u64 founder, u64 nonce, i64 after
    EVENTS     the FOLLOW that it answers, i64 upto, the events as RESP arrays
    CHANNELS   u64 sequence number, then for each name: u8 scope, u32 subscribers, u32 size, name

With FOLLOW, a node asks a group's leader for the events after a log index (`event_fetcher.py`). The
leader answers with EVENTS, which has all events up to the index `upto` (`event_source.py`). With
CHANNELS, the nodes exchange their subscriber counts (`counts_exchange.py`).

An empty CHANNELS frame asks for all counts again. From `features.BARRIERS` on, the counts may end
with an *ack*: u8 255, u64 version of the counts. A frame of only that ack acknowledges them.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Final, NamedTuple, TypeAlias

from eraft import schema
from eraft.errors import InvariantViolation, ProtocolError
from eraft.shardkv.events import Event
from eraft.shardkv.pubsub import Scope, max_name_bytes
from eraft.shardkv.transactions import split

NOW: Final = -1
"""A value of `after` that asks for no events, but for a confirmed index at which to begin."""
LAST: Final = -2
"""A value of `after` that asks for a barrier's index: the confirmed index of the last event."""
GAP: Final = -1
"""A value of `upto` that says that the leader's ring no longer has all requested events."""

_FOLLOW = struct.Struct("<IQQq")
_EVENTS = struct.Struct("<IQQqq")
_SEQUENCE = struct.Struct("<Q")
_COUNT = struct.Struct("<BII")
_ACK = struct.Struct("<BQ")
_ACK_MARK: Final = 255

Count: TypeAlias = tuple[Scope, bytes, int]
"""A channel or a pattern, with the number of its subscribers on one node."""


class Follow(NamedTuple):
    """A request for the events of a group's entries behind the index `after`."""

    gid: int
    founder: int
    """The id of the group's first replica. It changes at a recovery, which may reuse indexes."""
    nonce: int
    """A random number that is new each time that a node begins to follow, so that it takes no
    answer from before. With LAST, the number of the barrier is added to it.
    """
    after: int


def encode_follow(request: Follow) -> bytes:
    """Return the body of a FOLLOW frame."""
    return _FOLLOW.pack(*request)


def decode_follow(body: bytes) -> Follow:
    """Return the request in a FOLLOW frame; ProtocolError if it is malformed."""
    return Follow(*schema.unpack(_FOLLOW, body, "FOLLOW body"))


def encode_events(request: Follow, upto: int, events: bytes) -> bytes:
    """Return the body of an EVENTS frame."""
    return _EVENTS.pack(*request, upto) + events


def decode_events(body: bytes) -> tuple[Follow, int, list[Event]]:
    """Return request, `upto` and events of an EVENTS frame; ProtocolError if it is malformed."""
    try:
        *fields, upto = _EVENTS.unpack_from(body)
        events = list(split(body[_EVENTS.size :]))
    except (struct.error, InvariantViolation):
        raise ProtocolError(f"malformed EVENTS body of {len(body)} bytes") from None
    request = Follow(*fields)
    # Events come from entries behind `after`, so an answer with events has to advance the index.
    min_upto = request.after + 1 if events else request.after
    if upto != GAP and upto < min_upto:
        raise ProtocolError(f"EVENTS from index {request.after} up to {upto}")
    return request, upto, events


def encode_channels(sequence: int, counts: Iterable[Count]) -> bytes:
    """Return the body of a CHANNELS frame."""
    items = [_COUNT.pack(scope, count, len(name)) + name for scope, name, count in counts]
    return _SEQUENCE.pack(sequence) + b"".join(items)


def encode_ack(version: int) -> bytes:
    """Return an ack. At the end of counts it asks for an acknowledgement; alone, it is one."""
    return _ACK.pack(_ACK_MARK, version)


def decode_ack(data: bytes) -> int:
    """Return the version in an ack, 0 if the data are something else."""
    if len(data) != _ACK.size or data[0] != _ACK_MARK:
        return 0
    return int(_ACK.unpack(data)[1])


def decode_channels(body: bytes) -> tuple[int, list[Count], bytes]:
    """Return number, counts and ack of a CHANNELS frame; ProtocolError if it is malformed."""
    counts = []
    offset = _SEQUENCE.size
    try:
        (sequence,) = _SEQUENCE.unpack_from(body)
        while offset < len(body) and body[offset] != _ACK_MARK:
            number, count, size = _COUNT.unpack_from(body, offset)
            scope = Scope(number)
            offset = offset + _COUNT.size + size
            if offset > len(body) or size > max_name_bytes(scope):
                raise ProtocolError(f"CHANNELS body with a name of {size} bytes")
            counts.append((scope, body[offset - size : offset], count))
    except (struct.error, ValueError):
        raise ProtocolError(f"malformed CHANNELS body at offset {offset}") from None
    if offset < len(body) and not decode_ack(body[offset:]):
        raise ProtocolError(f"CHANNELS body with a malformed ack at offset {offset}")
    return sequence, counts, body[offset:]
