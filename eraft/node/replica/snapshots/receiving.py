"""The receiver of snapshots, at most one for each group.

A transfer begins when a leader's offer reaches a replica here. The receiver then drives it: it asks
for each next chunk, and writes the rows into a new generation beside the replica's present one.
`snapshot_frames.py` describes the protocol, and `inbound.py` passes the frames on.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from eraft.errors import ProtocolError, StoreStalled
from eraft.node.disk.flushing import Flushing
from eraft.node.replica.disk_space import DiskSpace
from eraft.node.replica.replica import Replica
from eraft.node.replica.replica_host import ReplicaHost
from eraft.node.replica.snapshots import snapshot_frames
from eraft.node.replica.snapshots.snapshot_frames import Reason, Transfer
from eraft.raft import SnapshotOffer
from eraft.storage.snapshots import SnapshotSink

logger = logging.getLogger("eraft.snapshots")

# The receiver repeats its request if it has sent none for this long.
SNAPSHOT_RETRY_S = 0.5
# The receiver drops a snapshot that makes no progress for this long.
SNAPSHOT_KEEP_S = 30.0
# The receiver gives a snapshot up after this many invalid chunks in a row.
SNAPSHOT_REFUSALS = 16


@dataclass(slots=True)
class _Incoming:
    """A snapshot that is arriving."""

    replica: Replica
    node_id: int
    transfer: Transfer
    sink: SnapshotSink
    asked_s: float
    """When the last request was sent."""
    progress_s: float
    """When it last made progress."""
    again: bool = False
    """Whether a chunk was dropped, and is requested again at the next tick."""
    refusals: int = 0
    """How many invalid chunks have come in a row."""


class SnapshotReceiver:
    """Fills fresh generations with the snapshots that leaders send to this node's replicas.

    If the store stalls or a chunk is damaged, the chunk is dropped and requested again: nothing
    queues up here. Once all rows are written the store is flushed, and only then the replica
    switches to them.
    """

    def __init__(
        self,
        host: ReplicaHost,
        flushing: Flushing,
        disk_space: DiskSpace,
        replicas: Mapping[int, Replica],
        counters: Counter[str],
    ) -> None:
        self._turn = host.turn
        self._outbox = host.outbox
        self._generations = host.generations
        self._flushing = flushing
        self._disk_space = disk_space
        self._replicas = replicas
        self._counters = counters
        self._incoming: dict[int, _Incoming] = {}

    def on_offer(self, gid: int, offer: SnapshotOffer) -> None:
        """Called when the leader of a group has a snapshot for the replica here."""
        try:
            snapshot_id = snapshot_frames.decode_id(offer.metadata)
        except ProtocolError as error:
            self._refuse(gid, error)
            return
        replica = self._replicas[gid]
        transfer = Transfer(gid, offer.sender, replica.replica_id, snapshot_id)
        incoming = self._incoming.get(gid)
        if incoming is not None:
            # A repeated offer shows that the sender has heard no request. A snapshot that is
            # complete is installed, even if a newer one is offered.
            if incoming.transfer == transfer:
                self._ask(incoming, again=True)
            if incoming.transfer == transfer or incoming.sink.complete:
                return
            self._drop(incoming, "a newer one was offered")
        generation = self._generations.new()
        sink = self._generations.sink(gid, snapshot_id, generation, replica.check_row)
        now_s = self._turn.now_s
        node_id = replica.members.node_of(offer.sender)
        self._incoming[gid] = _Incoming(replica, node_id, transfer, sink, now_s, now_s)
        logger.info(
            "group %d: receiving a snapshot as of entry %d from node %d", gid, offer.index, node_id
        )
        self._ask(self._incoming[gid], again=True)

    def on_chunk(self, node_id: int, transfer: Transfer, chunk: bytes) -> None:
        """Called with the next part of a snapshot."""
        incoming = self._find(node_id, transfer)
        if incoming is None:
            self._refuse(transfer.gid, f"chunk of unknown snapshot {transfer.snapshot_id}")
            self._outbox.send_bulk(node_id, transfer.end(Reason.REFUSED))
            return
        sink = incoming.sink
        if incoming.again or sink.complete:
            return
        if self._disk_space.full:
            incoming.again = True
            return
        try:
            taken = sink.add(chunk)
        except StoreStalled:
            incoming.again = True
            return
        except ProtocolError as error:
            incoming.again = True
            incoming.refusals += 1
            self._refuse(transfer.gid, error)
            if incoming.refusals >= SNAPSHOT_REFUSALS:
                self._give_up(incoming, "too many of its chunks were invalid")
            return
        # The sink already had this chunk.
        if not taken:
            return
        incoming.refusals = 0
        incoming.progress_s = self._turn.now_s
        self._ask(incoming, again=False)
        if incoming.sink.complete:
            self._flushing.call_flushed(lambda: self._on_flushed(incoming))

    def on_end(self, node_id: int, transfer: Transfer) -> None:
        """Called when the sender no longer has the snapshot."""
        incoming = self._find(node_id, transfer)
        if incoming is not None and not incoming.sink.complete:
            self._drop(incoming, "the sender no longer has it")

    def tick(self) -> None:
        """Ask again for chunks that were lost, and give up snapshots that make no progress."""
        now_s = self._turn.now_s
        for incoming in list(self._incoming.values()):
            if now_s - incoming.progress_s > SNAPSHOT_KEEP_S and not incoming.sink.complete:
                self._give_up(incoming, "the transfer timed out")
            elif incoming.again:
                self._ask(incoming, again=True)
            elif now_s - incoming.asked_s >= SNAPSHOT_RETRY_S:
                self._ask(incoming, again=not incoming.sink.complete)

    def forget(self, gid: int) -> None:
        """Drop the snapshot of a replica that is gone."""
        incoming = self._incoming.get(gid)
        if incoming is not None:
            self._drop(incoming, "the replica is gone")

    def _find(self, node_id: int, transfer: Transfer) -> _Incoming | None:
        incoming = self._incoming.get(transfer.gid)
        if incoming is None or (incoming.node_id, incoming.transfer) != (node_id, transfer):
            return None
        return incoming

    def _ask(self, incoming: _Incoming, again: bool) -> None:
        """Acknowledge the chunks so far. With `again`, the sender resends all later ones."""
        incoming.asked_s = self._turn.now_s
        incoming.again = False
        self._outbox.send_bulk(
            incoming.node_id, incoming.transfer.request(again, incoming.sink.cursor)
        )

    def _on_flushed(self, incoming: _Incoming) -> None:
        """Called when all rows are durable: the replica switches to them."""
        transfer = incoming.transfer
        if self._incoming.get(transfer.gid) is not incoming:
            return
        del self._incoming[transfer.gid]

        def installed() -> None:
            self._outbox.send_bulk(incoming.node_id, transfer.end(Reason.INSTALLED))

        try:
            if incoming.replica.install(incoming.sink, installed):
                return  # `installed` is called when the switch is durable
        except ProtocolError as error:
            self._refuse(transfer.gid, error)
            self._outbox.send_bulk(incoming.node_id, transfer.end(Reason.REFUSED))
        else:
            installed()  # the replica has caught up by itself
        self._generations.delete(incoming.sink.generation)

    def _give_up(self, incoming: _Incoming, why: str) -> None:
        self._drop(incoming, why)
        self._outbox.send_bulk(incoming.node_id, incoming.transfer.end(Reason.REFUSED))

    def _drop(self, incoming: _Incoming, why: str) -> None:
        logger.info("group %d: dropped the incoming snapshot: %s", incoming.transfer.gid, why)
        del self._incoming[incoming.transfer.gid]
        self._generations.delete(incoming.sink.generation)

    def _refuse(self, gid: int, why: object) -> None:
        self._counters["snapshot_chunks_refused"] += 1
        logger.warning("group %d: refused a snapshot chunk: %s", gid, why)
