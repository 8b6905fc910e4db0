"""The frames of a snapshot transfer, on the bulk connection.

The leader offers a snapshot by a SNAPSHOT message of Raft, whose entries are the id of the snapshot
(u64). From then on, the receiver is in charge. Each of its requests acknowledges the chunks before
its cursor, which lets the sender advance. With `again`, the sender has to go back to the cursor,
because a chunk was lost or could not be taken.

At most limits.SNAPSHOT_WINDOW_BYTES, or one larger chunk, are in flight. The receiver refuses a
chunk that is damaged, of another group or snapshot, or not the next one. It counts that in
`snapshot_chunks_refused`, and requests the chunk again.

Numbers are little-endian:

    header    u32 gid, u64 sending replica, u64 receiving replica, u64 snapshot id
    REQUEST   header, u8 again, the receiver's cursor (see `eraft.storage.snapshots`)
    CHUNK     header, the chunk
    END       header, u8 reason
"""

import struct
from dataclasses import dataclass
from enum import IntEnum

from eraft import schema
from eraft._impl import frames
from eraft.errors import ProtocolError
from eraft.storage.snapshots import Cursor

_HEADER = struct.Struct("<IQQQ")
_ID = struct.Struct("<Q")


class Reason(IntEnum):
    """Why a transfer ends."""

    INSTALLED = 1
    """The receiver has durably installed the snapshot, or has caught up by itself."""
    REFUSED = 2
    """The receiver does not want the snapshot, or no longer."""
    GONE = 3
    """The sender does not have the snapshot, or no longer."""


@dataclass(slots=True, frozen=True)
class Transfer:
    """The identity of a transfer from replica `source` to replica `target`, in each frame."""

    gid: int
    source: int
    target: int
    snapshot_id: int

    def encode(self, kind: int, rest: bytes) -> bytes:
        """Return a frame of this transfer; `rest` is what follows the header."""
        header = _HEADER.pack(self.gid, self.source, self.target, self.snapshot_id)
        return frames.encode_frame(kind, header + rest)

    def request(self, again: bool, cursor: Cursor) -> bytes:
        """Return the frame that requests the chunk after the cursor."""
        return self.encode(frames.SNAPSHOT_REQUEST, bytes((again,)) + cursor.encode())

    def end(self, reason: Reason) -> bytes:
        """Return the frame that ends the transfer."""
        return self.encode(frames.SNAPSHOT_END, bytes((reason,)))


def decode(body: bytes) -> tuple[Transfer, bytes]:
    """Return a frame's transfer, and what follows the header; ProtocolError if it is too short."""
    if len(body) <= _HEADER.size:
        raise ProtocolError(f"snapshot frame of {len(body)} bytes")
    return Transfer(*_HEADER.unpack_from(body)), body[_HEADER.size :]


def decode_request(rest: bytes) -> tuple[bool, Cursor]:
    """Return `again` and the cursor of a request; ProtocolError if it is malformed."""
    if rest[0] > 1:
        raise ProtocolError(f"snapshot request: again is {rest[0]}, not 0 or 1")
    return rest[0] == 1, Cursor.decode(rest[1:])


def decode_end(rest: bytes) -> Reason:
    """Return why a transfer ends; ProtocolError if the frame is malformed."""
    if len(rest) != 1 or rest[0] not in tuple(Reason):
        raise ProtocolError(f"snapshot end: unknown reason {rest[:8]!r}")
    return Reason(rest[0])


def encode_id(snapshot_id: int) -> bytes:
    """Return the metadata of an offer."""
    return _ID.pack(snapshot_id)


def decode_id(metadata: bytes) -> int:
    """Return the id of the offered snapshot; ProtocolError if it is malformed."""
    return int(schema.unpack(_ID, metadata, "snapshot offer: an id")[0])
