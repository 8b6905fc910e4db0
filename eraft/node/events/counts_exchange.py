"""The exchange of subscriber counts between the nodes, in CHANNELS frames.

In standalone mode, PUBLISH and PUBSUB reply with the subscribers of the whole cluster. So each node
sends every other node a *stream* of numbered frames. Frame 0 replaces all earlier counts, and the
later ones carry changes. A node that misses a frame asks for a new stream. Frames without counts
serve as heartbeats, so that the loss of the last frame is noticed too.

A frame that completes a new version of the counts asks for an acknowledgement (*ack*). The reply to
SUBSCRIBE waits for these acks (see `barriers.py`), so that a later PUBLISH at any node counts the
new subscriber. `event_frames.py` has the format.

A *name* is a channel, a pattern or a shard channel, and its `Scope` says which.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from math import inf

from eraft import features, limits
from eraft.node.events.event_frames import (
    Count,
    decode_ack,
    decode_channels,
    encode_ack,
    encode_channels,
)
from eraft.node.events.subscriber_counts import NodeCounts, SubscriberCounts, name_bytes
from eraft.node.peers.known import Peers
from eraft.node.routing.router import Router
from eraft.node.session.reply_queue import do_nothing
from eraft.node.turn import Job, Turn
from eraft.shardkv.pubsub import Scope


class _Stream:
    """The frames to one node."""

    def __init__(self, unsent: list[list[bytes]]) -> None:
        self.unsent = unsent
        """By scope: the names that had subscribers when the stream began, and are not sent yet."""
        self.changed: dict[tuple[Scope, bytes], None] = {}
        """The names whose counts have changed, and are not sent yet."""
        self.sequence = 0
        self.acknowledged = 0
        """The newest version of the counts that the node is known to have."""
        self.until_s = inf
        """Until when replies wait for its next ack; inf while it owes none."""

    @property
    def is_told(self) -> bool:
        """Whether all counts are sent."""
        return not (self.changed or any(self.unsent))

    def pop(self) -> tuple[Scope, bytes] | None:
        """Remove and return a name whose count has to be sent, or None if there is none."""
        if self.changed:
            return self.changed.popitem()[0]
        for number, names in enumerate(self.unsent):
            if names:
                return Scope(number), names.pop()
        return None


class CountsExchange:
    """Sends and receives the counts. A node that has never had a subscriber sends nothing."""

    def __init__(
        self,
        turn: Turn,
        router: Router,
        peers: Peers,
        subscriber_counts: SubscriberCounts,
        send: Callable[[int, bytes], None],
        on_acknowledged: Callable[[], object],
    ) -> None:
        self.version = turn.wall_ms << 20
        """The version of this node's counts, which rises with each change. It begins with the wall
        clock, so that an ack from before a restart cannot match it.
        """
        self._on_acknowledged = on_acknowledged
        """Called when another node has acknowledged a version."""
        self._turn = turn
        self._router = router
        self._peers = peers
        self._subscriber_counts = subscriber_counts
        self._send = send
        self._tells = False
        """Whether this node sends its counts, as it does from its first subscriber on."""
        self._sending = False
        self._heartbeat_s = 0.0
        self._streams: dict[int, _Stream] = {}
        """By connected node."""
        self._expected: dict[int, tuple[int, float]] = {}
        """By node: the number of its next frame, and when the last one came."""

    def on_changed(self, scope: Scope, name: bytes) -> None:
        """Called when a name has another number of subscribers on this node."""
        if not self._tells and self._router.standalone:
            self._tells = True
            for node_id in self._peers:
                self.begin(node_id)
        self.version += 1
        for stream in self._streams.values():
            stream.changed[scope, name] = None
        self._send_soon()

    def has_told(self, version: int) -> bool:
        """Return whether each connected node has this version of the counts, or is too slow."""
        for stream in self._streams.values():
            if stream.acknowledged < version and self._turn.now_s < stream.until_s:
                # Nodes of an older protocol never acknowledge, so nothing waits for them.
                return not self._has_acks()
        return True

    def _has_acks(self) -> bool:
        return self._router.table.protocol >= features.BARRIERS

    def begin(self, node_id: int) -> None:
        """Tell a node all counts."""
        if self._tells and self._peers[node_id].connected:
            stream = _Stream([list(it) for it in self._subscriber_counts.own.tables])
            # Keep the deadline of the old stream, so that a new one does not prolong the wait.
            stream.until_s = self._streams.get(node_id, stream).until_s
            self._streams[node_id] = stream
            self._send_soon()

    def on_peer_down(self, node_id: int) -> None:
        """Called when the connection to a node is gone: its subscribers count as none."""
        self._streams.pop(node_id, None)
        self._forget(node_id)

    def tick(self) -> None:
        """Send heartbeats, and forget the counts of silent nodes."""
        now_s = self._turn.now_s
        if now_s >= self._heartbeat_s:
            self._heartbeat_s = now_s + limits.LEADS_INTERVAL_S
            self._streams = {it: self._streams[it] for it in self._streams if it in self._peers}
            self._send_soon()
            for node_id, (_, heard_s) in list(self._expected.items()):
                if now_s - heard_s > limits.LEAD_STALE_S:
                    self._forget(node_id)

    def on_channels(self, node_id: int, body: bytes) -> None:
        """Called with a node's frame; ProtocolError if it is malformed.

        An empty frame asks for a new stream, and a frame of only an ack confirms this node's
        counts. Any other frame has the counts of its sender.
        """
        if not body:
            self.begin(node_id)
            return
        if version := decode_ack(body):
            self._on_ack(node_id, version)
            return
        sequence, told, ack = decode_channels(body)
        nodes = self._subscriber_counts.nodes
        if not sequence:
            nodes[node_id] = NodeCounts()
        elif node_id not in nodes or sequence != self._expected[node_id][0]:
            # A frame was lost, so ask for a new stream.
            self._send(node_id, b"")
            return
        self._expected[node_id] = sequence + 1, self._turn.now_s
        counts = nodes[node_id]
        # The counts of all other nodes share a memory limit. New names beyond it are not counted.
        others = (it for it in self._expected if it != node_id)
        limit_bytes = limits.SUBSCRIBER_COUNTS_BYTES - sum(nodes[it].size_bytes for it in others)
        for scope, name, count in told:
            if counts.size_bytes < limit_bytes or name in counts.tables[scope]:
                counts.set(scope, name, count)
        if ack:
            # The sender has asked for an ack. Sending the same bytes back is the acknowledgement.
            self._send(node_id, ack)

    def _on_ack(self, node_id: int, version: int) -> None:
        stream = self._streams.get(node_id)
        if stream is not None and stream.acknowledged < version <= self.version:
            stream.acknowledged = version
            is_behind = version < self.version
            stream.until_s = self._turn.now_s + limits.COUNTS_WAIT_S if is_behind else inf
            self._on_acknowledged()

    def _forget(self, node_id: int) -> None:
        if self._expected.pop(node_id, None) is not None:
            del self._subscriber_counts.nodes[node_id]

    def _send_soon(self) -> None:
        if self._streams and not self._sending:
            self._sending = True
            self._turn.start(Job(self._send_all(), do_nothing))

    def _send_all(self) -> Generator[None, None, None]:
        """Send a frame to each node in each turn, until all is told."""
        while True:
            for node_id, stream in self._streams.items():
                self._send(node_id, self._next_frame(stream))
            if all(it.is_told for it in self._streams.values()):
                break
            yield
        self._sending = False

    def _next_frame(self, stream: _Stream) -> bytes:
        """Return the next frame of a stream. If it completes a new version, it asks for an ack."""
        body = encode_channels(stream.sequence, self._take(stream))
        stream.sequence += 1
        if stream.acknowledged == self.version or not self._has_acks():
            return body
        stream.until_s = min(stream.until_s, self._turn.now_s + limits.COUNTS_WAIT_S)
        return body + encode_ack(self.version) if stream.is_told else body

    def _take(self, stream: _Stream) -> list[Count]:
        counts: list[Count] = []
        tables = self._subscriber_counts.own.tables
        left_bytes = limits.CHANNELS_FRAME_BYTES
        while left_bytes > 0 and (named := stream.pop()) is not None:
            scope, name = named
            counts.append((scope, name, tables[scope].get(name, 0)))
            left_bytes -= name_bytes(scope, name)
        return counts
