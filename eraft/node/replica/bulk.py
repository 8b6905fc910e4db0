"""The choice of the connection for a leader's appends.

Two nodes have a second connection, the bulk connection, so that large messages do not delay
heartbeats. A large append takes that connection. So do the appends behind it, to keep their order.
`Replica.send` asks `BulkAppends.takes` for each message.
"""

from collections.abc import Collection

from eraft import limits
from eraft.raft.kinds import APPEND
from eraft.types import Message


class BulkAppends:
    """One leader's appends on the bulk connections to its peers.

    A small append must not overtake a large one. The follower would refuse it, and the leader would
    send everything again. So later appends take the bulk connection too, until the peer has
    answered the last of them.
    """

    def __init__(self) -> None:
        self.until: dict[int, int] = {}
        """By replica id: the first index of the last append on the bulk connection. An answer with
        at least this index shows that the append has arrived."""

    def takes(self, message: Message) -> bool:
        """Return whether a message that is sent now takes the bulk connection."""
        if message.kind != APPEND:
            return False
        size_bytes = len(message.entries)
        takes = size_bytes > limits.PEER_BULK_BYTES or message.to in self.until
        if takes and size_bytes:
            self.until[message.to] = message.index + 1
        return takes

    def on_answer(self, reply: Message) -> None:
        """Called when a peer has answered an append."""
        until = self.until.get(reply.sender, 0)
        if until and reply.index >= until:
            del self.until[reply.sender]

    def keep(self, replica_ids: Collection[int]) -> None:
        """Forget all replicas but these members."""
        for replica_id in [it for it in self.until if it not in replica_ids]:
            del self.until[replica_id]

    def forget(self, replica_id: int) -> None:
        """Forget a peer whose connections have broken. The appends on their way to it are lost."""
        self.until.pop(replica_id, None)
