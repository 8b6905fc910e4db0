"""Frames between nodes.

On the wire, little-endian: `u32 length, u32 CRC-32, u8 kind`, body. Length and
checksum cover the kind and the body. These have at most limits.PEER_FRAME_BYTES, in a
handshake limits.PEER_HANDSHAKE_BYTES. A wrong length or checksum, an unknown kind or a
malformed body ends the connection. The framing accepts every kind: `eraft.node.inbound` has
the table of handlers, and refuses the kinds that are not in it.

This module encodes and decodes the body of a RAFT frame. The bodies of all other
kinds are described where the constants below say.

RAFT body: `u64 version of the config table, u32 number of messages`, then the
messages. A message is a header of 74 bytes and its entries (see `eraft._pure.log.entry_log`):

    u8 kind, u8 reject (0 or 1), u32 gid, u64 sender, u64 to (both are replica ids),
    u64 term, u64 index, u64 log_term, u64 commit, u64 context, u64 hint,
    u32 size of the entries

`eraft.types.MessageKind` says what the fields of each kind hold.
"""

import struct
import sys
from collections.abc import Sequence
from typing import Final
from zlib import crc32

from eraft.errors import ChecksumMismatch, EraftError, FrameTooLarge, ProtocolError
from eraft.types import Message, MessageKind

__all__ = ["FrameReader", "decode_messages", "encode_frame", "encode_head", "encode_messages"]

HELLO: Final = 1
"""The handshake of a node, or its rejection of the other node: `eraft.node.peers.handshake`."""
RAFT: Final = 2
"""Raft messages of all groups: see above."""
LEADS: Final = 3
"""The groups that a node leads, its clock and its load: `eraft.node.peers.gossip`."""
TABLE_REQUEST: Final = 4
"""JSON: `version`, that of the sender's config table. The answer is a TABLE with what is newer."""
TABLE: Final = 5
"""JSON: `table`, null or a whole config table, and `diffs`, the versions after the requested one.
See `VersionChain.update` in `eraft.metaserver.version_chain`."""
META_REQUEST: Final = 6
"""An operation for the metaserver: `eraft.metaserver.operations`."""
META_REPLY: Final = 7
"""JSON: `request_id` and `answer`, which is `{"ok": ...}`, `{"error": text}` or `{"retry": true}`.
With the request id `report` it is the sender's state: `eraft.node.monitoring.node_reports`."""
DIGEST: Final = 8
"""A replica's digest at a CHECK entry, for the leader: `eraft.node.replica.divergence`."""
SNAPSHOT_REQUEST: Final = 9
"""The receiver of a snapshot asks for chunks: `eraft.node.replica.snapshots.snapshot_frames`."""
SNAPSHOT_CHUNK: Final = 10
"""The sender answers with a chunk: see `snapshot_frames`."""
SNAPSHOT_END: Final = 11
"""Sender or receiver ends the transfer of a snapshot: see `snapshot_frames`."""
MOVE_PULL: Final = 12
"""The target of a move of buckets asks for rows: `eraft.node.moves.move_frames`."""
MOVE_PAGE: Final = 13
"""The source answers with rows: see `move_frames`."""
MOVE_WORD: Final = 14
"""The target says whether it serves the buckets or has given them up: see `move_frames`."""
RELAY: Final = 15
"""Commands of clients for the leader of their database: `eraft.node.relay.relay_frames`."""
RELAYED: Final = 16
"""The leader's answer: see `relay_frames`."""
WAITS: Final = 17
"""The waits of an older front, which has no tickets: `eraft.node.legacy.older_fronts`."""
FOLLOW: Final = 18
"""A node asks the leader of a group for events: `eraft.node.events.event_frames`."""
EVENTS: Final = 19
"""The leader's answer: see `event_frames`."""
CHANNELS: Final = 20
"""The numbers of a node's subscribers: see `event_frames`."""
SCRIPTS: Final = 21
"""A change of the script cache, or its confirmation: `eraft.node.scripts.script_broadcast`."""
NEXT_PIECE: Final = 22
"""A front asks for more of a large reply: `eraft.node.relay.relay_frames`."""
TICKETS: Final = 23
"""A front's message about its blocked clients: `eraft.node.tickets.ticket_frames`."""
TICKETED: Final = 24
"""The leader's answer, or the replies of tickets: see `ticket_frames`."""
TRACK: Final = 25
"""A node asks a leader for the keys that change: `eraft.node.events.tracking.change_frames`."""
CHANGES: Final = 26
"""The next frame of the leader's answer: see `change_frames`."""
MONITOR: Final = 27
"""A front has monitors, or gets the calls of a script: `eraft.node.events.monitors`."""
CLIENTS: Final = 28
"""A command about a node's clients, or its reply: `eraft.node.peers.client_broadcast`."""
FORWARD: Final = 29
"""A proposal of a program, for the leader of its group: `eraft.node.shards.forwarding`."""
FORWARDED: Final = 30
"""The leader's answer: see `forwarding`."""
NOTED: Final = 31
"""Tasks that Celery has noted through the sender: `eraft.node.legacy.front_notes`."""

FRAME_HEADER_BYTES: Final = 8
"""Length and checksum; the kind is the first byte after this header."""
MESSAGE_HEADER_BYTES: Final = 74

_FRAME = struct.Struct("<II")
_BATCH = struct.Struct("<QI")
# kind, reject, gid, sender, to, term, index, log_term, commit, context, hint, size of entries
_MESSAGE = struct.Struct("<BBIQQQQQQQQI")
_MESSAGE_KINDS = frozenset(int(kind) for kind in MessageKind)
_KIND_BYTES = [bytes([kind]) for kind in range(256)]


def encode_frame(kind: int, body: bytes | bytearray | memoryview) -> bytes:
    """Return a whole frame; ValueError if the kind does not fit a byte."""
    if not 0 <= kind <= 0xFF:
        raise ValueError(f"frame kind {kind} does not fit its field")
    mark = _KIND_BYTES[kind]
    return b"".join((_FRAME.pack(1 + len(body), crc32(body, crc32(mark))), mark, body))


def encode_messages(table_version: int, messages: Sequence[Message]) -> bytes:
    """Return a whole RAFT frame; ValueError if a number does not fit its field."""
    return b"".join(_parts(table_version, messages))


def encode_head(table_version: int, message: Message) -> bytes:
    """Return the RAFT frame of one message without its entries, which the caller sends next.

    This way, entries that go to several peers are not copied for each of them.
    """
    return b"".join(_parts(table_version, [message])[:3])


def _parts(table_version: int, messages: Sequence[Message]) -> list[bytes]:
    """Return the parts of a RAFT frame: its header, the header of its body, the messages."""
    pack = _MESSAGE.pack
    try:
        # The empty part is replaced by the frame's header below. The byte 2 is the kind RAFT.
        parts: list[bytes] = [b"", b"\x02" + _BATCH.pack(table_version, len(messages))]
    except struct.error:
        raise ValueError(f"table version {table_version} does not fit its field") from None
    for message in messages:
        entries = message.entries
        try:
            parts.append(
                pack(
                    message.kind,
                    message.reject,
                    message.gid,
                    message.sender,
                    message.to,
                    message.term,
                    message.index,
                    message.log_term,
                    message.commit,
                    message.context,
                    message.hint,
                    len(entries),
                )
            )
        except struct.error:
            raise ValueError(
                f"a number of a message of group {message.gid} from {message.sender} "
                f"to {message.to} does not fit its field"
            ) from None
        if entries:
            parts.append(entries)
    crc = 0
    size = 0
    for part in parts:
        crc = crc32(part, crc)
        size += len(part)
    parts[0] = _FRAME.pack(size, crc)
    return parts


def decode_messages(body: bytes | bytearray | memoryview) -> tuple[int, list[Message]]:
    """Return the config table version and the messages of a RAFT frame's body.

    Raises ProtocolError naming the offset if the body is malformed. Of the
    entries, only their size is checked: they must lie inside the body.
    """
    total = len(body)
    if total < _BATCH.size:
        raise ProtocolError(f"RAFT body of {total} bytes, it takes at least {_BATCH.size}")
    table_version, count = _BATCH.unpack_from(body)
    offset = _BATCH.size
    if count > (total - offset) // MESSAGE_HEADER_BYTES:
        raise ProtocolError(f"RAFT body of {total} bytes announces {count} messages")
    unpack = _MESSAGE.unpack_from
    kinds = _MESSAGE_KINDS
    messages: list[Message] = []
    for _ in range(count):
        if total - offset < MESSAGE_HEADER_BYTES:
            raise ProtocolError(f"message at offset {offset}: {total - offset} bytes of its header")
        # fmt: off
        (kind, reject, gid, sender, to, term, index, log_term, commit, context, hint,
         size) = unpack(body, offset)
        # fmt: on
        if kind not in kinds:
            raise ProtocolError(f"message at offset {offset}: unknown kind {kind}")
        if reject > 1:
            raise ProtocolError(f"message at offset {offset}: reject is {reject}")
        start = offset + MESSAGE_HEADER_BYTES
        end = start + size
        if end > total:
            raise ProtocolError(
                f"message at offset {offset}: {size} bytes of entries, {total - start} are left"
            )
        entries = bytes(body[start:end]) if size else b""
        # fmt: off
        messages.append(
            Message(kind, gid, sender, to, term, index, log_term, commit, context, hint,
                    reject == 1, entries)
        )
        # fmt: on
        offset = end
    if offset != total:
        raise ProtocolError(f"RAFT body: {total - offset} bytes after the last message")
    return table_version, messages


class FrameReader:
    """The reader of one connection, which splits the arriving bytes into frames."""

    __slots__ = ("_broken", "_rest", "limit_bytes")

    def __init__(self, limit_bytes: int) -> None:
        """`limit_bytes`: the longest frame, without its 8 bytes of length and checksum."""
        self.limit_bytes = limit_bytes
        self._rest = bytearray()
        self._broken: EraftError | None = None

    def __sizeof__(self) -> int:
        """Return the memory held, in bytes."""
        return object.__sizeof__(self) + sys.getsizeof(self._rest)

    def feed(self, data: bytes | bytearray | memoryview) -> list[tuple[int, bytes]]:
        """Return (kind, body) of every frame that `data` completes.

        Raises FrameTooLarge, ChecksumMismatch or ProtocolError. The connection
        is then unusable: every further call raises the same error. Of an
        incomplete frame, only the bytes that have arrived are held.
        """
        if self._broken is not None:
            raise self._broken
        rest = self._rest
        if rest:
            rest += data
            view = memoryview(rest)
        else:
            view = memoryview(data)
        try:
            with view:
                frames, done = self._cut(view)
                # `rest` cannot be resized while it has a view, so it is cut behind the `with`.
                if view.obj is not rest:
                    rest += view[done:]
                    return frames
        except ProtocolError as error:
            self._broken = error
            self._rest = bytearray()
            raise
        del rest[:done]
        return frames

    def _cut(self, view: memoryview) -> tuple[list[tuple[int, bytes]], int]:
        """Return the complete frames, and where the first incomplete one begins."""
        frames: list[tuple[int, bytes]] = []
        offset = 0
        total = len(view)
        limit = self.limit_bytes
        while total - offset >= FRAME_HEADER_BYTES:
            length, crc = _FRAME.unpack_from(view, offset)
            if length > limit:
                raise FrameTooLarge(f"frame of {length} bytes, the limit is {limit}")
            if not length:
                raise ProtocolError("frame of 0 bytes")
            start = offset + FRAME_HEADER_BYTES
            end = start + length
            if end > total:
                break
            payload = view[start:end]
            actual = crc32(payload)
            if actual != crc:
                raise ChecksumMismatch(
                    f"frame of {length} bytes: checksum {actual:#010x} instead of {crc:#010x}"
                )
            frames.append((payload[0], bytes(payload[1:])))
            offset = end
        return frames, offset
