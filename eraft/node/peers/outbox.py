"""The outbox of the Raft messages and frames that leave for other nodes in a turn.

Replicas and other parts of the node add to it, and `Node.drain` collects it for the shell. The Raft
messages of all groups for one node share a frame, as far as they fit, so many groups cost few
writes to a socket. Each queue exists twice: for the main connection, and for the bulk connection
(see `handshake.py`).
"""

from __future__ import annotations

from eraft import limits
from eraft._impl import frames
from eraft.node.outputs import Outputs
from eraft.node.peers.known import Peers
from eraft.types import Message


class Outbox:
    """The batch of Raft messages and other frames that is flushed at the end of a turn."""

    def __init__(self, peers: Peers) -> None:
        self._peers = peers
        self.messages: dict[int, list[Message]] = {}
        self.bulk_messages: dict[int, list[Message]] = {}
        self.frames: dict[int, list[bytes]] = {}
        """By node: encoded frames."""
        self.bulk_frames: dict[int, list[bytes]] = {}

    def send(self, node_id: int, message: Message, bulk: bool) -> None:
        """Put a Raft message into this turn's frame for a node, if it is connected."""
        if self._peers[node_id].connected:
            queues = self.bulk_messages if bulk else self.messages
            queues.setdefault(node_id, []).append(message)

    def send_frame(self, node_id: int, frame: bytes) -> None:
        """Send an encoded frame to a node."""
        self.frames.setdefault(node_id, []).append(frame)

    def send_bulk(self, node_id: int, frame: bytes) -> None:
        """Send an encoded frame to a node, on the connection for large ones."""
        self.bulk_frames.setdefault(node_id, []).append(frame)

    def is_empty(self) -> bool:
        """Return whether nothing waits to be sent."""
        return not (self.frames or self.messages or self.bulk_frames or self.bulk_messages)

    def take_frames(self) -> dict[int, list[bytes]]:
        """Return the encoded frames, by node. They may leave between two turns."""
        taken, self.frames = self.frames, {}
        return taken

    def collect(self, outputs: Outputs, table_version: int) -> None:
        """Move everything to `outputs`: encoded frames first, then the messages."""
        if self.frames:
            outputs.frames = self.take_frames()
        if self.bulk_frames:
            outputs.bulk, self.bulk_frames = self.bulk_frames, {}
        if self.messages:
            _encode_all(self.messages, outputs.frames, table_version)
        if self.bulk_messages:
            _encode_all(self.bulk_messages, outputs.bulk, table_version)


def _encode_all(
    queues: dict[int, list[Message]], frame_lists: dict[int, list[bytes]], table_version: int
) -> None:
    for node_id, messages in queues.items():
        frame_lists.setdefault(node_id, []).extend(_encode(messages, table_version))
    queues.clear()


def _encode(messages: list[Message], table_version: int) -> list[bytes]:
    """Encode messages for one node in as few frames as the limit of a frame allows.

    Large entries are not copied into a frame. They follow its head as a separate piece, so that
    all followers share the same bytes.
    """
    pieces = []
    start = 0
    size_bytes = 0
    for index, message in enumerate(messages):
        entries = message.entries
        size_bytes += limits.MESSAGE_HEADER_BYTES + len(entries)
        if len(entries) >= limits.SHARED_ENTRIES_BYTES:
            if index > start:
                pieces.append(frames.encode_messages(table_version, messages[start:index]))
            pieces += [frames.encode_head(table_version, message), entries]
            start = index + 1
            size_bytes = 0
        elif size_bytes > limits.PEER_FRAME_TARGET_BYTES and index > start:
            pieces.append(frames.encode_messages(table_version, messages[start:index]))
            start = index
            size_bytes = len(entries)
    if start < len(messages):
        rest = messages[start:] if start else messages
        pieces.append(frames.encode_messages(table_version, rest))
    return pieces
