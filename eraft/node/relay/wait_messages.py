"""Batching of the messages about waits: a node sends each other one a few frames in a turn."""

from collections.abc import Callable

from eraft import limits
from eraft._impl import frames
from eraft.node.peers.channel import Channel
from eraft.node.relay import relay_frames
from eraft.node.turn import Turn

WAIT_MESSAGES = 128  # in a frame: take 4 ms


class WaitMessages:
    """The WAITS frames of a node, as front and as leader."""

    gid = -1

    def __init__(self, turn: Turn, channel: Channel) -> None:
        self.handlers: dict[bytes, Callable[..., None]] = {}
        """By name. A handler gets the sender's node id, and the arguments of the message."""
        self._turn = turn
        self._channel = channel
        self._queued: dict[int, list[bytes]] = {}
        channel.handlers[frames.WAITS] = self._on_frame

    def send(self, node_id: int, *message: bytes) -> None:
        """Send a message in this turn or the next ones. It may be lost."""
        self._queued.setdefault(node_id, []).append(relay_frames.encode_command([*message]))
        self._turn.touch(self)

    def drain(self) -> None:
        """Send each node a frame of its first messages."""
        for node_id, messages in list(self._queued.items()):
            body = bytearray()
            for count, message in enumerate(messages, 1):
                body += message
                if count == WAIT_MESSAGES or len(body) > limits.PEER_BULK_BYTES:
                    break
            del messages[:count]
            if messages:
                self._turn.touch(self)
            else:
                del self._queued[node_id]
            self._channel.send(node_id, frames.WAITS, bytes(body))

    def _on_frame(self, node_id: int, body: bytes) -> None:
        for name, *args in relay_frames.decode_messages(body):
            self.handlers[name](node_id, *args)
