"""Large appends, and all that follow them, take the bulk connection, to keep their order."""

from collections.abc import Collection

from eraft import limits
from eraft.raft.kinds import APPEND
from eraft.types import Message


class BulkAppends:
    """One leader's appends on the bulk connections to its peers.

    A small append must not overtake a big one on the other connection: it
    would be refused and everything sent again. So later appends take the same connection until the
    peer has answered it.
    """

    def __init__(self) -> None:
        self.until: dict[int, int] = {}
        """By peer: the index that its answers reach once it has the last of these appends."""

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
        """Forget a peer to which the connections are gone, with all that was on its way."""
        self.until.pop(replica_id, None)
