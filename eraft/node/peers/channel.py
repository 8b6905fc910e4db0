"""Delivery of frames to any node, including this one.

The relay and pub/sub send to the leader of a group, which may be on this node. `Channel` hides that
difference: it puts a frame for another node into the outbox, and passes a frame for this node
directly to its handler. `inbound.py` uses the same handlers for the frames of other nodes.
"""

from collections.abc import Callable

from eraft import limits
from eraft._impl import frames
from eraft.node.peers.outbox import Outbox


class Channel:
    """Sends the frames of the relay and of pub/sub to any node, also to this one."""

    def __init__(self, node_id: int, outbox: Outbox) -> None:
        self.handlers: dict[int, Callable[[int, bytes], None]] = {}
        """By frame kind. A handler gets the sender's node id and the body."""
        self.node_id = node_id
        self._outbox = outbox

    def sender(self, kind: int) -> Callable[[int, bytes], None]:
        """Return a function that sends the body of a frame of this kind to a node."""
        return lambda node_id, body: self.send(node_id, kind, body)

    def send(self, node_id: int, kind: int, body: bytes) -> None:
        """Send a frame. A large one takes the bulk connection, so that no heartbeat waits."""
        if node_id == self.node_id:
            self.handlers[kind](node_id, body)
        elif len(body) > limits.PEER_BULK_BYTES:
            self._outbox.send_bulk(node_id, frames.encode_frame(kind, body))
        else:
            self._outbox.send_frame(node_id, frames.encode_frame(kind, body))
