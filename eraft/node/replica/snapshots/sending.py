"""The sender of snapshots, one at a time.

The Raft core asks for a snapshot when a follower needs entries that the log no longer has. The
sender then offers one, and sends the chunks that the receiver requests. The node calls `advance` in
its turns, so a large snapshot is read a slice at a time. `snapshot_frames.py` describes the
protocol.

A `SnapshotSource` reads the rows, and its cursor is the position behind the last chunk. A row that
is too large for one chunk is *split*, and `cursor.offset` is then the part that has been read.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field

from eraft import features, limits
from eraft._impl import frames
from eraft.errors import StoreStalled
from eraft.node.replica.replica import Replica
from eraft.node.replica.replica_host import ReplicaHost
from eraft.node.replica.snapshots import snapshot_frames
from eraft.node.replica.snapshots.rate import Rate
from eraft.node.replica.snapshots.snapshot_frames import Reason, Transfer
from eraft.storage.snapshots import ROWS_PER_CHECK, Cursor, SnapshotSource

logger = logging.getLogger("eraft.snapshots")

# One call of `advance` reads this many rows, which takes less than 1 ms.
SNAPSHOT_SLICE_ROWS = 512
# After a pause, the rate limiter lets the bytes of this period leave at once.
SNAPSHOT_BURST_S = 0.1
# The sender repeats its offer if the receiver is silent for this long.
SNAPSHOT_OFFER_S = 1.0
# The sender drops a snapshot if the receiver is silent for this long.
SNAPSHOT_SILENT_S = 10.0


@dataclass(slots=True)
class _Outgoing:
    """The snapshot that is being sent; `term` is the one in which its replica leads."""

    replica: Replica
    term: int
    node_id: int
    transfer: Transfer
    source: SnapshotSource
    began_s: float
    heard_s: float
    offered_s: float
    requested: bool = False
    """Whether the receiver has answered the offer with a request. No chunk is sent before."""
    in_flight: deque[tuple[int, int]] = field(default_factory=deque)
    """Number and size of the chunks that the receiver has not acknowledged."""
    sent_bytes: int = 0


class SnapshotSender:
    """Offers snapshots to the peers that the core names, and sends the chunks that they request.

    The store keeps the rows of a snapshot on disk until it is released. Therefore one snapshot is
    sent at a time, and given up once the receiver is silent.
    """

    def __init__(self, host: ReplicaHost, replicas: Mapping[int, Replica]) -> None:
        self.chunk_bytes = limits.SNAPSHOT_CHUNK_BYTES
        self.window_bytes = limits.SNAPSHOT_WINDOW_BYTES
        """Max bytes in flight to the receiver."""
        self._host = host
        self._random = host.random
        self._turn = host.turn
        self._peers = host.peers
        self._outbox = host.outbox
        self._replicas = replicas
        self._wanted: dict[tuple[int, int], None] = {}
        """The group and replica id of each peer that waits for a snapshot, the oldest first."""
        self._current: _Outgoing | None = None
        self._stalled = False
        """Whether a stalled store has kept a snapshot from beginning, until `tick` or `retry`."""
        self._rate = Rate(limits.SNAPSHOT_BYTES_PER_S, SNAPSHOT_BURST_S, host.turn.now_s)

    @property
    def progress(self) -> dict[str, int] | None:
        """The progress of the current transfer, for operators."""
        current = self._current
        if current is None:
            return None
        transfer = current.transfer
        return {"gid": transfer.gid, "replica_id": transfer.target, "bytes": current.sent_bytes}

    def send(self, gid: int, replica_id: int) -> None:
        """Queue a snapshot for a peer of a group that is led here."""
        current = self._current
        if current is not None and (
            (current.transfer.gid, current.transfer.target) == (gid, replica_id)
        ):
            # The core has already ended that transfer. The peer had the snapshot, and has lost it
            # again.
            self._end()
        self._wanted[gid, replica_id] = None
        self._turn.wake()

    def retry(self) -> None:
        """Try again, before the next tick, to take a snapshot whose rows could not be written."""
        if self._stalled:
            self._stalled = False
            self._turn.wake()

    def close(self) -> None:
        """End the transfer and forget all others, as the node is quarantined."""
        self._wanted.clear()
        self._end()

    def tick(self) -> None:
        """End the transfer if the receiver is silent; repeat an offer that may be lost."""
        self._stalled = False
        current = self._current
        if current is None:
            return
        if self._over(current):
            logger.info("group %d: snapshot cancelled: no longer the leader", current.transfer.gid)
            self._end()
        elif self._turn.now_s - current.heard_s > SNAPSHOT_SILENT_S:
            self._failed(current, "the receiver does not answer")
        elif self._wanted and not self._peers[current.node_id].connected:
            self._failed(current, "the connection was lost, and other replicas are waiting")
        elif self._turn.now_s - max(current.heard_s, current.offered_s) >= SNAPSHOT_OFFER_S:
            self._offer(current)

    @property
    def waiting(self) -> bool:
        """Whether a snapshot can begin or advance in the next turn."""
        current = self._current
        if current is None:
            return bool(self._wanted)
        return current.requested and not current.source.finished

    def advance(self) -> bool:
        """Send at most one chunk; return whether more can be done in this turn.

        After the last part of a split row, the sender waits for all acknowledgements. The next
        chunk frees that row, and the receiver may still ask for a part of it again.
        """
        if self._current is None and not (self._wanted and self._begin()):
            return False
        current = self._current
        if (
            current is None
            or not current.requested
            or current.source.finished
            or sum(size for _, size in current.in_flight) >= self.window_bytes
            or (current.in_flight and current.source.is_behind_split)  # it may be wanted again
            or self._over(current)
            or not self._rate.allows(self._turn.now_s)
        ):
            return False
        # The source calls back after every ROWS_PER_CHECK rows to ask whether it may go on. Each
        # item of `looks` allows that once, which limits this call to SNAPSHOT_SLICE_ROWS.
        looks = iter(range(SNAPSHOT_SLICE_ROWS // ROWS_PER_CHECK - 1))
        number = current.source.cursor.number
        chunk = current.source.advance(lambda: next(looks, None) is not None)
        if current.source.cursor.offset and not self._takes_parts(current.node_id):
            self._rate.spend(limits.SNAPSHOT_CHUNK_LIMIT_BYTES)  # each attempt reads the row
            self._failed(current, f"a row is too large for node {current.node_id}: upgrade it")
            return False
        if chunk is not None:
            self._rate.spend(len(chunk))
            current.sent_bytes += len(chunk)
            current.in_flight.append((number, len(chunk)))
            frame = current.transfer.encode(frames.SNAPSHOT_CHUNK, chunk)
            self._outbox.send_bulk(current.node_id, frame)
        return not current.source.finished

    def _takes_parts(self, node_id: int) -> bool:
        """Return whether a node can receive a large row in several parts.

        The node's own protocol version decides, not that of the cluster. A cluster that consists of
        a program's members never raises its version.
        """
        address = self._host.table.nodes.get(node_id)
        return address is not None and address.protocol >= features.SPLIT_ROWS

    def on_request(self, node_id: int, transfer: Transfer, again: bool, cursor: Cursor) -> None:
        """Called when the receiver requests the chunk after the cursor."""
        current = self._find(node_id, transfer)
        if current is None:
            self._outbox.send_bulk(node_id, transfer.end(Reason.GONE))
            return
        current.heard_s = self._turn.now_s
        if again or not current.requested:
            current.requested = True
            current.source.resume(cursor)
            current.in_flight.clear()
        while current.in_flight and current.in_flight[0][0] < cursor.number:
            current.in_flight.popleft()

    def on_end(self, node_id: int, transfer: Transfer, reason: Reason) -> None:
        """Called when the receiver has ended the transfer."""
        current = self._find(node_id, transfer)
        if current is None:
            return
        if reason is Reason.INSTALLED:
            logger.info(
                "group %d: replica %d has installed its snapshot, %.1f MiB in %.1f s",
                transfer.gid,
                transfer.target,
                current.sent_bytes / limits.MIB,
                self._turn.now_s - current.began_s,
            )
            index = current.source.head.base_index
            current.replica.raft.on_snapshot_installed(transfer.target, index)
            self._turn.touch(current.replica)
            self._end()
        else:
            self._failed(current, "the receiver refused it")

    def _find(self, node_id: int, transfer: Transfer) -> _Outgoing | None:
        current = self._current
        if current is None or (current.node_id, current.transfer) != (node_id, transfer):
            return None
        return None if self._over(current) else current

    def _over(self, current: _Outgoing) -> bool:
        """Return whether the replica no longer leads in the term in which the transfer began."""
        replica = current.replica
        leads = replica.leading and replica.raft.term == current.term
        return replica.retired or not leads

    def _begin(self) -> bool:
        """Take a snapshot for the next replica that needs one, and offer it."""
        now_s = self._turn.now_s
        while self._wanted and not self._stalled:
            gid, replica_id = next(iter(self._wanted))
            replica = self._replicas.get(gid)
            if replica is None or not replica.leading:
                del self._wanted[gid, replica_id]
                continue
            node_id = replica.members.node_of(replica_id)
            if not replica.applied or not self._peers[node_id].connected:
                del self._wanted[gid, replica_id]
                replica.raft.on_snapshot_failed(replica_id)
                self._turn.touch(replica)
                continue
            snapshot_id = self._random.getrandbits(64)
            try:
                source = SnapshotSource(replica.rows, snapshot_id, replica.state, self.chunk_bytes)
            except StoreStalled:
                self._stalled = True
                break
            del self._wanted[gid, replica_id]
            transfer = Transfer(gid, replica.replica_id, replica_id, snapshot_id)
            self._current = _Outgoing(
                replica, replica.raft.term, node_id, transfer, source, now_s, now_s, now_s
            )
            logger.info(
                "group %d: sending replica %d a snapshot as of entry %d",
                gid,
                replica_id,
                source.head.base_index,
            )
            self._offer(self._current)
            return self._current is not None
        return False

    def _offer(self, current: _Outgoing) -> None:
        current.offered_s = self._turn.now_s
        head = current.source.head
        transfer = current.transfer
        raft = current.replica.raft
        metadata = snapshot_frames.encode_id(transfer.snapshot_id)
        if raft.offer_snapshot(transfer.target, head.base_index, head.base_term, metadata):
            self._turn.touch(current.replica)
        else:
            # The peer has caught up in another way, or is no longer a member.
            self._end()

    def _failed(self, current: _Outgoing, why: str) -> None:
        transfer = current.transfer
        logger.warning(
            "group %d: the snapshot for replica %d failed: %s", transfer.gid, transfer.target, why
        )
        current.replica.raft.on_snapshot_failed(transfer.target)
        self._turn.touch(current.replica)
        self._end()

    def _end(self) -> None:
        if self._current is not None:
            self._current.source.close()
            self._current = None
