"""The bodies of TRACK and CHANGES frames, little-endian.

    TRACK     u32 gid
    CHANGES   u32 gid, u64 stream, u64 sequence number, u8 whether all keys may have changed, runs

With TRACK, a node asks a group's leader to begin or continue a stream of changed keys. The leader
sends them in CHANGES frames. Each *run* is a RESP array of an origin in digits, and the stored keys
that this origin has changed. An *origin* identifies a client with NOLOOP, which must not be told of
its own writes. All other writes have the origin 0.
"""

from __future__ import annotations

import struct
from typing import NamedTuple, TypeAlias

from eraft import schema
from eraft._impl import resp
from eraft.errors import InvariantViolation, ProtocolError
from eraft.shardkv.transactions import split

_TRACK = struct.Struct("<I")
_CHANGES = struct.Struct("<IQQ?")

Run: TypeAlias = tuple[int, list[bytes]]
"""An origin, and the keys that it has changed."""


class Head(NamedTuple):
    """The position of a CHANGES frame."""

    gid: int
    stream: int
    """New each time that a leader begins to tell a node of changes."""
    sequence: int
    is_everything: bool
    """Whether all keys may have changed. Such a frame has no runs."""


def encode_track(gid: int) -> bytes:
    """Return the body of a TRACK frame."""
    return _TRACK.pack(gid)


def decode_track(body: bytes) -> int:
    """Return the group in a TRACK frame; ProtocolError if it is malformed."""
    return int(schema.unpack(_TRACK, body, "TRACK body")[0])


def encode_runs(runs: list[Run]) -> bytes:
    """Return the end of a CHANGES frame."""
    return resp.encode([[b"%d" % origin, *keys] for origin, keys in runs], 0, len(runs), 2)


def encode_changes(head: Head, runs: bytes) -> bytes:
    """Return the body of a CHANGES frame."""
    return _CHANGES.pack(*head) + runs


def decode_changes(body: bytes) -> tuple[Head, list[Run]]:
    """Return the contents of a CHANGES frame; ProtocolError if it is malformed."""
    try:
        head = Head(*_CHANGES.unpack_from(body))
        return head, [(int(it[0]), it[1:]) for it in split(body[_CHANGES.size :])]
    except (struct.error, InvariantViolation, ValueError):
        raise ProtocolError(f"malformed CHANGES body of {len(body)} bytes") from None
