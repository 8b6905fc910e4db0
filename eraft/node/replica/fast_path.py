"""The fast path of Raft messages in a node: from a frame to the next log record, without a turn.

In the steady state, nearly all messages are appends, heartbeats and their replies. The shell
(`net/peers/peer_receiver.py`) offers a peer's frames to its `FastPath` first, and gives only the
rest to the node.

`eraft.raft.fast_path` decides which messages take the fast path. Both paths call the same rules,
log the same items and send the same messages; `tests/node/replica/test_fast_path.py` compares them.
These differences remain:

* The record need not wait for a turn, and appends between two turns get an item each. Entries stay
  in one record with the commit index that came with them, so no crash separates the two.
* The log writer may send an acknowledgement itself, and fast-path frames leave before the messages
  of a turn. Replies may overtake each other in Raft. Appends keep their order: see
  `Replica.replicate`.
* The slow path drops an acknowledgement if its replica retires before the record is durable. The
  fast path drops it only if the replica retires before the record is made. The entries are durable
  either way: see `Batch.seal`.
* A follower applies entries later. It waits for the next frame or tick after the append is durable,
  and then applies within `limits.APPLY_DELAY_S`. That is safe, because a replica does not campaign
  while a committed change of the members is not applied.
* Frames may carry an older version of the config table. That only delays the peer's request for the
  table until the next announcement.
* Frames for a node without a connection are dropped by the link, not by the outbox.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from eraft import limits
from eraft._impl import frames
from eraft.errors import ProtocolError
from eraft.node.disk.journal import Journal
from eraft.node.peers.outbox import Outbox
from eraft.node.replica.replica import Replica
from eraft.raft import fast_path
from eraft.raft.kinds import APPEND
from eraft.types import Message

_RAFT: Final = frames.RAFT
_FRAME_BYTES: Final = limits.APPLY_AT_ONCE_BYTES + 2 * limits.MESSAGE_HEADER_BYTES
"""A larger frame is not decoded here: its append would take the slow path anyway."""


class FastPath:
    """Takes the messages of one connected node that belong to the steady state."""

    def __init__(
        self, node_id: int, replicas: Mapping[int, Replica], journal: Journal, outbox: Outbox
    ) -> None:
        self._node_id = node_id
        self._replicas = replicas
        self._journal = journal
        self._outbox = outbox
        self.version = 0
        """The newest table version of this peer that needs no fetch."""

    def take(self, arrived: list[tuple[int, bytes]]) -> list[tuple[int, bytes]]:
        """Take the first messages of these frames, up to one that needs the slow path.

        Return the frames with the messages that are left.
        """
        for offset, (kind, body) in enumerate(arrived):
            rest = self._take(body) if kind == _RAFT and len(body) < _FRAME_BYTES else body
            if rest is not None:
                return [(kind, rest), *arrived[offset + 1 :]]
        return []

    def _take(self, body: bytes) -> bytes | None:
        """Take the first messages of a RAFT frame. Return a body with the others, if any."""
        try:
            version, messages = frames.decode_messages(body)
        except ProtocolError:
            return body  # the slow path reports it
        taken = 0
        while version <= self.version and taken < len(messages) and self._step(messages[taken]):
            taken += 1
        if not taken:
            return body
        if taken == len(messages):
            return None
        # The caller wants only the body, so cut off the frame's header and the byte of its kind.
        return frames.encode_messages(version, messages[taken:])[frames.FRAME_HEADER_BYTES + 1 :]

    def _step(self, message: Message) -> bool:
        """Take a message as a follower, or else as the leader; False if it needs the slow path."""
        replica = self._replicas.get(message.gid)
        if replica is None:
            return False
        reply = fast_path.step_follower(replica.raft, self._node_id, message)
        if reply is None:
            # While appends are on the bulk connection, the slow path has to see their answers.
            taken = (
                replica.members.nodes.get(message.sender) == self._node_id
                and not replica.bulk.until
                and fast_path.step_leader(replica.raft, message)
            )
            if taken:
                replica.advance()
            return taken
        frame = frames.encode_messages(self.version, [reply])
        if message.kind == APPEND:
            replica.log_entries(self._journal, message.index + 1, message.entries)
            # The acknowledgement leaves only when the record with these entries is durable.
            self._journal.next.promises.append((replica, self._node_id, frame))
        else:
            replica.advance()
            self._outbox.frames.setdefault(self._node_id, []).append(frame)
        return True
