"""Dispatch of the frames that other nodes send to this one.

The shell (`net/peers/peer_receiver.py`) calls `Inbound.take` with each frame of a connected node,
unless the fast path has already handled the frame. A table maps the kind of the frame to the part
of the node that handles it. Raft messages, snapshots and digests go to a replica only if they come
from the node on which their sender runs.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial

from eraft._impl import entry_log, frames
from eraft.errors import LogCorrupt, ProtocolError
from eraft.metaserver import operations
from eraft.metaserver.operations import ReadUsers, Register
from eraft.node.commands.other_clients import execute_for_peer
from eraft.node.node import Node
from eraft.node.replica.divergence import DigestReport
from eraft.node.replica.fast_path import FastPath
from eraft.node.replica.snapshots import snapshot_frames
from eraft.node.table.meta_client import COPY_ID, Answer, encode_answer
from eraft.types import Message

logger = logging.getLogger("eraft.node")

FOR_CLIENTS = frozenset(
    (frames.RELAY, frames.RELAYED, frames.WAITS, frames.FOLLOW, frames.EVENTS, frames.CHANNELS)
) | {frames.TICKETS, frames.TICKETED, frames.TRACK, frames.CHANGES, frames.MONITOR, frames.NOTED}
"""The kinds of frame that the commands of clients cause."""
_FREQUENT = FOR_CLIENTS | {frames.RAFT, frames.LEADS}
"""The kinds of frame whose handlers ask for a turn by themselves, and only if there is work. After
a frame of any other kind, the node always gets a turn.
"""


class Inbound:
    """The dispatcher of frames from connected nodes, which also authorizes their senders.

    A message is counted and otherwise ignored if it is not for a replica on this
    node, or does not come from the node of its sender. A node that is
    not in the config table can only ask to be registered.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._fast_paths: dict[int, FastPath] = {}
        context = node.service.context
        self._handlers: dict[int, Callable[[int, bytes], None]] = {
            frames.RAFT: self._messages,
            frames.LEADS: self._announcement,
            frames.TABLE_REQUEST: node.catalog.on_request,
            frames.TABLE: node.catalog.on_update,
            frames.META_REQUEST: self._meta_request,
            frames.META_REPLY: node.meta.on_reply,
            frames.SCRIPTS: context.script_broadcast.on_frame,
            frames.CLIENTS: partial(
                context.client_broadcast.on_frame, partial(execute_for_peer, context)
            ),
            frames.DIGEST: self._digest_report,
            frames.SNAPSHOT_REQUEST: partial(self._snapshot_frame, frames.SNAPSHOT_REQUEST),
            frames.SNAPSHOT_CHUNK: partial(self._snapshot_frame, frames.SNAPSHOT_CHUNK),
            frames.SNAPSHOT_END: partial(self._snapshot_frame, frames.SNAPSHOT_END),
            frames.MOVE_PULL: partial(node.mover.on_frame, frames.MOVE_PULL),
            frames.MOVE_PAGE: partial(node.mover.on_frame, frames.MOVE_PAGE),
            frames.MOVE_WORD: partial(node.mover.on_frame, frames.MOVE_WORD),
            **node.relays.channel.handlers,
        }
        """By frame kind. A handler gets the sender's node id and the body."""

    def fast_path(self, node_id: int) -> FastPath:
        """Return the fast path for a node's frames. The frames that it declines go to `take`."""
        if node_id not in self._fast_paths:
            node = self._node
            self._fast_paths[node_id] = FastPath(node_id, node.replicas, node.journal, node.outbox)
        return self._fast_paths[node_id]

    def take(self, node_id: int, kind: int, body: bytes) -> None:
        """Dispatch a frame from a connected node; ProtocolError if it is unknown or malformed."""
        node = self._node
        handler = self._handlers.get(kind)
        if handler is None:
            if kind == frames.HELLO:
                raise ProtocolError("sent a second handshake")
            raise ProtocolError(f"unknown frame kind {kind} (frame of {1 + len(body)} bytes)")
        if node_id not in node.table.nodes and not _registers(node_id, kind, body):
            self._refuse()
            return
        if kind not in _FREQUENT:
            node.turn.wake()
        handler(node_id, body)

    def _messages(self, node_id: int, body: bytes) -> None:
        node = self._node
        version, messages = frames.decode_messages(body)
        node.catalog.on_version(node_id, version)
        # Frames with a table version up to this one bring no news, so they may take the fast path.
        self.fast_path(node_id).version = node.catalog.newest.version
        for message in messages:
            self._message(node_id, message)

    def _refuse(self) -> None:
        self._node.counters["messages_refused"] += 1

    def _message(self, node_id: int, message: Message) -> None:
        node = self._node
        replica = node.replicas.get(message.gid)
        if replica is None or replica.members.node_of(message.sender) != node_id:
            self._refuse()
            return
        # The replica cannot apply entries for now, so it drops new ones. Its leader sends them
        # again.
        if message.entries and replica.overlay_full:
            return
        # A node with a full disk drops new entries, except for the empty entry that begins a term.
        # So the group can still get a serving leader, which answers reads.
        if node.disk_space.full and len(message.entries) > entry_log.ENTRY_HEADER_BYTES:
            return
        try:
            replica.step(message)
            # `leader_node` is 0 while the fast path is off. Turn it on for the next appends.
            if message.entries and not replica.raft.leader_node and not node.disk_space.full:
                replica.enable_fast_path(node_id)
        except ProtocolError as error:
            self._refuse()
            logger.warning("message from node %d refused: %s", node_id, error)
        except LogCorrupt as error:
            self._refuse()
            # The message contradicts this replica's log, so the replica stops taking part.
            replica.isolation.suspend(f"message from node {node_id}: {error}")

    def _announcement(self, node_id: int, body: bytes) -> None:
        """Pass each field of a node's announcement to the part that needs it."""
        node = self._node
        peer = node.peers[node_id]
        before = peer.full, peer.refused_urgency
        told = node.gossip.on_announcement(node_id, body)
        if (peer.full, peer.refused_urgency) != before:
            node.on_disk_space_changed()
        node.catalog.on_version(node_id, told.version)
        node.authenticator.on_revision(node_id, told.users)
        node.on_leads(node_id, told.leads)
        node.service.context.sizes.note(told.sizes)
        node.service.context.sizes.note_bytes(told.used)
        node.service.context.master.learn(told.master_names)
        if told.counts is not None:
            node.service.statistics.keyspace.note(node_id, told.counts)
        for clock in told.clocks:
            replica = node.replicas.get(clock.gid)
            if replica is not None and node_id in replica.members.nodes.values():
                replica.on_group_time(node_id, clock)

    def _snapshot_frame(self, kind: int, node_id: int, body: bytes) -> None:
        """Dispatch a frame of a snapshot transfer, of which the replica here is either end."""
        node = self._node
        transfer, rest = snapshot_frames.decode(body)
        replica = node.replicas.get(transfer.gid)
        ids = (transfer.source, transfer.target)
        if replica is None or replica.replica_id not in ids:
            self._refuse()
            return
        other = transfer.target if replica.replica_id == transfer.source else transfer.source
        if replica.members.node_of(other) != node_id:
            self._refuse()
        elif kind == frames.SNAPSHOT_REQUEST:
            node.sending.on_request(node_id, transfer, *snapshot_frames.decode_request(rest))
        elif kind == frames.SNAPSHOT_CHUNK:
            node.receiving.on_chunk(node_id, transfer, rest)
        elif replica.replica_id == transfer.source:
            node.sending.on_end(node_id, transfer, snapshot_frames.decode_end(rest))
        else:
            node.receiving.on_end(node_id, transfer)

    def _digest_report(self, node_id: int, body: bytes) -> None:
        report = DigestReport.decode(body)
        replica = self._node.replicas.get(report.gid)
        if replica is None or replica.members.nodes.get(report.replica_id) != node_id:
            self._refuse()
            return
        replica.checks.on_report(report)

    def _meta_request(self, node_id: int, body: bytes) -> None:
        """Pass a request on to the metaserver's replica here, and send its answer back.

        A request for a copy of the users needs no metaserver. This node answers it from its own
        copy. If it has none yet, its revision is -1, and it stays silent.
        """
        node = self._node
        request = operations.decode(body)

        def send(answer: Answer) -> None:
            node.outbox.send_frame(node_id, encode_answer(request.request_id, answer))

        asks_for_copy = request.request_id == COPY_ID and isinstance(request.operation, ReadUsers)
        if not asks_for_copy:
            node.request_meta(body, send)
        elif node.authenticator.revision >= 0:
            send({"ok": node.authenticator.copy.to_dict()})


def _registers(node_id: int, kind: int, body: bytes) -> bool:
    """Return whether a node asks to register itself in the config table."""
    if kind != frames.META_REQUEST:
        return False
    operation = operations.decode(body).operation
    return isinstance(operation, Register) and operation.address.node_id == node_id
